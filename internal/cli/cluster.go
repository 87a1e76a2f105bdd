package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/apiclient"
	"github.com/spf13/cobra"
)

// errNotReady makes cluster status fail when a broker does not do its work, for health checks.
var errNotReady = errors.New("not every broker is ready")

func (a *app) clusterCommand() *cobra.Command {
	return Group("cluster", "Inspect and manage the cluster", `Inspect and manage the cluster. State is reported by the contacted broker.`,
		a.clusterStatusCommand(), a.clusterRingCommand(), a.clusterGenerationsCommand(), a.clusterVerifyCommand(), a.clusterPlanCommand(),
		a.clusterRecoverCommand(), a.clusterUpgradeCommand())
}

func (a *app) clusterStatusCommand() *cobra.Command {
	var v view
	c := &cobra.Command{
		Use: "status", Short: "Show brokers, leaders and replica state",
		Long: `Show each broker's readiness, each range's leader and replica lag, and the disk
usage of the contacted broker. The exit code is 1 if that broker is unreachable
or any broker is not ready.`,
		Example: `  broker cluster status
  broker cluster status --watch
  broker cluster status --json | jq .storage.free`,
		Args: cobra.NoArgs,
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			ready := true
			err := a.look(ctx, v, func() (sight, error) {
				cluster, raw, err := client.Cluster(ctx)
				if err != nil {
					return sight{}, explain(err, "cluster")
				}
				ready = !slices.ContainsFunc(cluster.Brokers, func(b topology.BrokerStatus) bool { return !b.Ready && !b.Leaving })
				return sight{answer: raw, state: stableState(cluster), text: func() error { return a.describeCluster(cluster) }}, nil
			})
			if err == nil && !ready && !v.watch {
				return errNotReady
			}
			return err
		}),
	}
	v.flags(c, time.Second)
	return c
}

// stableState clears the fields that change constantly, so that --watch ignores them. It modifies
// the replicas in place.
func stableState(cluster core.ClusterInfo) core.ClusterInfo {
	cluster.Storage.Free, cluster.Storage.Bytes, cluster.Storage.Total = 0, 0, 0
	for _, r := range cluster.Ranges {
		for i := range r.Replicas {
			r.Replicas[i].LastHeard = time.Time{}
		}
	}
	return cluster
}

func (a *app) clusterRingCommand() *cobra.Command {
	var v view
	c := &cobra.Command{
		Use: "ring", Short: "Show the ring's ranges and their leaders",
		Long: `Show each range in ring order: its tokens, leader and followers, and the version,
age and cause of its current generation (genesis, failover, return, restart,
goodbye or new disk).`,
		Example: `  broker cluster ring
  broker cluster ring --watch --json`,
		Args: cobra.NoArgs,
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			return a.look(ctx, v, func() (sight, error) {
				cluster, raw, err := client.Cluster(ctx)
				if err != nil {
					return sight{}, explain(err, "cluster")
				}
				var whole struct {
					Ranges json.RawMessage `json:"ranges"`
				}
				if err := json.Unmarshal(raw, &whole); err != nil {
					return sight{}, err
				}
				return sight{answer: whole.Ranges, state: stableState(cluster).Ranges, text: func() error { return a.describeRing(cluster.Ranges) }}, nil
			})
		}),
	}
	v.flags(c, time.Second)
	return c
}

func (a *app) clusterGenerationsCommand() *cobra.Command {
	var (
		v          view
		token, key string
	)
	c := &cobra.Command{
		Use: "generations", Short: "Show the leadership history of a token or key",
		Long: `Show the generations that covered a token or partition key, oldest first, with
their parents, leader, followers, time, deciding broker and cause. Without --token
or --key, show the generations of the whole ring.`,
		Example: `  broker cluster generations --key customer-17
  broker cluster generations --token -3074457345618258603 --json`,
		Args: cobra.NoArgs,
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			return a.look(ctx, v, func() (sight, error) {
				list, raw, err := client.Generations(ctx, token, key)
				if err != nil {
					return sight{}, explain(err, "generations")
				}
				return sight{answer: raw, state: list, text: func() error { return a.describeGenerations(list) }}, nil
			})
		}),
	}
	c.Flags().StringVar(&token, "token", "", "show only generations that cover this token")
	c.Flags().StringVar(&key, "key", "", "show only generations that cover this partition key")
	c.MarkFlagsMutuallyExclusive("token", "key")
	v.flags(c, time.Second)
	return c
}

func (a *app) describeRing(ranges []topology.RangeStatus) error {
	t := newTable(">FROM TOKEN", ">TO", ">LEADER", "FOLLOWERS", ">VERSION", "STATE", ">SINCE", "WHY")
	for _, r := range ranges {
		g := r.Generation
		t.row(decimal(g.Start), decimal(g.End), decimal(g.Leader), ordinals(g.Followers), decimal(g.Version), stateText(r), a.ago(time.UnixMilli(g.Timestamp)), g.Reason)
	}
	return t.write(a.Out)
}

