package txnsim

import (
	"errors"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

// transaction is what a producer knows of one of its transactions.
type transaction struct {
	id          int
	partitions  []*partition
	hasOffset   bool
	askedCommit bool // after all its writes were acknowledged
	committed   bool // acknowledged
}

func (t *transaction) input() groupmachine.Partition {
	return groupmachine.Partition{Topic: "input", Index: topology.Partition(t.id)}
}

// producer is one incarnation of a client.
type producer struct {
	*cluster
	core.TxnProducer
	kip890  bool
	current *transaction
}

// request is the part of a producer's state that a message carries.
type request struct {
	core.TxnProducer
	kip890 bool
	txn    *transaction
	from   *producer
}

// canArrive excludes what the protocol before KIP-890 cannot survive, in Kafka either: a request that
// takes effect after its producer has begun another transaction with the same epoch.
func (r request) canArrive() bool {
	return r.kip890 || r.from.current == r.txn || r.from.TxnProducer != r.TxnProducer
}

func (p *producer) request() request { return request{p.TxnProducer, p.kip890, p.current, p} }

func (c *cluster) startProducer(id string) {
	p := &producer{cluster: c, TxnProducer: core.TxnProducer{TransactionalID: id, ProducerID: -1, Epoch: -1}, kip890: !c.oneIn(3)}
	p.init()
}

// retry repeats an attempt after transient errors. An impatient producer may give up.
func retry[T any](w *world, patient bool, attempt func(done func(T, error)), done func(T, error)) {
	attempt(func(value T, err error) {
		transient := errors.Is(err, topology.ErrUnavailable) || errors.Is(err, topology.ErrNotLeader)
		if transient && (patient || !w.oneIn(5)) {
			w.after(w.upTo(20*ms), func() { retry(w, patient, attempt, done) })
		} else {
			done(value, err)
		}
	})
}

// atCoordinator sends a request that returns the producer's next identity, until it has a result.
func (p *producer) atCoordinator(submit func(*txnmachine.Machine, txnmachine.Reply[core.ProducerEpoch]), done func(error)) {
	retry(p.world, true, func(done func(core.ProducerEpoch, error)) {
		call(p.world, func(reply func(core.ProducerEpoch, error)) {
			p.coordinator.with(func(m *txnmachine.Machine) { submit(m, reply) })
		}, done)
	}, func(next core.ProducerEpoch, err error) {
		if err == nil {
			p.ProducerID, p.Epoch = next.ID, next.Epoch
		}
		done(err)
	})
}

// init starts the producer, or recovers it after an error (KIP-360).
func (p *producer) init() {
	r := core.TxnInit{TxnProducer: p.TxnProducer, Timeout: txnTimeout}
	p.atCoordinator(func(m *txnmachine.Machine, reply txnmachine.Reply[core.ProducerEpoch]) { m.Init(p.now, "", r, reply) }, func(err error) {
		if p.note("init", p.TxnProducer, err); err == nil {
			p.begin()
		} else if p.faulty && p.oneIn(2) {
			p.startProducer(p.TransactionalID)
		}
	})
}

func (p *producer) begin() {
	if !p.faulty {
		return
	}
	t := &transaction{id: len(p.txns), hasOffset: p.oneIn(2)}
	for _, i := range p.Perm(len(p.partitions))[:1+p.IntN(len(p.partitions))] {
		t.partitions = append(t.partitions, p.partitions[i])
	}
	p.txns, p.current = append(p.txns, t), t
	p.note("begin", t.id, p.TxnProducer, p.kip890)

	waiting, failed := len(t.partitions), false
	done := func(_ struct{}, err error) {
		failed = failed || err != nil
		if waiting--; waiting == 0 {
			p.finish(failed)
		}
	}
	for _, part := range t.partitions {
		p.write(part.participant(), part.produce, done)
	}
	if t.hasOffset {
		waiting++
		p.write(theGroup, p.commitOffset, done)
	}
}

// write sends a request to a participant. Before KIP-890, the producer first adds it.
func (p *producer) write(to txnmachine.Participants, serve func(request, func(struct{}, error)), done func(struct{}, error)) {
	r := p.request()
	send := func(done func(struct{}, error)) {
		call(p.world, func(reply func(struct{}, error)) {
			if r.canArrive() {
				serve(r, reply)
			}
		}, done)
	}
	if p.kip890 {
		retry(p.world, false, send, done)
		return
	}
	retry(p.world, false, func(done func(core.TxnNumber, error)) { p.join(r, to, true, done) }, func(_ core.TxnNumber, err error) {
		if err != nil {
			done(struct{}{}, err)
		} else {
			retry(p.world, false, send, done)
		}
	})
}

func (p *producer) finish(failed bool) {
	switch {
	case p.oneIn(60):
		p.note("crash", p.TxnProducer)
		p.after(p.upTo(2*txnTimeout), func() { p.startProducer(p.TransactionalID) })
	case failed && (!p.kip890 || p.oneIn(3)):
		p.init()
	case p.oneIn(30):
		p.after(p.upTo(2*txnTimeout), func() { p.end(!failed) })
	default:
		p.end(!failed && !p.oneIn(4))
	}
}

func (p *producer) end(commit bool) {
	r := p.request()
	r.txn.askedCommit = commit
	p.atCoordinator(func(m *txnmachine.Machine, reply txnmachine.Reply[core.ProducerEpoch]) {
		if r.canArrive() {
			m.End(p.now, core.TxnEnd{TxnProducer: r.TxnProducer, Commit: commit, NewEpoch: r.kip890}, reply)
		}
	}, func(err error) {
		if p.note("end", r.txn.id, commit, err); err != nil {
			p.init()
			return
		}
		r.txn.committed = commit
		p.after(p.upTo(ms<<p.IntN(8)), p.begin)
	})
}
