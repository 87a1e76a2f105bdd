package queues

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

const (
	exitDeadLetter = 65 // EX_DATAERR of sysexits.h
	exitPostpone   = 75 // EX_TEMPFAIL
	// signalEcho is the time within which a repeated signal counts as the first, which a launcher may forward.
	signalEcho = 500 * time.Millisecond
	// killDelay is how long a command has after SIGTERM, and how long its children may keep its output open.
	killDelay      = 5 * time.Second
	maxKeyVariable = 32 << 10 // a longer variable could keep the command from starting
)

// A postponement is what exit status 75 does. At most one field is set; without any, it is a failure.
type postponement struct {
	delay   time.Duration // of the record
	backOff time.Duration // of the record and the worker
}

func (a commands) workCommand() *cobra.Command {
	var cfg client.WorkConfig
	var topics []string
	var postpone postponement
	c := &cobra.Command{
		Use: "work QUEUE --topic TOPIC -- COMMAND...", Short: "Run a command for each record",
		Long: `Run a command for each record, with the value on its stdin, and extend the lease
while it runs. Exit status 0 acknowledges the record, 65 dead-letters it, and any
other retries it. The last line of stderr becomes the reason of a failure. With
--postpone, status 75 retries the record without using up a delivery. With
--back-off instead, this worker also takes no other records until then.

The command gets SKEIN_JOB_ID, SKEIN_JOB_TOPIC, SKEIN_JOB_PARTITION,
SKEIN_JOB_OFFSET, SKEIN_JOB_DELIVERIES, SKEIN_JOB_RECEIPT and, unless the key has a
NUL byte or over 32 KiB, SKEIN_JOB_KEY.

Each command has its own process group. At a timeout, a forced cancel or the loss
of the lease, the group gets SIGTERM, and SIGKILL within 5 seconds.

After a signal, no more records are received, and running commands may finish.
A second signal kills them. An interrupted record keeps its delivery, unless the
queue allows only one.`,
		Example: `  broker queues work resize --topic jobs --concurrency 8 -- ./resize.sh
  broker queues work resize --topic urgent --topic jobs -- ./resize.sh
  broker queues work mail --topic signups -- sh -c './welcome "$(jq -r .address)"'`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if c.ArgsLenAtDash() != 1 || len(args) == 1 {
				return command.Usagef(c, `give one queue, then "--" and the command to run`)
			}
			zeroLease := c.Flags().Changed("lease") && cfg.Lease <= 0
			if cfg.Concurrency < 1 || cfg.MaxJobs < 0 || zeroLease || cfg.StopTimeout <= 0 {
				return command.Usagef(c, "--concurrency, --num, --lease and --stop-timeout must be positive")
			}
			if cfg.JobTimeout < 0 {
				return command.Usagef(c, "--job-timeout must not be negative")
			}
			const maxPostpone = time.Duration(topology.MaxRetryDelay)
			for name, delay := range map[string]time.Duration{"postpone": postpone.delay, "back-off": postpone.backOff} {
				isValid := delay > 0 && delay <= maxPostpone
				if c.Flags().Changed(name) && !isValid {
					return command.Usagef(c, "--%s must be positive and at most %s", name, command.FormatDuration(maxPostpone))
				}
			}
			if postpone.delay > 0 && postpone.backOff > 0 {
				return command.Usagef(c, "give either --postpone or --back-off")
			}
			if _, err := exec.LookPath(args[1]); err != nil {
				return command.Usage(c, err)
			}
			cfg.Queue = args[0]
			cfg.Topic = strings.Join(topics, ",")
			return a.work(c, cfg, postpone, args[1:])
		},
	}
	a.topicFlag(c, &topics)
	f := c.Flags()
	f.IntVarP(&cfg.Concurrency, "concurrency", "c", 1, "run up to `N` commands at a time")
	f.IntVarP(&cfg.MaxJobs, "num", "n", 0, "exit after `N` deliveries (default: no limit)")
	f.BoolVar(&cfg.Decode, "decode", false, "pass keys and values that have a schema as JSON, and fail a record that cannot be decoded")
	f.Var(command.DurationFlag(&cfg.Lease, 0), "lease", "how long the records of a crashed worker wait for another (default: the queue's lease)")
	f.Var(command.DurationFlag(&cfg.JobTimeout, 0), "job-timeout", "how long a command may run (default: no limit)")
	f.Var(command.DurationFlag(&postpone.delay, 0), "postpone", "how long exit status 75 postpones a record (default: it is a failure)")
	f.Var(command.DurationFlag(&postpone.backOff, 0), "back-off", "how long exit status 75 postpones a record and pauses this worker (default: it is a failure)")
	f.Var(command.DurationFlag(&cfg.StopTimeout, 30*time.Second), "stop-timeout", "how long commands may continue after a signal")
	for _, name := range []string{"lease", "job-timeout", "postpone", "back-off"} {
		f.Lookup(name).DefValue = "" // their descriptions state the default, which is not "0s"
	}
	return c
}

