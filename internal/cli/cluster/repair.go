package cluster

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
	"github.com/spf13/cobra"
)

// progressLineEvery is the interval between progress lines when standard error is not a terminal.
const progressLineEvery = 10 * time.Second

// A replica is reported as failing for some seconds after it has recovered. "repair --wait" waits up
// to this long for that to end, so that "cluster status" passes right after it.
const recoveryTime = 10 * time.Second

func (a commands) clusterRepairCommand() *cobra.Command {
	var (
		rateText      string
		await, asJSON bool
	)
	c := &cobra.Command{
		Use: "repair", Short: "Watch and pace the copying of records between brokers",
		Long: `Show the bytes that each broker has yet to copy after scaling, a new disk or
downtime, with its speed and the time left. Brokers copy by themselves.
A cluster that has lost records is not fully replicated, but --wait does not wait
for them. Once everything is copied, it gives a failing broker up to 10 seconds
to recover.

--rate replaces repair-rate, and the 1GiB a second of a scale-down. It applies to
every running broker, at once and until that broker restarts. The exit code is 1
if a broker does not confirm it.`,
		Example: `  broker cluster repair
  broker cluster repair --rate 200MiB --wait
  broker cluster repair --rate default`,
		Args: cobra.NoArgs,
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
		if rateText != "" {
			rate, err := parseRate(rateText)
			if err != nil {
				return command.Usagef(c, "invalid --rate %q: %v", rateText, err)
			}
			if err := setRate(ctx, client, rate); err != nil {
				return err
			}
		}
		cluster, err := replicationOverview(ctx, client)
		if err != nil {
			return command.Explain(err, "cluster")
		}
		if await {
			cluster, err = a.awaitReplicated(ctx, client, cluster)
			if err != nil {
				return err
			}
		}
		return a.describeRepair(cluster, asJSON)
	})
	c.Flags().StringVar(&rateText, "rate", "", `bytes per second that each broker may copy, "unlimited", or "default" for its settings`)
	c.Flags().BoolVar(&await, "wait", false, "show progress until the cluster is fully replicated")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

var bitRate = regexp.MustCompile(`[KMGT]i?b(/s|ps|it)`)

// parseRate returns 0 for "default". It rejects the number 0, which could mean paused or unlimited.
func parseRate(text string) (int64, error) {
	text = strings.Join(strings.Fields(text), " ")
	if bitRate.MatchString(text) {
		return 0, errors.New("looks like a bit rate; give bytes, as in 25MB/s")
	}
	text = strings.ToLower(text)
	switch {
	case text == "default":
		return 0, nil
	case units.IsUnlimited(text):
		return topology.MaxRepairRate, nil
	}
	text = strings.TrimSuffix(text, "/sec")
	rate, err := units.ParseSize(strings.TrimSuffix(text, "/s"))
	if err != nil || rate < topology.MinRepairRate || rate > topology.MaxRepairRate {
		return 0, errors.New(`must be a size from 1KiB to 1TiB, "unlimited" or "default"`)
	}
	return rate, nil
}

func setRate(ctx context.Context, client *apiclient.Client, rate int64) error {
	change, err := client.SetRepairRate(ctx, rate)
	if err != nil {
		return command.Explain(err, "cluster")
	}
	if len(change.Unconfirmed) > 0 {
		return fmt.Errorf("the rate is set, except on brokers that are unreachable: %s", ordinals(change.Unconfirmed))
	}
	return nil
}

// replicationOverview returns the state of the cluster. Just after scaling, a cluster still looks fully
// replicated for its old size, so that result is confirmed against the source of the broker list.
func replicationOverview(ctx context.Context, client *apiclient.Client) (topology.Overview, error) {
	cluster, err := client.Overview(ctx)
	if err != nil || upkeep.Unrepaired(cluster) != "" {
		return cluster, err
	}
	return client.CheckedOverview(ctx)
}

// awaitReplicated shows progress until the cluster is fully replicated, and returns its final state.
// It outlasts restarts of the contacted broker.
func (a commands) awaitReplicated(ctx context.Context, client *apiclient.Client, cluster topology.Overview) (topology.Overview, error) {
	defer a.Status("")
	var printed, firstReplicated time.Time
	var err error
	for {
		var line string
		switch {
		case err != nil:
			line = "retrying: " + command.FirstLine(err)
		case upkeep.Unrepaired(cluster) != "":
			line = progressText(cluster)
		default:
			if firstReplicated.IsZero() {
				firstReplicated = time.Now()
			}
			recovering := slices.ContainsFunc(cluster.Brokers, failsToStore)
			if !recovering || time.Since(firstReplicated) >= recoveryTime {
				return cluster, nil
			}
			line = "all records are copied; waiting for a failing broker to recover"
		}
		if a.Terminal(a.Err) {
			a.Status(line)
		} else if time.Since(printed) >= progressLineEvery {
			printed = time.Now()
			a.Notef("%s", line)
		}
		if !wait.Sleep(ctx, time.Second) {
			return cluster, errors.New("interrupted before the cluster was fully replicated; the copy continues")
		}
		cluster, err = replicationOverview(ctx, client)
	}
}

