package txnstate

import (
	"errors"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A marker ends whatever its producer has open at that point of the log, so batches and markers must
// not enter it out of turn. The Gate orders them by transaction number:
//
//  1. Before a producer's first batch, the leader calls Claim, asks the coordinator for the number of
//     the open transaction, and reports it with Resolve (X2). The claim exists during that call, so a
//     marker that overtakes the response leaves its number there.
//  2. AdmitBatch and AdmitMarker run in the order of the appends. A batch passes until its marker
//     has. A marker passes unless a later transaction has begun (X3).
//  3. Ended drops the claim once the marker is on a quorum. A late batch then starts at step 1, where
//     the coordinator rejects it.
//
// Numbers are never stored. A transaction that is open in the Index and has no number here comes from
// an earlier generation, and its marker passes only if the coordinator confirms that it is still
// due. Storing each producer's last marker instead would fail once retention or eviction removed it.

// Results of AdmitMarker.
var (
	ErrStaleMarker = errors.New("the marker's transaction has already ended")
	ErrUnconfirmed = errors.New("the coordinator must confirm the marker of an inherited transaction")
)

// Gate admits the transactional batches and markers of one log in one generation.
type Gate struct {
	index  *Index
	pool   *fair.Pool
	claims map[int64]*claim // by producer ID; nil after Close
}

// claim is a producer's right to append. It exists while number > 0 or calls > 0.
type claim struct {
	principal string // who is charged for it
	producer  core.TxnProducer
	number    core.TxnNumber // that the coordinator gave producer
	fence     core.TxnNumber // highest admitted marker
	calls     int            // to the coordinator, in progress
	since     int64          // when number was set, ms
}

// NewGate returns a Gate for a log whose earlier generations are all in index. Each claim takes one
// unit of pool.
func NewGate(index *Index, pool *fair.Pool) *Gate {
	return &Gate{index: index, pool: pool, claims: map[int64]*claim{}}
}

// Claim returns the number of p's transaction. If it returns 0 without an error, the caller asks the
// coordinator and then calls Resolve.
func (g *Gate) Claim(principal string, p core.TxnProducer) (core.TxnNumber, error) {
	c := g.claims[p.ProducerID]
	switch {
	case g.claims == nil:
		return 0, topology.ErrNotLeader
	case c == nil:
		if err := g.pool.Reserve(principal, 1); err != nil {
			return 0, err
		}
		c = &claim{principal: principal}
		g.claims[p.ProducerID] = c
	case c.producer == p && c.number > c.fence:
		return c.number, nil
	}
	c.calls++
	return 0, nil
}

// Resolve ends the call that Claim asked for. number is 0 if the call failed. now is in ms.
func (g *Gate) Resolve(p core.TxnProducer, number core.TxnNumber, now int64) {
	c := g.claims[p.ProducerID]
	if c == nil {
		return // closed
	}
	c.calls--
	i, isOpen := g.index.find(p.ProducerID)
	if c.number == 0 && number > c.fence && (!isOpen || g.index.open[i].Epoch == p.Epoch) {
		c.producer, c.number, c.since = p, number, now
	}
	g.dropIfUnused(p.ProducerID, c)
}

func (g *Gate) dropIfUnused(producerID int64, c *claim) {
	if c.number == 0 && c.calls == 0 {
		delete(g.claims, producerID)
		g.pool.Release(c.principal, 1)
	}
}

// AdmitBatch returns nil if a batch of the numbered transaction may be appended next. Otherwise the
// client retries, and learns from the coordinator what became of its transaction.
func (g *Gate) AdmitBatch(producerID int64, number core.TxnNumber) error {
	if c := g.claims[producerID]; c == nil || c.number != number || number <= c.fence {
		return core.ErrTxnConcurrent
	}
	return nil
}

// AdmitMarker returns nil if m may be appended next. confirmed means that the coordinator, asked in
// this generation, had not finished m's transaction. Only ErrStaleMarker means that m is not needed.
func (g *Gate) AdmitMarker(m core.TxnMarker, confirmed bool) error {
	c := g.claims[m.ProducerID]
	switch {
	case g.claims == nil:
		return topology.ErrNotLeader
	case !confirmed && g.IsInherited(m.ProducerID):
		return ErrUnconfirmed
	case c == nil:
		return nil
	case m.Number < c.number:
		return ErrStaleMarker
	case m.Number > c.number && c.number > 0: // this leader is deposed, or X8 will abort c.number
		return core.ErrTxnConcurrent
	}
	c.fence = max(c.fence, m.Number)
	return nil
}

// IsInherited reports whether the producer has an open transaction whose number is unknown.
func (g *Gate) IsInherited(producerID int64) bool {
	_, isOpen := g.index.first[producerID]
	c := g.claims[producerID]
	return isOpen && (c == nil || c.number == 0)
}

// Ended reports that m, which was appended at an offset, is on a quorum.
func (g *Gate) Ended(m core.TxnMarker, at topology.Offset) {
	g.index.Advance(at + 1)
	if c := g.claims[m.ProducerID]; c != nil && c.number <= m.Number {
		c.number = 0
		g.dropIfUnused(m.ProducerID, c)
	}
}

// Overdue returns an abort marker for each transaction that began before a time in ms. Its Number is
// 0 if the transaction is inherited. The leader writes the marker if the coordinator has no such
// transaction (X8): see IsAbandoned and AdmitAbandoned.
func (g *Gate) Overdue(before int64) (aborts []core.TxnMarker) {
	for _, t := range g.index.open {
		if g.IsInherited(t.ProducerID) { // whatever its age, because Time is from another clock
			aborts = append(aborts, core.TxnMarker{ProducerID: t.ProducerID, Epoch: t.Epoch})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(g.claims)) {
		if c := g.claims[id]; c.number > 0 && c.since < before {
			aborts = append(aborts, core.TxnMarker{ProducerID: id, Epoch: c.producer.Epoch, Number: c.number})
		}
	}
	return aborts
}

// IsAbandoned reports whether a marker from Overdue is due, given what core.TxnRegistry.Unfinished
// returned afterwards.
func IsAbandoned(abort core.TxnMarker, unfinished core.TxnNumber) bool {
	return unfinished == 0 || abort.Number != 0 && abort.Number != unfinished
}

// AdmitAbandoned is AdmitMarker for a marker from Overdue. The transaction may have ended normally
// while the coordinator was asked.
func (g *Gate) AdmitAbandoned(abort core.TxnMarker) error {
	if c := g.claims[abort.ProducerID]; (c == nil || c.number == 0) && !g.IsInherited(abort.ProducerID) {
		return ErrStaleMarker
	}
	return g.AdmitMarker(abort, true)
}

// Close releases all claims. Nothing is admitted afterwards.
func (g *Gate) Close() {
	for _, c := range g.claims {
		g.pool.Release(c.principal, 1)
	}
	g.claims = nil
}