func (a *app) describeGenerations(list []topology.Generation) error {
	t := newTable("DECIDED", ">FROM TOKEN", ">VERSION", ">LEADER", "FOLLOWERS", ">BY", "WHY", "PARENTS", "TX")
	for _, g := range list {
		parents := make([]string, len(g.Parents))
		for i, p := range g.Parents {
			parents[i] = decimal(p.Start) + "@" + decimal(p.Version)
		}
		t.row(formatTime(time.UnixMilli(g.Timestamp)), decimal(g.Start), decimal(g.Version), decimal(g.Leader), ordinals(g.Followers),
			decimal(g.TxLeader), g.Reason, strings.Join(parents, " "), g.Tx.String())
	}
	return t.write(a.Out)
}

func ordinals(list []topology.Ordinal) string {
	texts := make([]string, len(list))
	for i, o := range list {
		texts[i] = decimal(o)
	}
	return strings.Join(texts, " ")
}

func stateText(r topology.RangeStatus) string {
	if r.Waits == "" {
		return r.State
	}
	return r.State + ": " + r.Waits
}

// replicasText tells how the replicas of a range stand, leader first.
func replicasText(r topology.RangeStatus) string {
	texts := make([]string, 0, len(r.Replicas))
	for _, p := range r.Replicas {
		text := decimal(p.Ordinal)
		switch {
		case p.Role == "leader":
			text += " leads"
		case !p.Connected:
			text += " disconnected"
		case p.InStep:
			text += " in sync"
		default:
			text += fmt.Sprintf(" lags %d records, %s", p.LagRecords, formatBytes(p.LagBytes))
		}
		if p.Missing > 0 {
			text += fmt.Sprintf(" (repairing %d older records)", p.Missing)
		}
		texts = append(texts, text)
	}
	if len(texts) == 0 {
		return "-"
	}
	return strings.Join(texts, ", ")
}

func (a *app) describeCluster(cluster core.ClusterInfo) error {
	out := bufio.NewWriter(a.Out)
	s := cluster.Storage
	disk := fmt.Sprintf("%s free, including %s reserved", formatBytes(s.Free), formatBytes(s.Reserve))
	if s.Full {
		disk += "; FULL: writes are rejected until space is freed"
	}
	about := [][2]string{
		{"Cluster", cluster.ClusterID.String()}, {"Brokers", decimal(cluster.Size)}, {"Epoch", decimal(cluster.Epoch)},
		{"Data", fmt.Sprintf("%s in %s, flush %s", formatBytes(s.Bytes), s.Dir, s.Flush)}, {"Disk", disk},
	}
	if l := cluster.FeatureLevels; l.Active < l.Supported && cluster.Waits == "" {
		about = append(about, [2]string{"Upgrade", fmt.Sprintf(`feature level %d of %d; run "broker cluster upgrade" once all brokers are updated`, l.Active, l.Supported)})
	}
	if cluster.Waits != "" {
		about[0] = [2]string{"Cluster", "not formed yet; waiting for " + cluster.Waits}
	}
	if err := fields(out, about...); err != nil {
		return err
	}
	fmt.Fprintln(out)
	zoned := slices.ContainsFunc(cluster.Brokers, func(b topology.BrokerStatus) bool { return b.Zone != "" })
	columns := func(ordinal, host, zone string, rest ...string) []string {
		if zoned {
			return append([]string{ordinal, host, zone}, rest...)
		}
		return append([]string{ordinal, host}, rest...)
	}
	t := newTable(columns(">ORDINAL", "HOST", "ZONE", "READY", "VERSION", ">UP", "PORTS")...)
	for _, b := range cluster.Brokers {
		ready := "yes"
		switch {
		case b.Leaving:
			ready = strings.Join(b.Reasons, "; ") // "leaving: " and what it waits for
		case !b.Ready:
			ready = "no: " + strings.Join(b.Reasons, "; ")
		}
		t.row(columns(decimal(b.Ordinal), b.Host, cmp.Or(b.Zone, "-"), ready, b.Version, a.ago(b.Started), portsText(b.Ports))...)
	}
	if err := t.write(out); err != nil {
		return err
	}
	for _, b := range cluster.Brokers {
		for _, t := range b.Troubles {
			fmt.Fprintf(out, "\nbroker %d: %s\n    %s\n", b.Ordinal, t.What, t.Do)
		}
	}
	if len(cluster.Ranges) > 0 {
		fmt.Fprintln(out)
		t := newTable(">FROM TOKEN", ">LEADER", ">VERSION", "STATE", ">SINCE", "WHY", "REPLICAS")
		for _, r := range cluster.Ranges {
			g := r.Generation
			t.row(decimal(g.Start), decimal(g.Leader), decimal(g.Version), stateText(r), a.ago(time.UnixMilli(g.Timestamp)), g.Reason, replicasText(r))
		}
		if err := t.write(out); err != nil {
			return err
		}
	}
	if err := out.Flush(); err != nil || len(cluster.Ranges) == 0 || !a.Terminal(a.Out) {
		return err
	}
	_, err := fmt.Fprint(a.Out, rangeLegend)
	return err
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
