package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestQ12CanceledJobKeepsItsKeyUntilItStops(t *testing.T) {
	ends := map[string]func(*world, delivery){
		"ack":    func(w *world, d delivery) { w.check(!w.settle(d, core.VerdictAck), "the ack was accepted") },
		"nack":   func(w *world, d delivery) { w.check(!w.settle(d, core.VerdictNack), "the nack was accepted") },
		"expiry": func(w *world, _ delivery) { w.advance(time.Millisecond) },
	}
	for _, settings := range []string{`{"ordering":"key"}`, latestOnly, `{"maxPerKey":1}`} {
		for name, end := range ends {
			for _, failsOver := range []bool{false, true} {
				t.Run(fmt.Sprint(settings, name, failsOver), func(t *testing.T) {
					w := newWorld(t, settings)
					enqueue := func() {
						if w.q().MaxPerKey > 0 {
							w.produceFor("tenant", 1, 0)
						} else {
							w.produce(1, 0)
						}
					}
					enqueue()
					d := w.receive(0)[0]
					w.must(w.q().Cancel(w.records[0], true))
					enqueue()
					if failsOver {
						w.failover()
						w.q().writeState()
						w.failover()
					}
					w.check(!w.settle(d, core.VerdictExtend), "the lease was extended")
					w.advance(30 * time.Second)
					w.receive()
					s := w.status()
					w.check(s.Canceled == 1 && s.Leased == 0 && s.Backlog == 1, fmt.Sprintf("the counts are %+v", s.QueueCounts))

					w.woken = false
					end(w, d)
					w.check(w.woken, "no receiver was woken")
					if failsOver {
						w.failover()
					}
					w.receive(1)
				})
			}
		}
	}
}

func TestQ12StopsAreBounded(t *testing.T) {
	w := newWorld(t, `{"ordering":"key"}`)
	for key := range uint64(maxStops + 1) {
		w.produce(1+key, 0)
		d := w.lease(w.prepare(1, MaxPage), false)[0]
		w.must(w.q().Cancel(w.records[d.Offset], true))
	}
	w.check(len(w.q().entries.stops.byLease) == maxStops, "the stops exceed their limit")
	w.advance(time.Minute)
	w.check(w.m.Bytes() == 0 && len(w.q().entries.stops.byKey) == 0, "memory was not released")
}

// The rest adds the handlers of canceled jobs to the reference model.

func (m *reference) cancelRunning() {
	if len(m.open) > 0 {
		m.cancelJob(m.records[m.open[m.r.IntN(len(m.open))].Offset])
	}
}

// awaitHandler keeps the lease of a job that is being canceled, if it has one that takes a key or a place.
func (m *reference) awaitHandler(offset topology.Offset) {
	i := slices.IndexFunc(m.open, func(d delivery) bool { return d.Offset == offset })
	if i < 0 || m.rows[offset].isSQS {
		return
	}
	e := m.q().entries.stops.byLease[m.open[i].Ref]
	r := m.records[offset]
	mayLackKey := r.Key == 0 || m.rows[offset].unordered && r.Tenant == 0 // a revived job may have left key order
	m.check(e != nil || mayLackKey, "a canceled job has freed its key")
	if e != nil {
		m.stopping[m.open[i]] = m.rows[offset].due
	}
}

func (m *reference) reportCanceled() {
	if len(m.stopping) == 0 {
		return
	}
	d := slices.MinFunc(slices.Collect(maps.Keys(m.stopping)), func(a, b delivery) int {
		return cmp.Or(cmp.Compare(a.Lease, b.Lease), cmp.Compare(a.Offset, b.Offset))
	})
	m.check(!m.settle(d, core.VerdictExtend), "the lease of a canceled job was extended")
	m.settle(d, core.VerdictNack)
	delete(m.stopping, d)
}

// checkStopped fails if a job starts beside a canceled one of its key, or while handlers take all of its tenant's places.
func (m *reference) checkStopped(d delivery) {
	key := m.records[d.Offset].Key
	keepsOrder := m.keepsKeyOrder() && key != 0 && !m.rows[d.Offset].unordered
	tenant := m.lineOf(d.Offset).tenant
	handlers := 0
	for _, other := range slices.AppendSeq(slices.Clone(m.open), maps.Keys(m.stopping)) {
		_, isStopping := m.stopping[other]
		if isStopping && keepsOrder && m.records[other.Offset].Key == key {
			m.t.Fatalf("job %d runs beside the canceled job %d", d.Offset, other.Offset)
		}
		if m.lineOf(other.Offset).tenant == tenant {
			handlers++
		}
	}
	if tenant != 0 && handlers >= m.limit {
		m.t.Fatalf("the cap is exceeded: job %d runs beside %d handlers", d.Offset, handlers)
	}
}
