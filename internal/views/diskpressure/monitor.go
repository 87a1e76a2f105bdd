package diskpressure

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/queues"
)

const (
	interval  = time.Second
	reportTTL = 3 * interval

	// A disk with less than this available is judged more often, so that a burst cannot fill it unseen.
	leisurelyBytes = 4 << 30
	minInterval    = 100 * time.Millisecond
)

// Topics is the topic catalog.
type Topics interface {
	ByID(id uuid.UUID) (topology.Topic, bool)
	Policy(id uuid.UUID) (data.Policy, bool)
}

// Ring knows the replicas of the ranges.
type Ring interface {
	Route(token.Token) (ownership.Route, bool)
	Routes() []ownership.Route
}

// Config holds the dependencies of a Monitor.
type Config struct {
	Self   topology.Ordinal
	Disk   *data.Store
	Topics Topics
	Calls  *call.Set
	Live   func() []topology.Ordinal // the other brokers that respond
	Ring   Ring
}

// Monitor applies the policy to this broker's disk and to the ranges that it leads. It is safe for
// concurrent use, and only Run waits for a disk or a peer.
type Monitor struct {
	cfg      Config
	reporter *reporter
	overdue  atomic.Pointer[[]queues.Overdue] // of the partitions that this broker leads
	verdict  atomic.Pointer[verdict]
	wake     chan struct{} // a peer's report has changed

	mu      sync.Mutex
	filling map[topology.Ordinal]time.Time // when each peer last said so
	reports map[topology.Ordinal]received  // including this broker's own, for its overdue records
}

type received struct {
	report
	at time.Time
}

// verdict is the result of one judgment. It is immutable.
type verdict struct {
	disk    disk
	topics  []footprint // on this disk, largest first; nil unless it is strained
	overdue []overdue   // on this disk

	reports    map[topology.Ordinal]report // of all brokers, including this one
	objectedTo map[uuid.UUID]bool          // by any of them
}

// New returns a Monitor, which rejects nothing until Run is running.
func New(cfg Config) *Monitor {
	m := &Monitor{
		cfg:     cfg,
		wake:    make(chan struct{}, 1),
		filling: map[topology.Ordinal]time.Time{},
		reports: map[topology.Ordinal]received{},
	}
	m.overdue.Store(new([]queues.Overdue))
	m.verdict.Store(new(verdict))
	m.reporter = newReporter(m)
	return m
}

// Run judges the disk and reports to the other brokers until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	var reporting sync.WaitGroup
	defer reporting.Wait()
	reporting.Go(func() { m.reporter.run(ctx) }) // a slow peer must not delay a judgment
	for ctx.Err() == nil {
		previous := m.verdict.Load()
		v := m.judge()
		m.verdict.Store(v)
		if !v.reports[m.cfg.Self].judgesAlike(previous.reports[m.cfg.Self]) {
			wait.Signal(m.reporter.wake)
		}
		share := min(1, float64(v.disk.available)/leisurelyBytes)
		pause(ctx, m.wake, max(minInterval, time.Duration(share*float64(interval))))
	}
	return nil
}

func pause(ctx context.Context, wake <-chan struct{}, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-wake:
	case <-time.After(d):
	}
}

func (m *Monitor) measureDisk() disk {
	usage := m.cfg.Disk.LastDiskUsage()
	d := disk{total: usage.Total, stored: m.cfg.Disk.Bytes(), isFull: usage.Full}
	if !usage.Full {
		d.available = max(0, usage.Free-usage.Kept)
	}
	return d
}

func (m *Monitor) judge() *verdict {
	v := &verdict{disk: m.measureDisk(), reports: m.recentReports(), objectedTo: map[uuid.UUID]bool{}}
	var allOverdue int64
	for _, r := range v.reports {
		for _, o := range r.Overdue {
			v.overdue = append(v.overdue, o)
			allOverdue += o.Bytes
		}
	}
	own := report{Strained: v.disk.isFull || v.disk.isShort() || v.disk.isOverrun(allOverdue)}
	if own.Strained {
		v.topics = m.footprints(v.overdue)
		if m.isNeeded(v.reports) {
			own.Objections = objections(v.disk, v.topics)
		}
	}
	v.reports[m.cfg.Self] = own

	for _, r := range v.reports {
		for topic := range r.Objections {
			v.objectedTo[topic] = true
		}
	}
	return v
}

