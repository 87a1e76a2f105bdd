package txnlog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// model drives a world with delayed and repeated batches and markers, failed writes, failovers,
// retention and compaction, and compares every result with the coordinator's decisions.
type model struct {
	*world
	rng     *rand.Rand
	depth   int
	held    []func()                           // batches between Join and their append
	markers []core.TxnMarker                   // all that were ever sent
	numbers map[topology.Offset]core.TxnNumber // the transaction of each batch
	stable  topology.Offset
}

const modelProducers = 3

func TestModel(t *testing.T) {
	integration.Test(t)
	for _, seed := range seeds.Range(0, 150) {
		if !t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runModel(t, uint64(seed)) }) {
			return
		}
	}
}

func runModel(t *testing.T, seed uint64) {
	m := &model{world: newWorld(t, 100), rng: rand.New(rand.NewPCG(seed, 0)), numbers: map[topology.Offset]core.TxnNumber{}}
	m.fault = func() error {
		return []error{topology.ErrDiskFull, topology.ErrOutcomeUnknown, topology.ErrOutcomeUnknown, nil}[min(m.rng.IntN(12), 3)]
	}
	m.afterAnswer = func() {
		if m.depth++; m.depth < 3 && m.rng.IntN(4) == 0 {
			for range m.rng.IntN(15) {
				m.step()
			}
		}
		m.depth--
	}
	for i := 0; i < 400 && !t.Failed(); i++ {
		m.step()
	}

	m.fault, m.afterAnswer = func() error { return nil }, func() {}
	for id := range int64(modelProducers) {
		if c := m.coordinated(id + 1); c.open || c.marker != nil {
			m.end(id+1, true)
		}
	}
	for _, appendBatch := range m.held {
		appendBatch()
	}
	m.writePlain()
	m.sweep()
	m.check(max(m.log.start, m.horizon), m.log.end)
	if b := m.bounds(); b.Stable != m.log.end || b.Visible != m.log.end || m.s.pool.Used() != 0 {
		t.Errorf("finally %+v in a log that ends at %d, with %d claims", b, m.log.end, m.s.pool.Used())
	}
	if n := counterValue(m.s.abandoned); n != 0 {
		t.Errorf("%v transactions were abandoned", n)
	}
}

func (m *model) step() {
	id := 1 + m.rng.Int64N(modelProducers)
	c := m.coordinated(id)
	switch n := m.rng.IntN(100); {
	case n < 25:
		m.begin(id)
		number, appendBatch := c.number, m.produce(id)
		m.held = append(m.held, func() {
			if at, err := appendBatch(); err == nil || err == topology.ErrOutcomeUnknown {
				m.numbers[at] = number
			}
		})
		if m.rng.IntN(5) > 0 {
			m.release(len(m.held) - 1)
		}
	case n < 30 && len(m.held) > 0:
		m.release(m.rng.IntN(len(m.held)))
	case n < 42 && c.open:
		m.markers = append(m.markers, m.decide(id, m.rng.IntN(2) == 0))
	case n < 60 && c.marker != nil:
		m.deliver(*c.marker)
	case n < 66 && len(m.markers) > 0:
		m.deliver(m.markers[max(0, len(m.markers)-1-m.rng.IntN(8))])
	case n < 70:
		m.writePlain()
	case n < 74:
		m.failOver(m.rng.IntN(3))
	case n < 84:
		_ = m.checkpoint() // it may fail like any write
	case n < 85: // retention or DeleteRecords, also within a batch
		m.log.start += m.between(0, m.log.hw-m.log.start)
	case n < 86:
		m.compact()
	case n < 88:
		m.sweep()
	default:
		from := m.between(max(m.log.start, m.horizon), max(m.log.hw, m.horizon))
		m.check(from, m.between(from, m.log.end+5))
	}
}

func (m *model) between(low, high topology.Offset) topology.Offset {
	return low + topology.Offset(m.rng.Int64N(int64(high-low+1)))
}

func (m *model) release(i int) {
	appendBatch := m.held[i]
	m.held = slices.Delete(m.held, i, i+1)
	appendBatch()
}

// compact removes every trace of transactions below the limit.
func (m *model) compact() {
	limit, err := m.s.CompactionLimit(m.t.Context(), testLog, m.log.end)
	if err != nil {
		return
	}
	for i := range m.log.batches {
		if h := &m.log.batches[i].Header; h.Next() <= limit {
			*h, m.horizon = h.WithoutTransaction(), max(m.horizon, h.Next())
		}
	}
}

// check compares the outcomes of a range with the decisions. Like a reader, it begins at the first
// transactional batch.
func (m *model) check(from, to topology.Offset) {
	if i := slices.IndexFunc(m.log.batches, func(b data.Batch) bool { return b.Header.Transactional() && b.Header.Next() > from }); i < 0 {
		from = to
	} else {
		from = min(to, max(from, m.log.batches[i].Header.BaseOffset))
	}
	for {
		o, err := m.s.Outcomes(m.t.Context(), testLog, from, to)
		if err != nil {
			m.t.Errorf("outcomes of [%d, %d): %v", from, to, err)
			return
		}
		if o.Stable < m.stable || o.Visible > o.Stable || o.Stable > m.log.hw || o.End > to {
			m.t.Errorf("%+v after the stable offset %d, with the high watermark %d", o, m.stable, m.log.hw)
		}
		m.stable = o.Stable
		for _, b := range m.log.batches {
			h := b.Header
			if h.Control() || h.Next() <= from || h.Next() > o.End || !h.Transactional() {
				continue
			}
			commit, decided := m.coordinated(h.ProducerID).commits[m.numbers[h.BaseOffset]]
			aborted := slices.ContainsFunc(o.Aborted, func(a core.AbortedTxn) bool {
				return a.ProducerID == h.ProducerID && a.First <= h.BaseOffset && h.BaseOffset < a.Last
			})
			if !decided || commit == aborted || commit && h.Next() > o.Visible {
				m.t.Errorf("batch %d of producer %d is decided: %t, committed: %t, but the outcomes are %+v", h.BaseOffset, h.ProducerID, decided, commit, o)
			}
		}
		if o.End >= min(to, o.Stable) || from >= o.Stable {
			return
		}
		if o.End <= from {
			m.t.Errorf("no progress from %d: %+v", from, o)
			return
		}
		from = o.End
	}
}
