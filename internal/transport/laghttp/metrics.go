package laghttp

import (
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/lag"
)

// Collector makes all series from one look at each cluster, when it is scraped.
type Collector struct {
	OmitPartitions bool // leaves out the series with a topic and partition
	// MaxIdlePartitions bounds the partitions of idle groups that have series of their own; 0 is no bound.
	MaxIdlePartitions int

	watched []Watched
}

// Watched is a cluster as metrics show it. *lag.State is one.
type Watched interface {
	Cluster() string
	All() []lag.GroupStatus
	Topics() []string
	TopicEnds(topic string) ([]int64, bool)
	Report() lag.Report
}

// NewCollector makes a Collector of clusters.
func NewCollector(watched ...Watched) Collector { return Collector{watched: watched} }

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	groupLabels     = []string{"cluster", "consumer_group"}
	partitionLabels = []string{"cluster", "consumer_group", "topic", "partition"}
	ourGroup        = []string{"cluster", "group"}
	ourPartition    = []string{"cluster", "group", "topic", "partition"}

	burrowLag       = desc("burrow_kafka_consumer_lag_total", "Total lag of a consumer group, in records.", groupLabels...)
	burrowStatus    = desc("burrow_kafka_consumer_status", "Status of a group: 1 OK, 2 WARN, 3 ERR.", groupLabels...)
	burrowPartition = desc("burrow_kafka_consumer_partition_lag", "Lag of a consumer group on a partition, in records.", partitionLabels...)
	burrowOffset    = desc("burrow_kafka_consumer_current_offset", "Latest committed offset, reported once the window is full.", partitionLabels...)
	burrowVerdict   = desc("burrow_kafka_topic_partition_status",
		"Status of a partition, once its window is full: 1 OK, 2 WARN, 4 STOP, 5 STALL, 6 REWIND.", partitionLabels...)
	burrowEnd = desc("burrow_kafka_topic_partition_offset", "Log end offset of a partition.", "cluster", "topic", "partition")

	groupRecords = desc("skein_lag_records", "Total lag of a consumer group, in records.", ourGroup...)
	groupBytes   = desc("skein_lag_bytes", "Total lag of a consumer group in stored bytes, where known.", ourGroup...)
	groupSeconds = desc("skein_lag_seconds", "Age of a group's oldest unconsumed record; 0 without lag.", ourGroup...)
	groupVerdict = desc("skein_lag_status", "Status of a group: 1 OK, 2 WARN, 3 ERR.", ourGroup...)
	groupUnknown = desc("skein_lag_unknown", "1 while the lag of a group is unknown, and its totals and status are absent. Otherwise absent.", ourGroup...)
	retries      = desc("skein_lag_retries", "Failed records of a native group or a queue that will be retried. Those of a group are not part of its lag. Absent without any.", ourGroup...)
	deadLetters  = desc("skein_lag_recent_dead_letters", "Dead letters of a native group since its partitions last changed leader, or of a queue since it was created. Absent without any.", ourGroup...)
	desired      = desc("skein_lag_desired_consumers", "Consumers needed to match the produce rate at the current rate per consumer; 0 if unknown.", ourGroup...)
	retention    = desc("skein_lag_retention_ratio",
		"Unconsumed fraction of a partition's retained offsets; near 1, retention may delete unread records.", ourPartition...)
	lost = desc("skein_lag_lost_records", "Records that were deleted before a group read them.", ourPartition...)

	groupRetention = desc("skein_lag_group_retention_used_ratio",
		"Share of its topic's retention, by age or size, that a consumer group's oldest unread record has used. Absent while it is 0.", ourGroup...)
	groupLoss = desc("skein_lag_group_last_loss_timestamp_seconds",
		"Unix time at which retention last deleted records that a consumer group had not committed. Absent an hour later.", ourGroup...)

	queueLeased    = desc("skein_lag_leased_records", "Records of a work queue that workers hold. They are part of its backlog, skein_lag_records.", ourGroup...)
	queueDelayed   = desc("skein_lag_delayed_records", "Records of a work queue that wait for their delay or a retry. They are not part of its backlog.", ourGroup...)
	queueRunnable  = desc("skein_lag_runnable_records", "Records of a work queue that workers could hold now, including the leased ones.", ourGroup...)
	queueRetention = desc("skein_lag_retention_used_ratio", "Share of its topic's retention that a work queue's oldest unsettled record has used. A limit that waits for the queue does not count.", ourGroup...)
	queueLoss      = desc("skein_lag_last_loss_timestamp_seconds", "Unix time at which a work queue last lost a job; 0 if it has lost none.", ourGroup...)

	sourceUp = desc("skein_lag_source_up", "Whether the monitor can reach the cluster.", "cluster")
	partial  = desc("skein_lag_source_partial", "1 while the monitor can read only a part of a Skein cluster, so groups may be missing. Otherwise absent.", "cluster")
	age      = desc("skein_lag_ends_timestamp_seconds", "Unix time of the last refresh of log end offsets.", "cluster")
	windows  = desc("skein_lag_windows", "Number of monitored group-partition pairs.", "cluster")
	evicted  = desc("skein_lag_evicted_groups_total", "Groups evicted because the limit on monitored partitions was reached.", "cluster")
	behind   = desc("skein_lag_reader_behind_records",
		"The monitor's own lag on a partition of the offsets topic.", "cluster", "partition")
	skipped = desc("skein_lag_skipped_total", "Records and responses that the monitor skipped, by reason.", "cluster", "reason")
)

// Describe implements prometheus.Collector. It names none: what there is changes with the groups.
func (c Collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c Collector) Collect(out chan<- prometheus.Metric) {
	for _, s := range c.watched {
		c.collect(s, out)
	}
}

