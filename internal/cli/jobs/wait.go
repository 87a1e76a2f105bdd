package jobs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

const (
	// requestWait is the wait of one request.
	requestWait = 30 * time.Second
	// requestInterval is the least time between two requests for a job, because a broker may respond early.
	requestInterval = time.Second
)

func (a commands) waitCommand() *cobra.Command {
	var timeout time.Duration
	var asJSON bool
	c := &cobra.Command{
		Use: "wait QUEUE ID...", Short: "Wait until jobs have finished",
		Long: `Wait until jobs have finished, and print their outcomes. The exit status is 0
only if all of them were acknowledged. It is 1 if one is dead, canceled or
replaced, if its outcome is unknown, or after the timeout.

Once a broker has responded, the command also waits through outages.`,
		Example: `  broker jobs wait resize images:4:17:1798268895947
  broker jobs wait resize images:4:17 images:4:18 --timeout 10m`,
		Args: cobra.MinimumNArgs(2), ValidArgsFunction: a.completeQueue,
	}
	c.Flags().Var(command.DurationFlag(&timeout, 0), "timeout", "how long to wait for all jobs; 0s is no limit")
	c.Flags().BoolVar(&asJSON, "json", false, "print each job as JSON")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		targets, err := parseTargets(args[0], args[1:])
		if err != nil {
			return command.Usage(c, err)
		}
		w := &waiter{env: a.Env}
		if timeout > 0 {
			w.deadline = time.Now().Add(timeout)
		}
		var failures []error
		err = visit(ctx, client, targets, w.await, func(_ string, job *topology.Job) error {
			text := fmt.Sprintf("Job %s is acked.\n", job.ID)
			if job.State != topology.StateAcked {
				failures = append(failures, notAcked(job))
				text = ""
			}
			return a.PrintResult(asJSON, job, text)
		})
		return errors.Join(append(failures, err)...)
	})
	return c
}

func notAcked(job *topology.Job) error {
	switch {
	case !job.State.IsFinished():
		return fmt.Errorf("job %s is still %s after the timeout", job.ID, job.State)
	case job.State == topology.StateDead && job.Reason != "":
		return fmt.Errorf("job %s is dead: %s", job.ID, command.EscapeControls(job.Reason))
	}
	return fmt.Errorf("job %s is %s (%s)", job.ID, job.State, meanings[job.State])
}

// waiter waits for several jobs in turn.
type waiter struct {
	env      *command.Env
	deadline time.Time // zero without one
	// hasContact means that a broker has responded. Until then, a failure to connect suggests a wrong address.
	hasContact bool
}

// await returns a job once it has finished, or else its state at the deadline.
func (w *waiter) await(ctx context.Context, client *apiclient.Client, queue, id string) (topology.Job, error) {
	for {
		next := time.Now()
		if w.hasContact {
			next = next.Add(requestInterval)
		}
		job, err := client.AwaitJob(ctx, queue, id, w.nextWait())
		w.hasContact = w.hasContact || err == nil || apiclient.StatusOf(err) != 0
		isPermanent := err != nil && !w.mayPass(err)
		if isPermanent || job.State.IsFinished() || w.left(requestWait) == 0 {
			return job, err
		}
		if err != nil {
			w.env.WarnOnce("job wait", "still waiting, although a request has failed: "+command.FirstLine(err))
		}
		if !wait.Sleep(ctx, w.left(time.Until(next))) {
			return job, command.ErrInterrupted
		}
	}
}

// nextWait is 0 for the first request, which shows that the address is right even if that broker then stops.
func (w *waiter) nextWait() time.Duration {
	if !w.hasContact {
		return 0
	}
	return w.left(requestWait)
}

// left returns the time until the deadline, up to limit.
func (w *waiter) left(limit time.Duration) time.Duration {
	if w.deadline.IsZero() {
		return limit
	}
	return max(0, min(limit, time.Until(w.deadline)))
}

// mayPass reports whether a later request may succeed.
func (w *waiter) mayPass(err error) bool {
	if _, isUnreachable := errors.AsType[*apiclient.ConnError](err); isUnreachable {
		return w.hasContact
	}
	return command.IsTransient(err) || apiclient.StatusOf(err) == http.StatusTooManyRequests
}
