// Package cluster implements "broker cluster". It fetches and prints; package upkeep computes plans,
// verification results and the losses of a recovery.
package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker cluster".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	return command.Group("cluster", "Inspect and manage the cluster", `Inspect and manage the cluster. State is reported by the contacted broker.`,
		a.clusterStatusCommand(), a.clusterRingCommand(), a.clusterGenerationsCommand(), a.clusterVerifyCommand(), a.clusterPlanCommand(),
		a.clusterRepairCommand(), a.clusterRecoverCommand(), a.clusterUpgradeCommand())
}

func (a commands) clusterStatusCommand() *cobra.Command {
	var v command.WatchFlags
	c := &cobra.Command{
		Use: "status", Short: "Show brokers, leaders and replica state",
		Long: `Show each broker's readiness, each range's leader and replica lag, and the disk
usage of the contacted broker. The exit code is 1 if:

  - that broker is unreachable, or any broker is impaired or not ready;
  - a broker fails to write or read its disk, or to connect over TLS;
  - a topic takes no records, because disk space is short;
  - a replica keeps falling behind its leader;
  - a range waits for a quorum;
  - a replica stays disconnected, or a range stays without a leader, for 3 seconds.

Other problems, such as a wrong clock, are shown but do not affect the exit code.
"broker cluster verify --quick" fails on those too.

A broker that copies older records keeps serving, and does not affect the exit code.
The status shows its bytes and time left; "broker cluster repair --wait" waits for it.

A broker is impaired if its disk hangs (disk-stalled), or if it is far slower than
its peers (disk-slow, cpu or network). Its ranges move to healthy replicas.`,
		Example: `  broker cluster status
  broker cluster status --watch
  broker cluster status --json | jq .storage.free`,
		Args: cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			patience := settleTime
			if v.Watch {
				patience = 0
			}
			withLegend := a.Terminal(a.Out) && !v.Watch
			var unhealthy error
			err := a.Show(ctx, v, func() (command.Snapshot, error) {
				cluster, raw, err := settledCluster(ctx, client, patience)
				if err != nil {
					return command.Snapshot{}, command.Explain(err, "cluster")
				}
				unhealthy = checkHealth(cluster)
				return command.Snapshot{JSON: raw, State: stableState(cluster), Text: a.describeCluster(cluster, withLegend)}, nil
			})
			if err == nil && !v.Watch {
				return unhealthy
			}
			return err
		}),
	}
	v.Register(c, time.Second)
	return c
}

// describePowerLoss says what the latest power loss may have cost, for a week.
func describePowerLoss(out io.Writer, ranges []topology.RangeStatus) {
	latest := slices.MaxFunc(ranges, func(a, b topology.RangeStatus) int { return a.PowerLoss.Compare(b.PowerLoss) }).PowerLoss
	if time.Since(latest) < 7*24*time.Hour {
		fmt.Fprintf(out, "\nResumed after a power loss at %s. Records and committed offsets of the last flush-interval\n"+
			"before it may be lost. The affected partitions skipped %d offsets, so none is reused.\n", latest.Format(time.RFC3339), topology.PowerLossMargin)
	}
}

// stableState clears the fields that change constantly, so that --watch ignores them. It modifies
// the replicas in place.
func stableState(cluster core.ClusterInfo) core.ClusterInfo {
	cluster.Storage.Free, cluster.Storage.Bytes, cluster.Storage.Total = 0, 0, 0
	cluster.Brokers = slices.Clone(cluster.Brokers)
	for i, b := range cluster.Brokers {
		if r := b.Repair; r != nil {
			cluster.Brokers[i].Repair = &topology.RepairStatus{MissingRecords: r.MissingRecords, Waits: r.Waits, RateLimit: r.RateLimit, LostOffsets: r.LostOffsets}
		}
		if b.Impaired != nil {
			cluster.Brokers[i].Impaired = &topology.Impairment{Cause: b.Impaired.Cause}
		}
	}
	for _, r := range cluster.Ranges {
		for i := range r.Replicas {
			r.Replicas[i].LastHeard = time.Time{}
		}
	}
	return cluster
}

func (a commands) clusterRingCommand() *cobra.Command {
	var v command.WatchFlags
	c := &cobra.Command{
		Use: "ring", Short: "Show the ring's ranges and their leaders",
		Long: `Show each range in ring order: its tokens, leader and followers, and the version,
age and cause of its current generation (genesis, failover, return, restart,
goodbye, catch-up or new disk).`,
		Example: `  broker cluster ring
  broker cluster ring --watch --json`,
		Args: cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			return a.Show(ctx, v, func() (command.Snapshot, error) {
				cluster, raw, err := client.Cluster(ctx)
				if err != nil {
					return command.Snapshot{}, command.Explain(err, "cluster")
				}
				var whole struct{ Ranges json.RawMessage }
				if err := json.Unmarshal(raw, &whole); err != nil {
					return command.Snapshot{}, err
				}
				return command.Snapshot{JSON: whole.Ranges, State: stableState(cluster).Ranges, Text: a.describeRing(cluster.Ranges)}, nil
			})
		}),
	}
	v.Register(c, time.Second)
	return c
}