func (c Collector) collect(s Watched, out chan<- prometheus.Metric) {
	cluster := s.Cluster()
	emit := func(d *prometheus.Desc, v float64, labels ...string) {
		m, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, v, append([]string{cluster}, labels...)...)
		if err != nil {
			m = prometheus.NewInvalidMetric(d, err)
		}
		out <- m
	}
	count := func(d *prometheus.Desc, v int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), append([]string{cluster}, labels...)...)
	}
	r := s.Report()
	if r.Health.Ready { // until then old commits would be held against the ends of today
		groups := s.All()
		for i := range groups {
			if !r.Strict {
				groups[i] = groups[i].WithUnknownLag()
			}
			collectGroup(&groups[i], emit)
		}
		if c.MaxIdlePartitions > 0 {
			limitIdlePartitions(groups, c.MaxIdlePartitions)
		}
		if !c.OmitPartitions {
			for i := range groups {
				collectPartitions(&groups[i], emit)
			}
		}
	}
	for _, topic := range s.Topics() {
		ends, _ := s.TopicEnds(topic)
		for p, end := range ends {
			if end != lag.Unknown && !c.OmitPartitions {
				emit(burrowEnd, float64(end), topic, strconv.Itoa(p))
			}
		}
	}
	emit(sourceUp, metric.Of(r.Health.Up))
	if r.Partial {
		emit(partial, 1)
	}
	if !r.Ends.IsZero() {
		emit(age, float64(r.Ends.UnixMilli())/1000)
	}
	emit(windows, float64(r.Windows))
	count(evicted, r.Evicted)
	for _, reading := range r.Readings {
		emit(behind, float64(max(0, reading.End-reading.Next)), strconv.Itoa(int(reading.Partition)))
	}
	for reason, n := range r.Skipped {
		count(skipped, n, reason)
	}
}

// idleAfter is how long a group is without members and commits before it counts as idle.
const idleAfter = 10 * time.Minute

// limitIdlePartitions keeps the partitions of the idle groups that committed last, up to limit.
// Abandoned groups would otherwise add several series for every partition that they once read.
func limitIdlePartitions(groups []lag.GroupStatus, limit int) {
	type idleGroup struct {
		*lag.GroupStatus
		committed time.Time
	}
	var idle []idleGroup
	for i := range groups {
		g := &groups[i]
		committed := lastCommit(g)
		if g.Members == 0 && time.Since(committed) >= idleAfter {
			idle = append(idle, idleGroup{g, committed})
		}
	}
	slices.SortStableFunc(idle, func(a, b idleGroup) int { return b.committed.Compare(a.committed) })
	for _, g := range idle {
		if len(g.Partitions) > limit {
			g.Partitions = nil
		}
		limit -= len(g.Partitions)
	}
}

func lastCommit(g *lag.GroupStatus) time.Time {
	var last int64
	for i := range g.Partitions {
		newest, _ := g.Partitions[i].Committed()
		last = max(last, newest.Time)
	}
	return time.UnixMilli(last)
}

// emitFunc adds a gauge of a cluster.
type emitFunc func(d *prometheus.Desc, v float64, labels ...string)

// collectGroup omits the totals whose values are unknown.
func collectGroup(g *lag.GroupStatus, emit emitFunc) {
	if g.Incomplete {
		emit(groupUnknown, 1, g.Group)
		return
	}
	if g.Lag > 0 || !g.HasUnknownLag() { // a lower bound still serves alerts and autoscalers
		emit(burrowLag, float64(g.Lag), g.Group)
		emit(groupRecords, float64(g.Lag), g.Group)
		emit(groupBytes, float64(g.Bytes), g.Group)
		emit(groupSeconds, g.Seconds, g.Group)
	}
	if g.Status != lag.Unknown {
		emit(burrowStatus, float64(g.Status), g.Group)
		emit(groupVerdict, float64(g.Status), g.Group)
	}
	if g.Retries > 0 { // 0 may mean that the source does not know
		emit(retries, float64(g.Retries), g.Group)
	}
	if g.DeadLetters > 0 {
		emit(deadLetters, float64(g.DeadLetters), g.Group)
	}
	emit(desired, float64(g.Desired), g.Group)
	if g.RetentionUsed > 0 {
		emit(groupRetention, g.RetentionUsed, g.Group)
	}
	if !g.LostAt.IsZero() {
		emit(groupLoss, float64(g.LostAt.Unix()), g.Group)
	}
	if q := g.Queue; q != nil {
		emit(queueLeased, float64(q.Leased), g.Group)
		emit(queueDelayed, float64(q.Delayed), g.Group)
		emit(queueRunnable, float64(q.Runnable), g.Group)
		emit(queueRetention, q.RetentionUsed, g.Group)
		emit(queueLoss, float64(max(0, q.LostAt.Unix())), g.Group)
	}
}

func collectPartitions(g *lag.GroupStatus, emit emitFunc) {
	for i := range g.Partitions {
		p := &g.Partitions[i]
		if p.Unknown || p.Status == lag.Unknown {
			continue
		}
		labels := []string{g.Group, p.Topic, strconv.Itoa(int(p.Partition))}
		emit(burrowPartition, float64(p.Lag), labels...)
		newest, ok := p.Committed()
		if !ok {
			continue
		}
		emit(retention, p.Retention, labels...)
		emit(lost, float64(p.Lost), labels...)
		if p.Complete >= 1 {
			emit(burrowOffset, float64(newest.Offset), labels...)
			emit(burrowVerdict, float64(p.Status), labels...)
		}
	}
}
