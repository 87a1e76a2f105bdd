package diskpressure

import (
	"context"
	"maps"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues"
)

// report is what one broker tells another about space. It is valid for reportTTL. Healthy brokers
// without overdue records send none.
type report struct {
	Strained   bool                `json:"strained,omitempty"`
	Objections map[uuid.UUID]cause `json:"objections,omitempty"`
	// Overdue covers the partitions that the sender leads and the receiver stores.
	Overdue []overdue `json:"overdue,omitempty"`
}

// judgesAlike reports whether two reports say the same about their sender's disk.
func (r report) judgesAlike(other report) bool {
	return r.Strained == other.Strained && maps.Equal(r.Objections, other.Objections)
}

// overdue is the size of the expired records that a queue keeps in a topic.
type overdue struct {
	Topic uuid.UUID `json:"topic"`
	Queue string    `json:"queue,omitempty"` // empty if retainUnsettled keeps them for a future queue
	Bytes int64     `json:"bytes"`
}

// reporter exchanges reports with the other brokers.
type reporter struct {
	monitor     *Monitor
	fillingCall call.Call[call.None, call.None]
	reportCall  call.Call[report, call.None]
	wake        chan struct{} // this broker's report has changed

	// Only run uses these. They are from its last round.
	sizes       map[queues.Overdue]measurement
	wasStrained bool
}

// measurement is the size of a log's overdue records. It is reused for a while, because it reads the log.
type measurement struct {
	bytes int64
	at    time.Time
}

func newReporter(m *Monitor) *reporter {
	r := &reporter{monitor: m, wake: make(chan struct{}, 1)}
	r.fillingCall = call.NewFrom(m.cfg.Calls, "archive/pressure", m.handleFilling)
	r.reportCall = call.NewFrom(m.cfg.Calls, "disk/report", m.handleReport)
	return r
}

func (m *Monitor) handleFilling(_ context.Context, from topology.Ordinal, none call.None) (call.None, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.filling[from] = time.Now()
	return none, nil
}

func (m *Monitor) handleReport(_ context.Context, from topology.Ordinal, r report) (call.None, error) {
	m.receive(from, r)
	return call.None{}, nil
}

func (m *Monitor) receive(from topology.Ordinal, r report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	previous := m.reports[from]
	m.reports[from] = received{r, time.Now()}
	hasLapsed := time.Since(previous.at) >= reportTTL
	if hasLapsed || !r.judgesAlike(previous.report) {
		wait.Signal(m.wake)
	}
}

func (r *reporter) run(ctx context.Context) {
	for ctx.Err() == nil {
		r.send(ctx)
		pause(ctx, r.wake, interval)
	}
}

// send ignores errors, because the next round repeats a lost report.
func (r *reporter) send(ctx context.Context) {
	self := r.monitor.cfg.Self
	v := r.monitor.verdict.Load()
	overdueAt := r.measureOverdue(v.disk.negligibleBytes())
	r.monitor.receive(self, report{Overdue: overdueAt[self]})
	own := v.reports[self]
	concernsAll := own.Strained || r.wasStrained // the end of a strain need not wait for reportTTL
	r.wasStrained = own.Strained
	if !concernsAll && len(overdueAt) == 0 && !v.disk.isFilling() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, interval)
	defer cancel()
	call.Each(r.monitor.cfg.Live(), func(broker topology.Ordinal) (none call.None, _ error) {
		if concernsAll || len(overdueAt[broker]) > 0 {
			_, _ = r.reportCall.At(ctx, broker, report{Strained: own.Strained, Objections: own.Objections, Overdue: overdueAt[broker]})
		}
		if v.disk.isFilling() {
			_, _ = r.fillingCall.At(ctx, broker, none)
		}
		return none, nil
	})
}

// measureOverdue returns what jobs keep of the partitions that this broker leads, by replica. It omits
// negligible amounts, so that a queue with a few distant jobs causes no reports.
func (r *reporter) measureOverdue(negligibleBytes int64) map[topology.Ordinal][]overdue {
	type share struct {
		replica topology.Ordinal
		topic   uuid.UUID
		queue   string
	}
	shares := map[share]int64{}
	sizes := map[queues.Overdue]measurement{}
	for _, o := range *r.monitor.overdue.Load() {
		size := r.sizes[o]
		if time.Since(size.at) >= data.RetainInterval {
			size = measurement{r.expiredBytes(o, negligibleBytes), time.Now()}
		}
		sizes[o] = size
		route, _ := r.monitor.cfg.Ring.Route(o.Token)
		for _, replica := range route.Generation.Replicas {
			shares[share{replica.Ordinal, o.Log.Topic, o.Queue}] += size.bytes
		}
	}
	r.sizes = sizes

	byReplica := map[topology.Ordinal][]overdue{}
	for s, bytes := range shares {
		if bytes > negligibleBytes {
			byReplica[s.replica] = append(byReplica[s.replica], overdue{Topic: s.topic, Queue: s.queue, Bytes: bytes})
		}
	}
	return byReplica
}

// expiredBytes returns 0 if the log is tiny or unreadable. It still counts in full once the disk is short.
func (r *reporter) expiredBytes(o queues.Overdue, negligibleBytes int64) int64 {
	store := r.monitor.cfg.Disk
	info := store.Info(o.Log)
	isTiny := info.Bytes < negligibleBytes/16 // a topic has many logs
	if isTiny {
		return 0
	}
	policy, _ := r.monitor.cfg.Topics.Policy(o.Log.Topic)
	expiry, err := store.Expiry(data.ExpiryQuery{
		Log: o.Log, Part: topology.OffsetSpan{From: o.From, To: info.HighWatermark}, RetentionMS: policy.RetentionAge.Milliseconds(),
	})
	if err != nil || expiry.Start <= o.From {
		return 0
	}
	bytes, _ := store.SizeOf(o.Log, data.OffsetRange{From: o.From, To: expiry.Start})
	return bytes
}