func (a commands) clusterGenerationsCommand() *cobra.Command {
	var (
		v          command.WatchFlags
		token, key string
	)
	c := &cobra.Command{
		Use: "generations", Short: "Show the leadership history of a token or key",
		Long: `Show the generations that covered a token, oldest first, with their parents,
leader, followers, time, deciding broker and cause. 'broker topics describe --json'
has the token of each partition. Without --token or --key, show the generations of
the whole ring.`,
		Example: `  broker cluster generations
  broker cluster generations --token -3074457345618258603 --json`,
		Args: cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			return a.Show(ctx, v, func() (command.Snapshot, error) {
				list, raw, err := client.Generations(ctx, token, key)
				if err != nil {
					return command.Snapshot{}, command.Explain(err, "generations")
				}
				return command.Snapshot{JSON: raw, State: list, Text: describeGenerations(list)}, nil
			})
		}),
	}
	c.Flags().StringVar(&token, "token", "", "show only generations that cover this token")
	c.Flags().StringVar(&key, "key", "", "show only generations that cover this key, in topics with the ring partitioner")
	c.MarkFlagsMutuallyExclusive("token", "key")
	v.Register(c, time.Second)
	return c
}

func (a commands) describeRing(ranges []topology.RangeStatus) string {
	t := command.NewTable(">FROM TOKEN", ">TO", ">LEADER", "FOLLOWERS", ">VERSION", "STATE", ">SINCE", "WHY")
	for _, r := range ranges {
		g := r.Generation
		t.Row(command.Decimal(g.Start), command.Decimal(g.End), leaderText(r), ordinals(g.Followers), command.Decimal(g.Version), stateText(r), a.Ago(time.UnixMilli(g.Timestamp)), g.Reason)
	}
	return t.String()
}

func describeGenerations(list []topology.Generation) string {
	t := command.NewTable("DECIDED", ">FROM TOKEN", ">VERSION", ">LEADER", "FOLLOWERS", ">BY", "WHY", "PARENTS", "TX")
	for _, g := range list {
		parents := make([]string, len(g.Parents))
		for i, p := range g.Parents {
			parents[i] = command.Decimal(p.Start) + "@" + command.Decimal(p.Version)
		}
		t.Row(command.FormatTime(time.UnixMilli(g.Timestamp)), command.Decimal(g.Start), command.Decimal(g.Version), command.Decimal(g.Leader), ordinals(g.Followers),
			command.Decimal(g.TxLeader), g.Reason, strings.Join(parents, " "), g.Tx.String())
	}
	return t.String()
}

func ordinals(list []topology.Ordinal) string {
	texts := make([]string, len(list))
	for i, o := range list {
		texts[i] = command.Decimal(o)
	}
	return strings.Join(texts, " ")
}

// leaderText names no leader for a range that waits, whose latest known one may be long gone.
func leaderText(r topology.RangeStatus) string {
	if r.State == topology.RangeWaiting {
		return "-"
	}
	return command.Decimal(r.Generation.Leader)
}

func stateText(r topology.RangeStatus) string {
	if r.Waits == "" {
		return r.State
	}
	return r.State + ": " + r.Waits
}

// replicasText describes the replication state of a range's replicas, leader first.
func replicasText(r topology.RangeStatus) string {
	texts := make([]string, 0, len(r.Replicas))
	for _, p := range r.Replicas {
		text := command.Decimal(p.Ordinal)
		switch {
		case p.Role == "leader":
			text += " leads"
		case !p.Connected:
			text += " disconnected"
		case p.Fault != nil && p.Fault.Lasting:
			text += fmt.Sprintf(" keeps %s (%s behind)", p.Fault.Cause, units.Count(p.LagRecords, "record"))
		case p.InStep:
			text += " in sync"
		default:
			text += fmt.Sprintf(" lags %s, %s", units.Count(p.LagRecords, "record"), command.FormatBytes(p.LagBytes))
		}
		switch {
		case p.Missing > 0:
			text += fmt.Sprintf(" (repairing %d older records)", p.Missing)
		case p.Missing < 0 && p.Connected:
			text += " (older records unknown)"
		}
		texts = append(texts, text)
	}
	return cmp.Or(strings.Join(texts, ", "), "-")
}

