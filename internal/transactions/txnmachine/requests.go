package txnmachine

import (
	"math"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

func claimOf(p core.TxnProducer) core.ProducerEpoch {
	return core.ProducerEpoch{ID: p.ProducerID, Epoch: p.Epoch}
}

// isPrevious reports whether claim has missed the latest change of the epoch, and may learn of it.
func (e *entry) isPrevious(claim core.ProducerEpoch) bool { return claim.ID > 0 && claim == e.Previous }

// check returns an error unless claim is the current producer of e, which may be nil.
func (e *entry) check(claim core.ProducerEpoch) error {
	switch {
	case e == nil, claim.ID != e.Producer.ID && !e.isPrevious(claim):
		return core.ErrTxnProducerID
	case claim != e.Producer:
		return core.ErrStaleEpoch
	}
	return nil
}

// raiseEpoch gives e its next identity (X4). The highest epoch is reserved for markers.
func (m *Machine) raiseEpoch(e *entry) {
	e.Previous = e.Producer
	if e.Producer.Epoch++; e.Producer.Epoch == math.MaxInt16 {
		e.Producer = core.ProducerEpoch{ID: m.cfg.NewProducerID()}
	}
}

// Init returns the next identity of a transactional id. If a transaction is open, Init aborts it and
// returns core.ErrTxnConcurrent. The caller then repeats the request after Finished.
func (m *Machine) Init(now time.Time, owner string, r core.TxnInit, reply Reply[core.ProducerEpoch]) {
	journal.Hold(m.log, reply)(m.init(now, owner, r))
}

func (m *Machine) init(now time.Time, owner string, r core.TxnInit) (core.ProducerEpoch, error) {
	e, claim := m.entries[r.TransactionalID], claimOf(r.TxnProducer)
	successor := claim == core.NoProducer
	switch {
	case r.Timeout <= 0 || r.Timeout > m.cfg.MaxTimeout:
		return core.NoProducer, core.ErrTxnTimeout
	case e == nil:
		e = &entry{ID: r.TransactionalID, Owner: owner, Producer: core.ProducerEpoch{ID: m.cfg.NewProducerID()}}
		if err := m.admit(now, e); err != nil {
			return core.NoProducer, err
		}
		m.entries[e.ID] = e
		m.wakeAt(m.nextSweep)
	case !successor && claim != e.Producer && !e.isPrevious(claim):
		return core.NoProducer, core.ErrStaleEpoch
	case e.State == core.TxnOngoing && successor:
		m.decide(now, e, Fenced, true)
		return core.NoProducer, core.ErrTxnConcurrent
	case e.State == core.TxnOngoing:
		m.decide(now, e, Aborted, true)
		return core.NoProducer, core.ErrTxnConcurrent
	case e.isEnding():
		return core.NoProducer, core.ErrTxnConcurrent
	case successor:
		m.raiseEpoch(e)
		e.Previous = core.ProducerEpoch{}
	case claim == e.Producer:
		m.raiseEpoch(e)
	}
	e.Owner, e.State, e.Started, e.TimeoutMS = owner, core.TxnEmpty, 0, r.Timeout.Milliseconds()
	m.save(now, e)
	return e.Producer, nil
}

// Joined is the result of Join.
type Joined struct {
	Number core.TxnNumber
	Stored bool // the call added a record
}

// Join returns the number of the open transaction once that includes p (X2). With add, it adds p and
// begins a transaction if none is open. Otherwise it only verifies.
func (m *Machine) Join(now time.Time, from core.TxnProducer, p Participants, add bool, reply Reply[Joined]) {
	journal.Hold(m.log, reply)(m.join(now, from, p, add))
}

func (m *Machine) join(now time.Time, from core.TxnProducer, p Participants, add bool) (Joined, error) {
	e := m.entries[from.TransactionalID]
	switch err := e.check(claimOf(from)); {
	case err != nil:
		return Joined{}, err
	case e.isEnding():
		return Joined{}, core.ErrTxnConcurrent
	case e.State == core.TxnOngoing && e.includes(p):
		return Joined{Number: e.Number}, nil
	case !add:
		return Joined{}, core.ErrTxnState
	}
	enlarged := e.with(p)
	if err := m.admit(now, &enlarged); err != nil {
		return Joined{}, err
	}
	if *e = enlarged; e.State != core.TxnOngoing {
		e.State, e.Started, e.Previous = core.TxnOngoing, now.UnixMilli(), core.ProducerEpoch{}
		e.Number, e.began = e.Number+1, now
		m.addUnfinished(e.Producer.ID, e)
		m.wakeAt(e.deadline())
	}
	m.save(now, e) // before any write to p
	return Joined{e.Number, true}, nil
}

// BeganAfter reports whether id has an open transaction that this Machine began after t.
func (m *Machine) BeganAfter(id string, t time.Time) bool {
	e := m.entries[id]
	return e != nil && e.State == core.TxnOngoing && e.began.After(t)
}

// End decides the open transaction, and returns the identity for the next one. A repeated request
// gets the same response (X4). The markers follow; see Finished.
func (m *Machine) End(now time.Time, r core.TxnEnd, reply Reply[core.ProducerEpoch]) {
	journal.Hold(m.log, reply)(m.end(now, r))
}

func (m *Machine) end(now time.Time, r core.TxnEnd) (core.ProducerEpoch, error) {
	e, claim := m.entries[r.TransactionalID], claimOf(r.TxnProducer)
	err := e.check(claim)
	// A commit may be repeated in either protocol, because Flink repeats it from a new client.
	repeated := e != nil && e.isPrevious(claim) && (r.NewEpoch || r.Commit)
	switch {
	case repeated && e.endedWith(r.Commit):
	case repeated && r.NewEpoch && e.endedWith(!r.Commit):
		return core.NoProducer, core.ErrTxnState
	case err != nil:
		return core.NoProducer, err
	case e.State == core.TxnOngoing && r.Commit:
		m.decide(now, e, Committed, r.NewEpoch)
	case e.State == core.TxnOngoing:
		m.decide(now, e, Aborted, r.NewEpoch)
	case !r.NewEpoch && e.endedWith(r.Commit): // repeated, in the protocol that keeps its epoch
	case !r.NewEpoch || r.Commit:
		return core.NoProducer, core.ErrTxnState
	case e.isEnding():
		return core.NoProducer, core.ErrTxnConcurrent
	default: // A batch may still be on its way to open the transaction.
		m.raiseEpoch(e)
		e.State, e.Started = core.TxnCompleteAbort, now.UnixMilli()
		m.save(now, e)
	}
	return e.Producer, nil
}

// Abort aborts the open transaction of an id, fences its producer, and describes the transaction.
func (m *Machine) Abort(now time.Time, id string, reply Reply[Description]) {
	reply = journal.Hold(m.log, reply)
	switch e := m.entries[id]; {
	case e == nil:
		reply(Description{}, core.ErrUnknownTransaction)
	case e.State != core.TxnOngoing:
		reply(Description{}, core.ErrNoOpenTransaction)
	default:
		m.decide(now, e, Fenced, true)
		reply(e.describe(), nil)
	}
}

// AbortProducer is Abort for the transaction of a producer that includes p.
func (m *Machine) AbortProducer(now time.Time, producer core.ProducerEpoch, p Participants, reply Reply[Description]) {
	switch e := m.unfinished[producer.ID]; {
	case e == nil || e.State != core.TxnOngoing || !e.includes(p):
		journal.Hold(m.log, reply)(Description{}, core.ErrNoOpenTransaction)
	case e.Producer != producer:
		journal.Hold(m.log, reply)(Description{}, core.ErrStaleEpoch)
	default:
		m.Abort(now, e.ID, reply)
	}
}

// decide stores the outcome of the open transaction (X1).
func (m *Machine) decide(now time.Time, e *entry, outcome Outcome, newEpoch bool) {
	e.State, e.Marker = core.TxnPrepareAbort, e.Producer
	if outcome == Committed {
		e.State = core.TxnPrepareCommit
	}
	if newEpoch {
		e.Marker.Epoch++
		m.raiseEpoch(e)
	}
	if outcome == Fenced {
		e.Previous = core.ProducerEpoch{}
	}
	m.save(now, e) // before the markers
	m.sendMarkers(e)
	journal.Hold(m.log, func(id string, err error) {
		if err == nil {
			m.cfg.Observer.Decided(id, outcome)
		}
	})(e.ID, nil)
}

// Markers is the call of the Machine's only effect: it writes the marker to all participants. The
// performer may remove those that have it.
type Markers struct {
	TransactionalID string
	core.TxnMarker
	Participants
}

func (m *Machine) sendMarkers(e *entry) {
	commit := e.State == core.TxnPrepareCommit
	marker := core.TxnMarker{ProducerID: e.Marker.ID, Epoch: e.Marker.Epoch, Number: e.Number, Commit: commit}
	m.log.Send(&Markers{e.ID, marker, e.participants()}, func(now time.Time) {
		m.removeUnfinished(marker.ProducerID)
		if e.State = core.TxnCompleteAbort; commit {
			e.State = core.TxnCompleteCommit
		}
		e.Partitions, e.Groups, e.Marker, e.Updated = nil, nil, core.ProducerEpoch{}, now.UnixMilli()
		m.charge(e)
		m.unsaved[e.ID] = e
		m.wakeAt(now.Add(completeDelay))
	})
}
