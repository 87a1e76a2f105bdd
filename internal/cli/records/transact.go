package records

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

func (a commands) transactCommand() *cobra.Command {
	var (
		r        apiclient.TransactRequest
		asJSON   bool
		retryFor time.Duration
	)
	c := &cobra.Command{
		Use:   "transact [FILE]",
		Short: "Write records to several topics, all or none",
		Long: `Write the JSON records of FILE, or of stdin if there is none or FILE is "-", in
one transaction. Each record names its topic. The input is limited to 4 MiB.

With --consumer-id and --ack, the transaction also acknowledges a poll.

Transient failures are retried without creating duplicates.`,
		Example: `  broker transact --idempotency-key order-7 <<'END'
  {"topic": "invoices", "key": "7", "value": {"total": 12}}
  {"topic": "emails", "value": {"to": "ann"}}
  END`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case (r.ConsumerID == "") != (r.PollID == ""):
				return command.Usagef(c, "--consumer-id and --ack must be used together")
			case retryFor < 0 || retryFor > maxRetry:
				return command.Usagef(c, "invalid --retry-for %s: must be between 0s and %s", command.FormatDuration(retryFor), command.FormatDuration(maxRetry))
			case r.IdempotencyKey != "":
				if err := topology.CheckName("idempotency key", r.IdempotencyKey); err != nil {
					return command.Usage(c, err)
				}
			case r.PollID == "":
				r.IdempotencyKey = core.NewIdempotencyKey()
			}
			client, err := a.conn.Client(c)
			if err != nil {
				return err
			}
			defer client.Close()
			if r.Body, err = a.readTransaction(c.Context(), append(args, "-")[0]); err != nil {
				return err
			}
			result, err := a.transact(c.Context(), client, r, retryFor)
			if err != nil {
				return err
			}
			if asJSON {
				return a.PrintJSON(result)
			}
			return a.printTransaction(result)
		},
	}
	fs := c.Flags()
	fs.StringVar(&r.IdempotencyKey, "idempotency-key", "", "deduplicate reruns of the same input within the broker's idempotency window")
	fs.StringVar(&r.ConsumerID, "consumer-id", "", "`ID` of the consumer whose poll to acknowledge")
	fs.StringVar(&r.PollID, "ack", "", "the `POLL_ID` to acknowledge")
	fs.Var(command.DurationFlag(&retryFor, time.Minute), "retry-for", "how long to retry; 0s disables retries")
	fs.BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

// readTransaction reads a whole input. A read of stdin cannot be canceled, so it ends with the process.
func (a commands) readTransaction(ctx context.Context, name string) ([]byte, error) {
	f, err := a.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var body []byte
	done := make(chan error, 1)
	go func() {
		var err error
		body, err = io.ReadAll(io.LimitReader(f, core.MaxOutboxBytes+1))
		done <- err
	}()
	select {
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: nothing was stored", command.ErrInterrupted)
	case err := <-done:
		if err == nil && len(body) > core.MaxOutboxBytes {
			err = fmt.Errorf("%s: a transaction is limited to %d bytes", command.InputName(name), core.MaxOutboxBytes)
		}
		return body, err
	}
}

func (a commands) transact(ctx context.Context, client *apiclient.Client, r apiclient.TransactRequest, retryFor time.Duration) (apiclient.TransactResult, error) {
	deadline, inDoubt := a.Now().Add(retryFor), false
	for pause := (wait.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}); ; {
		result, err := client.Transact(ctx, r)
		if err == nil {
			return result, nil
		}
		outcome, delay := apiclient.OutcomeOf(err), pause.Next(retryAfter(err))
		inDoubt = inDoubt || outcome == apiclient.Unknown
		if outcome != apiclient.Rejected && ctx.Err() == nil && !a.Now().Add(delay).After(deadline) {
			a.Notef("%s; retrying in %s", command.FirstLine(err), delay.Round(time.Millisecond))
			if client.Rotate(); wait.Sleep(ctx, delay) {
				continue
			}
		}
		switch err = command.Explain(err, "transaction"); {
		case inDoubt && r.IdempotencyKey != "":
			err = fmt.Errorf("%w\nThe transaction may be committed. To retry safely, pass --idempotency-key %q", err, r.IdempotencyKey)
		case inDoubt:
			err = fmt.Errorf("%w\nThe transaction may be committed. It is safe to retry", err)
		}
		return result, err
	}
}

func (a commands) printTransaction(result apiclient.TransactResult) error {
	for _, w := range result.Writes {
		where := "pending"
		if w.Offset != nil {
			where = fmt.Sprintf("offset %d", *w.Offset)
		} else if w.Dropped {
			where = "dropped"
		}
		if _, err := fmt.Fprintf(a.Out, "%s partition %d %s records %d\n", w.Topic, w.Partition, where, w.Records); err != nil {
			return err
		}
	}
	if result.Duplicate {
		a.Notef("An earlier request committed this transaction.")
	}
	if result.Status == "pending" {
		a.Notef("The transaction is committed. The cluster completes it when all of its partitions are available.")
	}
	return nil
}
