package queues

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Measuring a partition reads its index, so the interval is long. It starts short after each change of
// leadership, while ledgers are loading.
const (
	minHeldInterval = 250 * time.Millisecond
	maxHeldInterval = 15 * time.Second
)

// heldMetrics publishes what unfinished jobs keep of the partitions that this broker leads.
type heldMetrics struct {
	leader       *Leader
	bytes, ratio *prometheus.GaugeVec
}

func newHeldMetrics(ld *Leader) heldMetrics {
	with := metric.With(ld.cfg.Registerer)
	return heldMetrics{
		leader: ld,
		bytes: with.GaugeVec("skein_topic_held_bytes",
			"Disk space that queues keep from retention, from the oldest unfinished job on, in the partitions that this broker leads.", "topic"),
		ratio: with.GaugeVec("skein_topic_held_limit_ratio",
			"Largest share of retentionBytes that retainUnsettled keeps in a partition that this broker leads. Above 1, producers are rejected.", "topic"),
	}
}

func (m heldMetrics) run(ctx context.Context) {
	var previous map[string]bool
	intervals := wait.Backoff{Min: minHeldInterval, Max: maxHeldInterval}
	for wait.Sleep(ctx, minHeldInterval) {
		changed := m.leader.cfg.Cluster.Changed()
		current := map[string]bool{}
		for _, t := range m.leader.cfg.Topics.List() {
			mayWait := !t.Config.ExpiresUnsettled() && m.leader.cfg.HasLogs(topology.LedgersTopic(t.ID))
			if mayWait || t.Config.RetainsUnsettled() {
				current[t.Name] = m.measure(ctx, &t)
			}
		}
		for topic := range previous {
			if !current[topic] {
				m.bytes.DeleteLabelValues(topic)
				m.ratio.DeleteLabelValues(topic)
			}
		}
		previous = current

		select {
		case <-changed:
			intervals.Reset()
		case <-time.After(intervals.NextWithin()):
		case <-ctx.Done():
		}
	}
}

// measure publishes nothing unless retention waits for jobs. A ledger outlasts its queues.
func (m heldMetrics) measure(ctx context.Context, t *topology.Topic) (published bool) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	cfg := &m.leader.cfg
	var onDisk, largest int64
	waits := t.Config.RetainsUnsettled()
	for p := range topology.Partition(t.Partitions) {
		held, err := m.leader.partitionRetention(ctx, t, p)
		if err != nil {
			continue // usually, another broker leads it
		}
		onDisk += min(held.Bytes, cfg.Logs.Info(t.Log(p)).Bytes)
		largest = max(largest, held.Bytes)
		waits = waits || held.RetainUnsettled
	}
	if !waits {
		return false
	}
	var ratio float64
	policy, _ := cfg.Topics.Policy(t.ID)
	if policy.RetentionBytes > 0 && t.Config.RetainsUnsettled() {
		ratio = float64(largest) / float64(policy.RetentionBytes)
	}
	m.bytes.WithLabelValues(t.Name).Set(float64(onDisk))
	m.ratio.WithLabelValues(t.Name).Set(ratio)
	return true
}
