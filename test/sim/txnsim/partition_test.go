package txnsim

import (
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// batch takes one offset.
type batch struct {
	txnstate.Batch
	txn *transaction // nil for a marker
}

// partition models a replicated log, and package txnlog on its leader.
type partition struct {
	*cluster
	id            topology.LogID
	log           []batch
	highWatermark topology.Offset
	leader        *leader

	read    topology.Offset       // how far a committed reader has come
	visible map[*transaction]bool // what it has read
}

// leader is the state of one generation.
type leader struct {
	index *txnstate.Index
	gate  *txnstate.Gate
}

// failOver keeps any part of the batches that are not on a quorum yet.
func (p *partition) failOver() {
	if p.leader != nil {
		p.leader.gate.Close()
	}
	p.highWatermark += topology.Offset(p.IntN(len(p.log) - int(p.highWatermark) + 1))
	p.log = p.log[:p.highWatermark]
	index := txnstate.NewIndex(txnstate.Checkpoint{})
	for _, b := range p.log {
		index.Append(b.Batch)
	}
	index.Advance(p.highWatermark)
	p.leader = &leader{index, txnstate.NewGate(index, fair.NewPool("claims", 1000))}
}

// append calls done once the batch is on a quorum, unless the generation ends first.
func (p *partition) append(b batch, done func(at topology.Offset)) {
	b.Base, b.Time = topology.Offset(len(p.log)), p.now.UnixMilli()
	b.Next = b.Base + 1
	p.log = append(p.log, b)
	p.leader.index.Append(b.Batch)
	p.awaitQuorum(func() { done(b.Base) })
}

func (p *partition) awaitQuorum(done func()) {
	l, end := p.leader, topology.Offset(len(p.log))
	p.after(p.writeTime(), func() {
		if p.leader == l {
			p.highWatermark = max(p.highWatermark, end)
			done()
		}
	})
}

// produce writes the one batch that a transaction has for this partition.
func (p *partition) produce(r request, reply func(struct{}, error)) {
	l := p.leader
	admit := func(number core.TxnNumber) {
		p.after(p.writeTime(), func() { // in the write pipeline
			if err := l.gate.AdmitBatch(r.ProducerID, number); err != nil {
				reply(struct{}{}, err)
			} else if slices.ContainsFunc(p.log, func(b batch) bool { return b.txn == r.txn }) { // by its sequence
				p.awaitQuorum(func() { reply(struct{}{}, nil) })
			} else {
				b := batch{txnstate.Batch{Kind: txnstate.Data, ProducerID: r.ProducerID, Epoch: r.Epoch}, r.txn}
				p.append(b, func(topology.Offset) { reply(struct{}{}, nil) })
			}
		})
	}
	if number, _ := l.gate.Claim("", r.TxnProducer); number > 0 {
		admit(number)
		return
	}
	p.join(r, p.participant(), r.kip890, func(number core.TxnNumber, err error) {
		if l.gate.Resolve(r.TxnProducer, number, p.now.UnixMilli()); err != nil {
			reply(struct{}{}, err)
		} else {
			admit(number)
		}
	})
}

func (p *partition) writeMarker(m core.TxnMarker, reply func(struct{}, error)) {
	l := p.leader
	done := func(err error) {
		if errors.Is(err, txnstate.ErrStaleMarker) {
			p.note("stale marker", p.id.Partition, m)
			err = nil
		}
		reply(struct{}{}, err)
	}
	if !l.gate.IsInherited(m.ProducerID) {
		p.appendMarker(l, m, func() error { return l.gate.AdmitMarker(m, false) }, done)
		return
	}
	p.note("inherited transaction", p.id.Partition, m)
	p.unfinished(m.ProducerID, p.participant(), func(number core.TxnNumber, err error) {
		switch {
		case err != nil:
			done(err)
		case number != m.Number:
			done(txnstate.ErrStaleMarker)
		default:
			p.appendMarker(l, m, func() error { return l.gate.AdmitMarker(m, true) }, done)
		}
	})
}

func (p *partition) appendMarker(l *leader, m core.TxnMarker, admit func() error, done func(error)) {
	p.after(p.writeTime(), func() { // in the write pipeline
		if err := admit(); err != nil {
			done(err)
			return
		}
		kind := txnstate.Abort
		if m.Commit {
			kind = txnstate.Commit
		}
		p.note("marker", p.id.Partition, len(p.log), m)
		p.append(batch{Batch: txnstate.Batch{Kind: kind, ProducerID: m.ProducerID, Epoch: m.Epoch}}, func(at topology.Offset) {
			l.gate.Ended(m, at)
			done(nil)
		})
	})
}

// sweep asks the coordinator about all open transactions (X8). No record is lost here, so the sweep
// must change no outcome.
func (p *partition) sweep() {
	l := p.leader
	for _, m := range l.gate.Overdue(p.now.UnixMilli()) {
		p.unfinished(m.ProducerID, p.participant(), func(number core.TxnNumber, err error) {
			if err == nil && txnstate.IsAbandoned(m, number) {
				p.note("looks abandoned", p.id.Partition, m)
				p.appendMarker(l, m, func() error { return l.gate.AdmitAbandoned(m) }, func(error) {})
			}
		})
	}
}

// consume reads the committed records below the stable offset.
func (p *partition) consume() {
	stable := p.leader.index.Bounds(0, p.highWatermark).Stable
	if stable < p.read {
		p.fail("the stable offset of partition %d fell from %d to %d", p.id.Partition, p.read, stable)
		return
	}
	aborted := p.leader.index.Aborted(p.read, stable)
	for _, b := range p.log[p.read:stable] {
		if b.txn != nil && !slices.ContainsFunc(aborted, func(a core.AbortedTxn) bool {
			return a.ProducerID == b.ProducerID && a.First <= b.Base && b.Base <= a.Last
		}) {
			p.visible[b.txn] = true
		}
	}
	p.read = stable
}