func (a commands) describeCluster(cluster core.ClusterInfo, withLegend bool) string {
	out := new(strings.Builder)
	s := cluster.Storage
	disk := fmt.Sprintf("%s free, including %s reserved", command.FormatBytes(s.Free), command.FormatBytes(s.Reserve))
	if s.Full {
		disk += "; FULL: writes are rejected until space is freed"
	}
	about := [][2]string{
		{"Cluster", cluster.ClusterID.String()}, {"Brokers", command.Decimal(cluster.Size)}, {"Epoch", command.Decimal(cluster.Epoch)},
		{"Data", fmt.Sprintf("%s in %s, flush %s", command.FormatBytes(s.Bytes), s.Dir, s.Flush)}, {"Disk", disk},
	}
	if l := cluster.FeatureLevels; l.Active < l.Supported && cluster.Waits == "" {
		about = append(about, [2]string{"Upgrade", fmt.Sprintf(`feature level %d of %d; run "broker cluster upgrade" once all brokers are updated`, l.Active, l.Supported)})
	}
	if cluster.Waits != "" {
		about[0] = [2]string{"Cluster", "not formed yet; waiting for " + cluster.Waits}
	}
	fmt.Fprint(out, command.Fields(about...))
	fmt.Fprintln(out)
	zoned := slices.ContainsFunc(cluster.Brokers, func(b topology.BrokerStatus) bool { return b.Zone != "" })
	columns := func(ordinal, host, zone string, rest ...string) []string {
		if zoned {
			return append([]string{ordinal, host, zone}, rest...)
		}
		return append([]string{ordinal, host}, rest...)
	}
	t := command.NewTable(columns(">ORDINAL", "HOST", "ZONE", "READY", "VERSION", ">UP", "PORTS")...)
	for _, b := range cluster.Brokers {
		ready := "yes"
		switch {
		case b.Leaving:
			ready = strings.Join(b.Reasons, "; ") // "leaving: " and what it waits for
		case b.Impaired != nil && b.Ready:
			ready = "yes, but impaired"
		case b.Impaired != nil:
			ready = "no: impaired"
		case !b.Ready:
			ready = "no: " + strings.Join(b.Reasons, "; ")
		case b.IsFailing():
			ready = "yes, but failing"
		case b.Stalling != nil:
			ready = "yes, but stalling"
		}
		t.Row(columns(command.Decimal(b.Ordinal), b.Host, cmp.Or(b.Zone, "-"), ready, b.Version, a.Ago(b.Started), portsText(b.Ports))...)
	}
	fmt.Fprint(out, t)
	for _, b := range cluster.Brokers {
		if i := b.Impaired; i != nil {
			fmt.Fprintf(out, "\nbroker %d is impaired (%s): %s\n    %s\n", b.Ordinal, i.Cause, i.Detail, i.Advice())
		}
		if s := b.Stalling; s != nil {
			fmt.Fprintf(out, "\nbroker %d is stalling (%s): %s\n    %s\n", b.Ordinal, s.Cause, s.Detail, topology.StallingAdvice)
		}
		for _, t := range b.Troubles {
			fmt.Fprintf(out, "\nbroker %d: %s\n    %s\n", b.Ordinal, t.What, t.Do)
		}
		if r := b.Repair; r != nil && r.LostOffsets > 0 {
			fmt.Fprintf(out, "\nbroker %d lacks %s that no broker has\n    %s\n", b.Ordinal, units.Count(r.LostOffsets, "offset"), topology.LossAdvice)
		}
	}
	if list := copying(cluster.Brokers); len(list) > 0 {
		fmt.Fprint(out, "\nUnder-replicated until these brokers have copied older records:\n", repairTable(list))
	}
	if len(cluster.Ranges) > 0 {
		fmt.Fprintln(out)
		t := command.NewTable(">FROM TOKEN", ">LEADER", ">VERSION", "STATE", ">SINCE", "WHY", "REPLICAS")
		for _, r := range cluster.Ranges {
			g := r.Generation
			t.Row(command.Decimal(g.Start), leaderText(r), command.Decimal(g.Version), stateText(r), a.Ago(time.UnixMilli(g.Timestamp)), g.Reason, replicasText(r))
		}
		fmt.Fprint(out, t)
		describePowerLoss(out, cluster.Ranges)
		if withLegend {
			out.WriteString(rangeLegend)
		}
	}
	return out.String()
}

// rangeLegend follows the ranges of cluster status on a terminal. Scripts get only the table.
const rangeLegend = `
Each row is a range: a share of all topics' partitions, with one leader. A partition
belongs to the range that holds its token, a 64-bit position on the hash ring.
VERSION counts the range's leadership terms; SINCE and WHY describe the latest.
'broker topics describe TOPIC' shows the leader of each partition.
`

// portsText lists ports by number.
func portsText(ports map[string]int) string {
	names := slices.SortedFunc(maps.Keys(ports), func(a, b string) int { return cmp.Or(ports[a]-ports[b], strings.Compare(a, b)) })
	for i, name := range names {
		names[i] = fmt.Sprintf("%s %d", name, ports[name])
	}
	return strings.Join(names, ", ")
}
