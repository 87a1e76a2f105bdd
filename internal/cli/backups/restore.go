package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/importing"
)

type restoreFlags struct {
	from                storeFlags
	request             restore.Request
	at                  string
	skip                []string
	yes, dryRun, asJSON bool
	patience            time.Duration
}

func (a commands) restoreCommand() *cobra.Command {
	var f restoreFlags
	c := &cobra.Command{
		Use: "restore", Short: "Restore a cluster or a topic from a backup",
		Long: `Copy a cut from an object store into a running cluster of any size: topics with
their offsets, groups, accounts and schemas. This command reads the store, so the
cluster needs no access to it. It never overwrites a topic. After an
interruption, repeat it to resume. If the backup of a topic is damaged, it
restores the other topics and exits with 1.

Accounts are restored only once, and only into another cluster that has never
removed one, so that a removed user, token or ACL stays removed.

Topics keep at least the retention that they had, and it counts from the restore.

With --topic, it restores only those topics with their groups' offsets and the
schemas that they need, from the newest cut that has them. Existing subjects
keep their latest version and their settings.`,
		Example: `  broker restore --from s3://acme-backups/prod
  broker restore --from s3://acme-backups/prod --at 2h --topic orders --as orders-old`,
		Args: cobra.NoArgs,
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
		if err := a.parseRestore(&f); err != nil {
			return command.Usagef(c, "%w", err)
		}
		store, err := a.openStore(c, &f.from)
		if err != nil {
			return err
		}
		return a.restore(ctx, &f, &restore.Run{Store: store, Client: client, Patience: f.patience})
	})
	flags := c.Flags()
	f.from.register(flags)
	flags.StringVar(&f.at, "at", "", "restore the newest consistent cut up to this `TIME`, or this long ago")
	flags.StringVar(&f.request.Cluster, "cluster", "", "`ID` of the cluster that took the backup, if the store has several")
	flags.StringArrayVar(&f.request.Topics, "topic", nil, "restore only this `TOPIC`; repeatable")
	flags.StringVar(&f.request.As, "as", "", "new `NAME` of the topic")
	flags.StringSliceVar(&f.skip, "skip", nil, "`PARTS` to leave out: accounts, groups, schedules, schemas, tiering, or existing for topics whose names are taken")
	flags.BoolVar(&f.request.KeepRecords, "keep-records", false, "restore topics with unlimited retention")
	flags.Int64Var((*int64)(&f.request.Margin), "margin", importing.Margin, "`OFFSETS` that each partition skips at its end, so that lost ones are not reused")
	flags.BoolVar(&f.request.Salvage, "salvage", false, "restore the intact records of a damaged topic, and list the lost offsets")
	flags.BoolVar(&f.asJSON, "json", false, "print the plan and the result as JSON")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only show the plan")
	flags.BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation")
	command.WaitFlag(c, &f.patience)
	command.CompleteFlag(c, "skip", command.Words("accounts", "groups", "schedules", "schemas", "tiering", "existing"))
	return c
}

func (a commands) parseRestore(f *restoreFlags) (err error) {
	r := &f.request
	if f.at != "" {
		if r.At, err = a.ParseTime("at", f.at); err != nil {
			return err
		}
	}
	if r.Margin < 0 || r.Margin > 1e12 {
		return fmt.Errorf("invalid --margin %d: must be 0 to 1000000000000", r.Margin)
	}
	r.Topics = command.Distinct(r.Topics)
	if r.As != "" {
		if len(r.Topics) != 1 {
			return errors.New("--as needs exactly one --topic")
		}
		if err := topology.CheckTopicName(r.As, false); err != nil {
			return fmt.Errorf("--as: %w", err)
		}
	}
	parts := map[string]*bool{"accounts": &r.SkipAccounts, "groups": &r.SkipGroups, "schedules": &r.SkipSchedules, "schemas": &r.SkipSchemas, "tiering": &r.SkipTiering, "existing": &r.SkipExisting}
	for _, part := range f.skip {
		if parts[part] == nil {
			return fmt.Errorf("invalid --skip %q: must be accounts, groups, schedules, schemas, tiering or existing", part)
		}
		*parts[part] = true
	}
	return nil
}

