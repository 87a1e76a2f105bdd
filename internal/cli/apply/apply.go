// Package apply implements "broker apply", which makes a cluster match configuration files.
//
//  1. The files are parsed into a config, which needs no broker.
//  2. A planner compares each entry with the cluster and validates the difference. It writes nothing.
//  3. If no entry has a problem, the steps of the plan run in order, until one fails.
//
// The command keeps no state and undoes nothing. After a failure or an unknown outcome, a new plan
// contains exactly the work that remains.
package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/topics"
)

const help = `Create and update the topics, queues, schedules, users, tokens, ACLs and quotas in
YAML or JSON files. Every entry is checked before the first change, and an entry
that matches the cluster writes nothing. The ACLs of a principal under "acls" are
replaced. No topic, queue, schedule, user or token is ever deleted.

A key without a value is an error; "default" or null resets a setting. A
partition count is a minimum. The command asks before it lowers a setting that
deletes records, replaces a queue's ordering, or brings back a removed user or
ACL. Without a terminal or --yes, it leaves out such a change, with a warning.

  topics:
    - name: emails
      partitions: 12
  queues:
    - {name: mailer, topics: [emails]}
  schedules:
    - {name: digest, topic: emails, cron: "0 7 * * *", value: {task: digest}}
  users:
    - {name: shop, passwordFile: shop.txt}    # relative to this file
  tokens:
    - {user: shop, secretFile: shop.token, expires: 2030-01-01}
  acls:
    - {principal: shop, producer: true, topics: [emails]}
    - {principal: shop, consumer: true, topics: [emails], queues: [mailer]}
  quotas:
    - {principal: shop, produceRate: 10MiB}

The Helm chart's values.yaml is also accepted. docs/deploy/apply.md lists all keys.`

var errIncomplete = errors.New("the configuration may be partly applied; run the command again to complete it")

// applier holds the flags and the progress of one run.
type applier struct {
	*command.Env
	conn *command.Connection

	files                      []string
	dryRun, check, asJSON, yes bool
	wait                       time.Duration

	attempted map[object]change // including writes that have failed or have an unknown outcome
	reported  map[object]bool
	results   []change
}

// Command returns "broker apply".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := &applier{Env: env, conn: conn, attempted: map[object]change{}, reported: map[object]bool{}, results: []change{}}
	c := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Set up topics, queues, schedules, users, ACLs and quotas from a file",
		Long:  help,
		Example: `  broker apply -f skein.yaml --dry-run
  broker apply -f skein.yaml -f users.yaml --wait 2m
  broker apply -f skein.yaml --check`,
		Args: cobra.NoArgs,
		RunE: a.run,
	}
	flags := c.Flags()
	flags.StringArrayVarP(&a.files, "file", "f", nil, "YAML or JSON `FILE`; - is stdin (repeatable)")
	flags.BoolVar(&a.dryRun, "dry-run", false, "show the changes without applying them")
	flags.BoolVar(&a.check, "check", false, "like --dry-run, but exit with 3 if the cluster differs from the files")
	flags.BoolVar(&a.asJSON, "json", false, "print the changes as JSON")
	topics.LowerFlag(c, &a.yes)
	flags.Var(command.DurationFlag(&a.wait, 0), "wait", "how long to keep trying while the cluster is starting or unavailable")
	return c
}

func (a *applier) run(c *cobra.Command, _ []string) error {
	if len(a.files) == 0 {
		return command.Usagef(c, "--file is required; use - for stdin")
	}
	client, err := a.conn.Client(c)
	if err != nil {
		return err
	}
	defer client.Close()
	cfg, err := readConfig(a.Env, a.files)
	if err == nil {
		err = a.retry(c.Context(), func() error { return a.attempt(c.Context(), client, cfg) })
	}
	switch {
	case err == nil, errors.Is(err, command.ErrDrift):
	case len(a.attempted) > 0:
		err = errors.Join(err, errIncomplete)
	case errors.Is(err, command.ErrNothingChanged):
		return err
	default:
		return errors.Join(err, command.ErrNothingChanged)
	}
	if a.asJSON {
		return cmp.Or(err, a.PrintJSON(a.results))
	}
	return err
}

// retry repeats try after a transient failure, until --wait has passed.
func (a *applier) retry(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(a.wait)
	backoff := wait.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	for {
		err := try()
		remaining := time.Until(deadline)
		if !isTransient(err) || remaining <= 0 {
			return err
		}
		a.Warn(command.FirstLine(err) + "; retrying")
		slept := wait.Sleep(ctx, min(backoff.Next(0), remaining))
		if !slept {
			return command.ErrInterrupted
		}
	}
}

func isTransient(err error) bool {
	outcome := apiclient.OutcomeOf(err)
	return outcome == apiclient.NotWritten || outcome == apiclient.Unknown
}

// attempt makes a new plan, and shows or executes it.
func (a *applier) attempt(ctx context.Context, client *apiclient.Client, cfg *config) error {
	isPreview := a.dryRun || a.check
	unattended := !isPreview && !a.yes && !a.CanAsk()
	p := &planner{cfg: cfg, client: client, conn: a.conn, warn: a.Warn, unattended: unattended}
	if err := p.plan(ctx); err != nil {
		return err
	}
	if isPreview {
		return a.preview(p.steps)
	}
	if err := topics.ConfirmLoss(ctx, a.Env, p.topicChanges, a.yes); err != nil {
		return err
	}
	for _, question := range p.questions {
		if err := a.Confirm(ctx, a.yes, question); err != nil {
			return err
		}
	}
	for _, s := range p.steps {
		if err := a.execute(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func (a *applier) preview(steps []step) (drift error) {
	for _, s := range steps {
		for _, c := range s.changes {
			a.report(c, true)
			if a.check && c.isDrift() {
				drift = command.ErrDrift
			}
		}
	}
	return drift
}

func (a *applier) execute(ctx context.Context, s step) error {
	for _, c := range s.changes {
		if c.Action != actionNone {
			a.attempted[c.object] = c
		}
	}
	if s.writes() {
		if err := s.run(ctx); err != nil {
			return err
		}
	}
	for _, c := range s.changes {
		// If only the response to an earlier attempt was lost, this plan calls the object unchanged.
		if attempted, ok := a.attempted[c.object]; ok {
			c = attempted
		}
		a.report(c, false)
	}
	return nil
}

// report outputs each object once, however many attempts there are.
func (a *applier) report(c change, dryRun bool) {
	if a.reported[c.object] {
		return
	}
	a.reported[c.object] = true
	a.results = append(a.results, c)
	if !a.asJSON {
		fmt.Fprintln(a.Out, c.text(dryRun))
	}
}
