package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
)

func (a commands) clusterPlanCommand() *cobra.Command {
	var copyRate int64
	var zones []string
	scale := planCommand(a, planned[int]{
		parse: parseInteger,
		use:   "scale N", short: "Preview scaling to N brokers", example: "  broker cluster plan scale 6\n  broker cluster plan scale 3 --copy-rate 250MiB --json",
		long: `Preview scaling to N brokers: which ranges get new leaders and replicas, how
much data is copied, and how long that takes. Warn if the data does not fit on a
broker's disk, or if a drain would exceed the brokers' drain-timeout.

Also name the busy topics whose busiest leader would have no more partitions in
a smaller cluster. A topic is busy if it got a tenth of the last minute's records.`,
		plan: func(v upkeep.View, n int) (upkeep.Plan, error) {
			p, err := upkeep.PlanScale(v, n, zones...)
			if err == nil {
				p.EstimateTime(v, n, copyRate)
			}
			return p, err
		},
	})
	scale.Flags().Var(command.BytesFlag(&copyRate, upkeep.DefaultCopyRate), "copy-rate", "bytes per second that one broker can copy, for the time estimate")
	scale.Flags().StringSliceVar(&zones, "zones", nil, "zones of the added brokers, in order (default: each joins the smallest zone)")
	scale.PreRunE = func(c *cobra.Command, _ []string) error {
		if copyRate <= 0 {
			return command.Usagef(c, "invalid --copy-rate: must be greater than 0")
		}
		return nil
	}
	return command.Group("plan", "Preview a cluster change", `Preview a cluster change without applying it: which ranges move or risk losing
quorum, how much data is copied, and which consumer groups pause. Exit with 1 if
writes would stop.`,
		scale,
		planCommand(a, planned[int]{
			parse: parseInteger,
			use:   "restart ORDINAL", short: "Preview restarting a broker", example: "  broker cluster plan restart 2",
			long: `Preview restarting a broker: which brokers take over its ranges, and whether
those ranges keep accepting writes.`,
			plan: func(v upkeep.View, n int) (upkeep.Plan, error) { return upkeep.PlanRestart(v, topology.Ordinal(n)) },
		}),
		planCommand(a, planned[string]{
			parse: func(zone string) (string, error) { return zone, nil },
			use:   "zone-loss ZONE", short: "Preview losing a zone", example: "  broker cluster plan zone-loss eu-west-1a",
			long: `Preview losing every broker in a zone: which brokers take over, and whether all
ranges keep accepting writes.`,
			plan: upkeep.PlanZoneLoss,
		}))
}

// planned describes a plan subcommand with one argument of type T.
type planned[T any] struct {
	use, short, long, example string
	parse                     func(string) (T, error)
	plan                      func(upkeep.View, T) (upkeep.Plan, error)
}

func parseInteger(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, errors.New("must be an integer")
	}
	return n, nil
}

func planCommand[T any](a commands, p planned[T]) *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: p.use, Short: p.short, Long: p.long, Example: p.example, Args: cobra.ExactArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		arg, err := p.parse(args[0])
		if err != nil {
			return command.Usagef(c, "invalid argument %q: %v", args[0], err)
		}
		view, err := upkeep.Look(ctx, client)
		if err != nil {
			return command.Explain(err, "cluster")
		}
		plan, err := p.plan(view, arg)
		if err != nil {
			return err
		}
		err = a.PrintResult(asJSON, plan, describePlan(&plan))
		stopsWrites := slices.ContainsFunc(plan.Risks, func(r upkeep.Risk) bool { return r.Stops })
		if err == nil && stopsWrites {
			return errors.New("this change would stop writes")
		}
		return err
	})
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func describePlan(p *upkeep.Plan) string {
	out := new(strings.Builder)
	fmt.Fprintf(out, "Plan: %s\n\n", p.Change)
	fmt.Fprintln(out, movesText(p.Moves))
	for _, r := range p.Risks {
		mark := "Warning"
		if r.Stops {
			mark = "WRITES STOP"
		}
		fmt.Fprintf(out, "%s: %s: %s\n", mark, r.Where, r.What)
	}
	if len(p.Risks) == 0 {
		fmt.Fprintln(out, "Every range keeps its quorum.")
	}
	fmt.Fprintf(out, "Copied before the first write: %s. Copied afterwards, by repair: %s", command.FormatBytes(p.CopyBefore), command.FormatBytes(p.CopyAfter))
	texts := make([]string, len(p.Copies))
	for i, c := range p.Copies {
		texts[i] = fmt.Sprintf("broker %d %s", c.Broker, command.FormatBytes(c.Bytes))
	}
	if len(texts) > 0 {
		fmt.Fprintf(out, " (%s)", strings.Join(texts, ", "))
	}
	fmt.Fprintln(out, ".")
	if d := p.Drain; d != nil {
		fmt.Fprintf(out, "Estimated drain time: %ds (drain-timeout is %ds).\n", d.Seconds, d.TimeoutSeconds)
	} else if p.CopySeconds > 0 {
		fmt.Fprintf(out, "Estimated copy time: %s. 'broker cluster repair' shows the progress and changes the rate.\n", secondsText(p.CopySeconds))
	}
	for _, g := range p.Groups {
		fmt.Fprintf(out, "Group %s pauses briefly on %d of its %s.\n", g.Group, g.Partitions, units.Count(g.Of, "partition"))
	}
	switch {
	case p.GroupsUnknown:
		fmt.Fprintln(out, "The effect on consumer groups is unknown, because not all of them can be read now.")
	case len(p.Groups) == 0:
		fmt.Fprintln(out, "No consumer group is affected.")
	}
	for _, t := range p.NarrowTopics {
		if !t.PartitionsHelp {
			fmt.Fprintf(out, "Topic %s gets %s a second. The busiest broker leads %d of its %d partitions, as it would in a cluster of %d. The ranges are uneven at this size, so more partitions do not help until there are more brokers.\n",
				t.Topic, units.Count(t.RecordsPerSecond, "record"), t.MostLed, t.Partitions, t.UsableBrokers)
			continue
		}
		fmt.Fprintf(out, "Topic %s gets %s a second, but has only %s. The busiest broker leads %d, as it would in a cluster of %d. 'broker topics config --partitions' adds more.\n",
			t.Topic, units.Count(t.RecordsPerSecond, "record"), units.Count(t.Partitions, "partition"), t.MostLed, t.UsableBrokers)
	}
	return out.String()
}

func movesText(moves []upkeep.Move) string {
	if len(moves) == 0 {
		return "No range moves."
	}
	t := command.NewTable(">FROM TOKEN", ">TO", "LEADER", "REPLICAS", ">LOGS", ">DATA")
	for _, m := range moves {
		leader := strconv.Itoa(int(m.From))
		if m.To != m.From {
			leader += " -> " + strconv.Itoa(int(m.To))
		}
		t.Row(strconv.FormatInt(int64(m.Start), 10), strconv.FormatInt(int64(m.End), 10), leader, ordinalsOf(m.Replicas), strconv.Itoa(m.Logs), command.FormatBytes(m.Bytes))
	}
	return t.String()
}