func (a commands) work(c *cobra.Command, cfg client.WorkConfig, postpone postponement, argv []string) error {
	api, err := a.conn.Client(c)
	if err != nil {
		return err
	}
	defer api.Close()
	if _, err := api.Discover(c.Context()); apiclient.IsTLSFailure(err) { // the library would retry forever
		return explain(err, cfg.Queue)
	}
	lib, err := a.conn.Library(client.Config{}, 0)
	if err != nil {
		return command.Usage(c, err)
	}
	defer lib.Close()
	ctx, stop := context.WithCancelCause(c.Context())
	defer stop(nil)
	var running sync.Map    // its keys are the commands' processes
	defer killAll(&running) // Work does not wait for a command that ignores a cancel
	defer killAtSecondSignal(c.Context(), &running)()
	err = lib.Work(ctx, cfg, func(ctx context.Context, job *client.Job) error {
		if d := job.Decoded; d != nil && d.Error+d.KeyError != "" {
			reason := cmp.Or(d.Error, d.KeyError)
			a.Notef("Job %s cannot be decoded on delivery %d: %q", job.ID(), job.Deliveries, reason)
			return fmt.Errorf("cannot decode the record: %s", reason)
		}
		var stderr lastLine
		cmd := jobCommand(ctx, job, argv)
		cmd.Stdout, cmd.Stderr = a.Out, io.MultiWriter(&stderr, a.Err)
		if err := cmd.Start(); err != nil {
			if ctx.Err() == nil {
				stop(err) // it would fail every record
			}
			return err
		}
		running.Store(cmd.Process, nil)
		err := cmd.Wait()
		running.Delete(cmd.Process)
		if ctx.Err() != nil {
			_ = signalGroup(cmd.Process, syscall.SIGKILL) // its children may have ended too
		}
		if err == nil || errors.Is(err, exec.ErrWaitDelay) { // after SIGTERM, even status 0 is an error
			return nil
		}
		wantsDelay := cmd.ProcessState.ExitCode() == exitPostpone
		switch {
		case errors.Is(ctx.Err(), context.Canceled): // a stop or a cancel is no failure of the command
			a.Notef("Job %s was interrupted: %v", job.ID(), context.Cause(ctx))
			return err
		case wantsDelay && postpone.delay > 0:
			return job.Postpone(ctx, client.NackOptions{Delay: postpone.delay, Reason: stderr.String()})
		case wantsDelay && postpone.backOff > 0:
			return job.BackOff(ctx, client.NackOptions{Delay: postpone.backOff, Reason: stderr.String()})
		}
		cause := cmp.Or(context.Cause(ctx), err) // a timeout explains more than the signal that it caused
		a.Notef("Job %s failed on delivery %d: %v", job.ID(), job.Deliveries, cause)
		if line := stderr.String(); line != "" {
			err = fmt.Errorf("%w: %s", err, line)
		}
		if cmd.ProcessState.ExitCode() == exitDeadLetter {
			a.Notef("Exit status %d dead-letters it.", exitDeadLetter)
			return job.DeadLetter(ctx, err.Error())
		}
		return err
	})
	if ctx.Err() != nil && c.Context().Err() == nil { // the command could not be started
		return context.Cause(ctx)
	}
	return explain(command.ConvertError(err), cfg.Queue)
}

// killAtSecondSignal ends the running commands and this process at a signal that follows the one
// that ends ctx. Otherwise the commands would outlive it, because they are not in its process group.
func killAtSecondSignal(ctx context.Context, running *sync.Map) (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(signals, syscall.SIGHUP) // when a terminal closes, both the shell and the kernel send it
	}
	stopWatching := context.AfterFunc(ctx, func() {
		first := time.Now()
		for received := range signals {
			if time.Since(first) < signalEcho {
				continue
			}
			killAll(running)
			os.Exit(128 + int(received.(syscall.Signal))) // as a shell reports a signal
		}
	})
	return func() {
		stopWatching()
		signal.Stop(signals)
		close(signals)
	}
}

func killAll(running *sync.Map) {
	for process := range running.Range {
		_ = signalGroup(process.(*os.Process), syscall.SIGKILL) // it may have ended
	}
}

func jobCommand(ctx context.Context, job *client.Job, argv []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.SysProcAttr = ownGroup
	cmd.Cancel = func() error { return signalGroup(cmd.Process, syscall.SIGTERM) }
	cmd.Stdin, cmd.WaitDelay = bytes.NewReader(job.Value), killDelay
	cmd.Env = append(os.Environ(), "SKEIN_JOB_ID="+job.ID(), "SKEIN_JOB_TOPIC="+job.Topic, "SKEIN_JOB_PARTITION="+command.Decimal(job.Partition),
		"SKEIN_JOB_OFFSET="+command.Decimal(job.Offset), "SKEIN_JOB_DELIVERIES="+command.Decimal(job.Deliveries), "SKEIN_JOB_RECEIPT="+job.Receipt)
	if len(job.Key) <= maxKeyVariable && bytes.IndexByte(job.Key, 0) < 0 {
		cmd.Env = append(cmd.Env, "SKEIN_JOB_KEY="+string(job.Key))
	}
	return cmd
}

// lastLine is a Writer that keeps the end of its last line.
type lastLine struct{ tail []byte }

func (l *lastLine) Write(p []byte) (int, error) {
	l.tail = append(l.tail, p...)
	l.tail = l.tail[max(0, len(l.tail)-512):]
	return len(p), nil
}

func (l *lastLine) String() string {
	text := bytes.TrimSpace(l.tail)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}