func failsToStore(b topology.BrokerStatus) bool {
	_, unwritable := b.Failure(topology.WorkWrites)
	_, behind := b.Failure(topology.WorkReplication)
	return unwritable || behind
}

// progressText sums up the brokers that are copying. The slowest determines the time left.
func progressText(cluster topology.Overview) string {
	var copied, missing, speed, seconds int64
	timeKnown := true
	for _, b := range copying(upkeep.Backlogs(cluster)) {
		r := b.Repair
		switch {
		case r.Waits != "":
			return fmt.Sprintf("broker %d waits for %s", b.Ordinal, r.Waits)
		case r.MissingBytes < 0:
			return fmt.Sprintf("broker %d has %s left", b.Ordinal, command.Count(r.MissingRecords, "record"))
		}
		copied += r.CopiedBytes
		missing += r.MissingBytes
		speed += r.BytesPerSecond
		seconds = max(seconds, r.SecondsLeft)
		timeKnown = timeKnown && r.SecondsLeft >= 0
	}
	if missing == 0 {
		return upkeep.Unreplicated(cluster)
	}
	text := fmt.Sprintf("%s %s left", progressBar(copied, copied+missing), command.FormatBytes(missing))
	if timeKnown {
		text += fmt.Sprintf(", about %s at %s/s", secondsText(seconds), command.FormatBytes(speed))
	}
	return text
}

func progressBar(done, total int64) string {
	const width = 20
	percent := int(100 * done / max(total, 1))
	return fmt.Sprintf("[%-*s] %2d%%", width, strings.Repeat("#", width*percent/100), percent)
}

func secondsText(seconds int64) string {
	const year = 365 * 24 * 60 * 60
	switch {
	case seconds < 0:
		return "unknown"
	case seconds > year:
		return "a year or more"
	}
	return command.FormatDuration(time.Duration(seconds) * time.Second)
}

// copying returns the brokers that report missing records.
func copying(brokers []topology.BrokerStatus) (list []topology.BrokerStatus) {
	for _, b := range brokers {
		if b.Repair != nil && b.Repair.MissingRecords > 0 {
			list = append(list, b)
		}
	}
	return list
}

func (a commands) describeRepair(cluster topology.Overview, asJSON bool) error {
	type broker struct {
		Ordinal topology.Ordinal `json:"ordinal"`
		*topology.RepairStatus
	}
	var result struct {
		Replicated bool     `json:"fullyReplicated"`
		Reason     string   `json:"reason,omitempty"`
		Brokers    []broker `json:"brokers"`
	}
	result.Reason = upkeep.Unreplicated(cluster)
	result.Replicated = result.Reason == ""
	brokers := upkeep.Backlogs(cluster)
	for _, b := range brokers {
		result.Brokers = append(result.Brokers, broker{b.Ordinal, b.Repair})
	}
	summary := "The cluster is fully replicated.\n"
	if !result.Replicated {
		summary = "The cluster is not fully replicated: " + result.Reason + ".\n"
	}
	return a.PrintResult(asJSON, result, repairTable(brokers)+"\n"+summary)
}

func repairTable(brokers []topology.BrokerStatus) string {
	t := command.NewTable(">BROKER", ">COPIED", ">TO COPY", ">SPEED", "RATE LIMIT", "TIME LEFT")
	for _, b := range brokers {
		ordinal := command.Decimal(b.Ordinal)
		r := b.Repair
		if r == nil {
			t.Row(ordinal, "-", "unknown", "-", "-", "-")
			continue
		}
		limit := command.FormatBytes(r.RateLimit) + "/s"
		if r.RateLimit == topology.MaxRepairRate {
			limit = "unlimited"
		}
		if r.Overridden {
			limit += " until restart"
		}
		if r.MissingRecords == 0 {
			missing := "0 B"
			if r.Incomplete {
				missing = "unknown"
			}
			t.Row(ordinal, "-", missing, "-", limit, "-")
			continue
		}
		missing := command.FormatBytes(r.MissingBytes)
		if r.MissingBytes < 0 {
			missing = command.Count(r.MissingRecords, "record")
		}
		left := secondsText(r.SecondsLeft)
		if r.Waits != "" {
			left = "waits for " + r.Waits
		}
		t.Row(ordinal, command.FormatBytes(r.CopiedBytes), missing, command.FormatBytes(r.BytesPerSecond)+"/s", limit, left)
	}
	return t.String()
}