func (a commands) restore(ctx context.Context, f *restoreFlags, run *restore.Run) error {
	target, err := restore.Inspect(ctx, run.Client)
	if err != nil {
		return a.failedPlan(f, command.Explain(err, "topics"))
	}
	f.request.Scan, f.request.Pin = new(restore.Scan), !f.dryRun
	if run.Plan, err = a.planRestore(ctx, run.Store, f.request, target); err != nil {
		return a.failedPlan(f, command.Explain(err, "restore"))
	}
	defer run.Plan.Release()
	people := a.Out
	if f.asJSON {
		people = a.Err
	}
	if err := a.printRestorePlan(people, run.Plan, target); err != nil {
		return err
	}
	var mu sync.Mutex
	var warnings []string
	run.Warn = func(text string) {
		a.Warn(text)
		mu.Lock()
		defer mu.Unlock()
		warnings = append(warnings, "Warning: "+text)
	}
	if !f.dryRun {
		if err := a.Confirm(ctx, f.yes || !a.CanAsk(), "Restore?"); err != nil {
			return err
		}
		started := a.Now()
		err = a.showProgress("Restoring", run.Progress, func() error { return run.Do(ctx) })
		err = a.reportRestore(people, f, run, a.Now().Sub(started), err)
	}
	if f.asJSON {
		return errors.Join(err, a.PrintJSON(newRestoreReport(run, target, f.dryRun, warnings, err)))
	}
	return err
}

// failedPlan returns err, which --json also prints.
func (a commands) failedPlan(f *restoreFlags, err error) error {
	if f.asJSON {
		return errors.Join(err, a.PrintJSON(map[string]string{"error": err.Error()}))
	}
	return err
}

// reportRestore prints what a run has done, and adds advice to its error.
func (a commands) reportRestore(w io.Writer, f *restoreFlags, run *restore.Run, took time.Duration, err error) error {
	var records, bytes, unfinished int64
	var lost, damaged strings.Builder
	earlier := ""
	for _, t := range run.Results() {
		records, bytes = records+t.Records, bytes+t.Bytes
		if t.Action == restore.Resume || t.Action == restore.Restored {
			earlier = ", not counting those of earlier runs"
		}
		list := &damaged
		if t.Restored {
			list = &lost
		} else {
			unfinished += t.Records
		}
		for _, l := range t.Lost {
			fmt.Fprintf(list, "\n  %s/%d: offsets %d to %d: %s", command.PrintableID(t.Name), l.Partition, l.From, l.To-1, l.Cause)
		}
	}
	if unfinished > 0 {
		earlier += fmt.Sprintf("; %d of them are in unfinished topics", unfinished)
	}
	if lost.Len() > 0 {
		a.Warn("these offsets are lost, and consumers skip them:" + lost.String())
	}
	if err == nil || errors.Is(err, restore.ErrIncomplete) {
		_, failed := fmt.Fprintf(w, "Restored %s (%s) in %s%s.\n",
			units.Count(records, "record"), command.FormatBytes(bytes), command.FormatDuration(took.Round(100*time.Millisecond)), earlier)
		err = cmp.Or(err, failed)
	}
	at, repeat := cut.FormatTime(run.Plan.Cut.Time), "repeat the command"
	if f.at != "" && f.at != at { // a duration would select a later cut next time
		repeat = "change --at to " + at + " and " + repeat
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, restore.ErrIncomplete):
		return fmt.Errorf("%w:%s\nTo list all damage, run 'broker backups verify --cluster %s --at %s' with the same store flags.\n"+
			"To restore the intact records, %s with --salvage, or without it if you can bring the objects back.\n"+
			"To try another cut, delete the unfinished topics and use --topic with --at", err, &damaged, command.PrintableID(run.Plan.Cut.Cluster), at, repeat)
	case errors.Is(err, cut.ErrExpired):
		return fmt.Errorf("%w\nDelete the unfinished topics, and restore them from a newer cut", err)
	}
	return fmt.Errorf("%w\nUnfinished topics reject writes. To resume, %s; or delete them", command.Explain(err, "restore"), repeat)
}

// restoreReport is the output of --json.
type restoreReport struct {
	Cut     cut.Info         `json:"cut"`
	Target  string           `json:"target"`
	DryRun  bool             `json:"dryRun"`
	Margin  topology.Offset  `json:"margin"`
	Topics  []restore.Result `json:"topics"`
	Groups  []string         `json:"groups"`
	Users   int              `json:"users"`
	Schemas int              `json:"schemas"`
	Notes   []string         `json:"notes"`
	Error   string           `json:"error,omitempty"`
}

