package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
)

func (a commands) clusterRecoverCommand() *cobra.Command {
	var (
		lost   []string
		margin int64
		limit  time.Duration
		yes    bool
		asJSON bool
	)
	c := &cobra.Command{
		Use: "recover", Short: "Recover ranges that have permanently lost their quorum",
		Long: `A range that has lost a majority of its replicas rejects writes until they return.
If their disks are permanently lost, this command resumes the range on the
surviving replicas. Records stored only on the lost disks are lost. Declaring a
removed broker's disk lost ends the wait for records that it had not handed over.
The command waits for the ranges to accept writes, and fails if one stays closed.

Without --lost it changes nothing: it shows the unavailable replicas, the expected
data loss and the command to confirm. A disk declared lost can never rejoin;
keep it, and give its broker a new data directory. After a power loss, start all
brokers instead: they resume by themselves.`,
		Example: `  broker cluster recover
  broker cluster recover --lost 1=5f0c6e5e-0f0b-4f39-9d0e-6f9d2f6a1c11 --lost 2=0b7f3a52-77a1-4b8e-8f37-52a3c6de90aa`,
		Args: cobra.NoArgs,
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
		replicas, err := parseLost(lost)
		if err != nil {
			return command.Usage(c, err)
		}
		if margin < 0 {
			return command.Usagef(c, "invalid --margin %d: must not be negative", margin)
		}
		view, err := upkeep.LookAtReplicas(ctx, client)
		if err != nil {
			return command.Explain(err, "cluster")
		}
		away, losses, err := upkeep.Losses(view, replicas)
		if err != nil {
			return err
		}
		if len(replicas) == 0 {
			proposal := map[string]any{"away": append([]topology.Replica{}, away...), "losses": append([]upkeep.Loss{}, losses...)}
			return a.PrintResult(asJSON, proposal, a.proposeRecovery(away, losses))
		}
		if _, err := fmt.Fprint(a.Err, describeLosses(losses)); err != nil {
			return err
		}
		if err := a.Confirm(ctx, yes, "Declare these disks permanently lost?"); err != nil {
			return err
		}
		done, err := client.Recover(ctx, replicas, margin)
		if err != nil {
			return command.Explain(err, "cluster")
		}
		if asJSON {
			if err := a.PrintJSON(done); err != nil {
				return err
			}
		}
		if len(done.Gone) > 0 {
			return fmt.Errorf("%s with no surviving replica will stay unavailable, and %d will recover; "+
				"keep every data directory, because it may hold the only copy", units.Count(len(done.Gone), "range"), len(done.Ranges))
		}
		if err := awaitRecovery(ctx, client, losses, limit); err != nil {
			return err
		}
		if asJSON {
			return nil
		}
		_, err = fmt.Fprintf(a.Out, "Recovered %s on the surviving replicas.\n"+
			"Start the affected brokers with new data directories and keep the old ones, then run 'broker cluster verify'.\n", units.Count(len(losses), "range"))
		return err
	})
	c.Flags().StringSliceVar(&lost, "lost", nil, "`ORDINAL=DISK` of a permanently lost replica (repeatable)")
	c.Flags().Int64Var(&margin, "margin", 0, "offset gap that prevents offset reuse (default 1000000)")
	c.Flags().Var(command.DurationFlag(&limit, 2*time.Minute), "wait", "how long to wait for the ranges to accept writes")
	command.YesFlag(c, &yes)
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

// awaitRecovery waits until the ranges of the losses accept writes, or the limit has passed.
func awaitRecovery(ctx context.Context, source upkeep.ViewSource, losses []upkeep.Loss, limit time.Duration) error {
	if len(losses) == 0 {
		return nil
	}
	deadline := time.Now().Add(limit)
	for {
		lastTry := !time.Now().Before(deadline)
		closed, err := upkeep.Unrecovered(ctx, source, losses)
		switch {
		case err == nil && len(closed) == 0:
			return nil
		case !lastTry:
			if !wait.Sleep(ctx, 250*time.Millisecond) {
				return ctx.Err()
			}
		case err != nil:
			return fmt.Errorf("the disks were declared lost, but the state of the ranges is unknown: %w", command.Explain(err, "cluster"))
		default:
			return fmt.Errorf("the disks were declared lost, but these ranges are still closed after %v: %s; "+
				"start every surviving broker, and run 'broker cluster recover' again", limit, strings.Join(closed, ", "))
		}
	}
}

func parseLost(texts []string) ([]topology.Replica, error) {
	var list []topology.Replica
	for _, text := range texts {
		ordinal, disk, _ := strings.Cut(text, "=")
		n, err := strconv.ParseUint(ordinal, 10, 31)
		id, idErr := uuid.Parse(disk)
		if err != nil || idErr != nil {
			return nil, fmt.Errorf("invalid --lost %q: expected ORDINAL=DISK, as printed by 'broker cluster recover'", text)
		}
		list = append(list, topology.Replica{Ordinal: topology.Ordinal(n), Disk: id})
	}
	return list, nil
}

// proposeRecovery describes the expected data loss and the command that confirms it.
func (a commands) proposeRecovery(away []topology.Replica, losses []upkeep.Loss) string {
	if len(losses) == 0 {
		text := "Every range has a majority of its replicas: there is nothing to recover.\n"
		if len(away) > 0 {
			text += "Start the missing brokers with their data. One whose disk is gone is repaired from the other replicas.\n"
		}
		return text
	}
	confirm := "broker cluster recover" + a.conn.GivenFlags()
	for _, r := range away {
		confirm += fmt.Sprintf(" --lost %d=%s", r.Ordinal, r.Disk)
	}
	const advice = "Nothing was changed. If any of these disks can be restored, start its broker instead. If they are permanently lost, run:"
	return fmt.Sprintf("%s\n%s\n\n  %s\n", describeLosses(losses), advice, confirm)
}

func describeLosses(losses []upkeep.Loss) string {
	if len(losses) == 0 {
		return "No range loses its quorum; the disks are only barred from rejoining.\n"
	}
	t := command.NewTable("RANGE", "LEFT", ">LOGS", ">KNOWN TO BE LOST", "THEN")
	for _, l := range losses {
		then := "resumes"
		switch {
		case len(l.Left) == 0:
			then = "unrecoverable: no surviving replica"
		case len(l.Absent) > 0:
			then = "waits for " + ordinalsOf(l.Absent)
		}
		t.Row(l.Range, ordinalsOf(l.Left), strconv.Itoa(l.Logs), strconv.FormatInt(l.Missing, 10)+" records", then)
	}
	return t.String() + "Recently acknowledged records that no surviving replica knows about are also lost.\n"
}

func ordinalsOf(list []topology.Ordinal) string { return cmp.Or(ordinals(list), "-") }