func (m *Monitor) isNeeded(reports map[topology.Ordinal]report) bool {
	healthy := slices.DeleteFunc(m.cfg.Live(), func(broker topology.Ordinal) bool { return reports[broker].Strained })
	var ranges [][]topology.Ordinal
	for _, route := range m.cfg.Ring.Routes() {
		ranges = append(ranges, route.Generation.Ordinals())
	}
	return isNeeded(m.cfg.Self, ranges, healthy)
}

func (m *Monitor) recentReports() map[topology.Ordinal]report {
	m.mu.Lock()
	defer m.mu.Unlock()
	recent := map[topology.Ordinal]report{}
	for broker, r := range m.reports {
		if time.Since(r.at) < reportTTL {
			recent[broker] = r.report
		}
	}
	return recent
}

// footprints returns the users' topics on this disk, largest first.
func (m *Monitor) footprints(kept []overdue) (topics []footprint) {
	overdueBytes := map[uuid.UUID]int64{}
	for _, o := range kept {
		overdueBytes[o.Topic] += o.Bytes
	}
	for id, size := range m.cfg.Disk.TopicSizes() {
		if _, ok := m.userTopic(id); ok && size.Stored > 0 {
			// A replica that lags has less than its leader has measured.
			topics = append(topics, footprint{topic: id, bytes: size.Stored, overdue: min(size.Stored, overdueBytes[id])})
		}
	}
	slices.SortFunc(topics, func(a, b footprint) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), slices.Compare(a.topic[:], b.topic[:]))
	})
	return topics
}

// userTopic returns false for internal logs, whose writes no objection may stop.
func (m *Monitor) userTopic(id uuid.UUID) (topology.Topic, bool) {
	t, ok := m.cfg.Topics.ByID(id)
	return t, ok && t.ID == id && !topology.IsInternalTopic(t.Name)
}

// SetOverdue replaces the expired records that jobs keep in the partitions that this broker leads.
func (m *Monitor) SetOverdue(list []queues.Overdue) { m.overdue.Store(&list) }

// IsFilling reports whether any replica of a range is close to being short of space.
func (m *Monitor) IsFilling(start token.Token) bool {
	if m.measureDisk().isFilling() {
		return true
	}
	route, _ := m.cfg.Ring.Route(start)
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(route.Generation.Replicas, func(r topology.Replica) bool {
		return time.Since(m.filling[r.Ordinal]) < reportTTL
	})
}

// CheckSpace returns an error that matches topology.ErrDiskFull if a log that this broker leads takes
// no records from producers and no dead letters. It is cheap enough for every batch. The error names no
// queue and no other topic, because the producer may have no right to see them.
func (m *Monitor) CheckSpace(log topology.LogID) error {
	v := m.verdict.Load()
	if !v.objectedTo[log.Topic] {
		return nil
	}
	t, _ := m.cfg.Topics.ByID(log.Topic)
	const advice = "'broker cluster status' names the cause and the cure"
	switch why := m.rejectionAt(v, &t, log.Partition); {
	case why == causeJobs:
		return fmt.Errorf("%s/%d: %w", t.Name, log.Partition, topology.ErrBacklogFull)
	case why != "":
		return fmt.Errorf("%s/%d: %w for the topics that take the most space; %s", t.Name, log.Partition, topology.ErrDiskFull, advice)
	}
	return nil
}

// IsStopped reports whether objections stop the writes to a partition.
func (m *Monitor) IsStopped(t *topology.Topic, p topology.Partition) bool {
	return m.rejectionAt(m.verdict.Load(), t, p) != ""
}

// rejectionAt returns the objection of any replica of a partition, or "".
func (m *Monitor) rejectionAt(v *verdict, t *topology.Topic, p topology.Partition) cause {
	if !v.objectedTo[t.ID] || int(p) >= t.Partitions {
		return ""
	}
	route, _ := m.cfg.Ring.Route(t.PartitionToken(p))
	for _, replica := range route.Generation.Replicas {
		if why := v.reports[replica.Ordinal].Objections[t.ID]; why != "" {
			return why
		}
	}
	return ""
}