func newRestoreReport(run *restore.Run, target restore.Target, dryRun bool, warnings []string, err error) restoreReport {
	p := run.Plan
	r := restoreReport{
		Cut: p.Cut, Target: target.Cluster, DryRun: dryRun, Margin: p.Margin, Topics: run.Results(), Groups: groupNames(p),
		Users: len(p.Shared.Accounts.Users), Schemas: len(p.Shared.Schemas.Versions), Notes: append(append([]string{}, p.Notes...), warnings...),
	}
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

func groupNames(p *restore.Plan) []string {
	names := []string{}
	for _, g := range p.Groups {
		names = append(names, g.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// planRestore makes the plan, and shows the progress of request.Scan.
func (a commands) planRestore(ctx context.Context, store objectstore.Store, request restore.Request, target restore.Target) (plan *restore.Plan, err error) {
	err = a.showProgress("Finding schema ids", request.Scan.Progress, func() (err error) {
		plan, err = restore.NewPlan(ctx, store, request, target)
		return err
	})
	return plan, err
}

func (a commands) printRestorePlan(w io.Writer, p *restore.Plan, target restore.Target) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Cut:      %s (%s ago) of cluster %s\n", cut.FormatTime(p.Cut.Time), a.Ago(p.Cut.Time), command.PrintableID(p.Cut.Cluster))
	fmt.Fprintf(&text, "Target:   cluster %s at %s\n", target.Cluster, a.conn.Brokers)
	fmt.Fprintf(&text, "Groups:   %d\n", len(groupNames(p)))
	if accounts := p.Shared.Accounts; !accounts.IsZero() {
		fmt.Fprintf(&text, "Accounts: users %d, tokens %d, ACLs %d, quotas %d; those that this cluster lacks are added\n",
			len(accounts.Users), len(accounts.Tokens), len(accounts.ACLs), len(accounts.Quotas))
	}
	if versions := p.Shared.Schemas.Versions; len(versions) > 0 && p.Partial {
		fmt.Fprintf(&text, "Schemas:  %d; existing subjects keep their latest version and settings\n", len(versions))
		for _, v := range versions {
			state := ""
			if v.Deleted {
				state = ", soft-deleted"
			}
			fmt.Fprintf(&text, "          %s version %d (id %d%s)\n", command.PrintableID(v.Subject), v.Version, v.ID, state)
		}
	} else if len(versions) > 0 {
		fmt.Fprintf(&text, "Schemas:  %d\n", len(versions))
	}
	if p.Margin > 0 {
		fmt.Fprintf(&text, "Margin:   each partition skips %d offsets at its end\n", p.Margin)
	}
	t := command.NewTable("TOPIC", ">PARTITIONS", ">OFFSETS", "ACTION")
	for _, topic := range p.Topics {
		action := string(topic.Action)
		if topic.Name != topic.Original {
			action += " from " + topic.Original
		}
		t.Row(command.PrintableID(topic.Name), command.Decimal(topic.Partitions), command.Decimal(topic.Offsets()), action)
	}
	if len(p.Topics) == 0 {
		text.WriteString("The cut has no topics.\n")
	} else {
		_ = t.Write(&text) // a Builder never fails
	}
	for _, note := range p.Notes {
		fmt.Fprintln(&text, note)
	}
	_, err := fmt.Fprint(w, text.String())
	return err
}

// showProgress runs a step of a restore, with a status line on a terminal and otherwise a line every
// 10 s. It shows nothing while the step has no offsets to process.
func (a commands) showProgress(label string, progress func() restore.Progress, step func() error) error {
	show, interval := func(line string) { a.Notef("%s", line) }, 10*time.Second
	if a.Terminal(a.Err) {
		show, interval = a.Status, time.Second
		defer a.Status("")
	}
	stop := command.Every(interval, func(time.Duration) {
		if p := progress(); p.TotalOffsets > 0 {
			show(fmt.Sprintf("%s: %d of %d offsets (%d%%), %s", label, p.Offsets, p.TotalOffsets, 100*p.Offsets/p.TotalOffsets, command.FormatBytes(p.Bytes)))
		}
	})
	defer stop()
	return step()
}
