package txnsim

import (
	"cmp"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

const (
	group      = "g"
	txnTimeout = 600 * ms
)

var theGroup = txnmachine.Participants{Groups: []string{group}}

// cluster connects the machines as package transactions does.
type cluster struct {
	*world
	coordinator shard[*txnmachine.Machine]
	groups      shard[*groupmachine.Machine]
	partitions  []*partition

	lastProducerID int64
	open           int // unfinished transactions at the coordinator
	txns           []*transaction
	failure        error
}

func newCluster(w *world) *cluster {
	c := &cluster{world: w, lastProducerID: 100}
	c.coordinator = shard[*txnmachine.Machine]{world: w, perform: c.writeMarkers, newMachine: func() *txnmachine.Machine {
		return txnmachine.New(txnmachine.Config{
			NewProducerID: func() int64 { c.lastProducerID++; c.note("new producer id"); return c.lastProducerID },
			MaxTimeout:    txnTimeout, Retention: func() (time.Duration, bool) { return time.Hour, true }, SnapshotBytes: 2 << 10, MaxBytes: 1 << 20, Observer: c,
		})
	}}
	c.groups = shard[*groupmachine.Machine]{world: w, newMachine: func() *groupmachine.Machine {
		return groupmachine.New(groupmachine.Config{
			TopicDeleted:  func(uuid.UUID) bool { return false },
			SnapshotBytes: 2 << 10, MaxBytes: 1 << 20, Members: fair.NewPool("members", 1<<20),
		})
	}}
	for i := range topology.Partition(3) {
		p := &partition{cluster: c, id: topology.LogID{Partition: i}, visible: map[*transaction]bool{}}
		c.partitions = append(c.partitions, p)
	}
	return c
}

func (c *cluster) Decided(id string, outcome txnmachine.Outcome) { c.note(string(outcome), id) }
func (c *cluster) Unfinished(delta int)                          { c.open += delta }
func (c *cluster) Rejected(string)                               { c.fail("the coordinator is full") }

func (c *cluster) fail(format string, args ...any) {
	c.failure = cmp.Or(c.failure, fmt.Errorf(format, args...))
}

func (p *partition) participant() txnmachine.Participants {
	return txnmachine.Participants{Logs: []topology.LogID{p.id}}
}

func (c *cluster) join(r request, p txnmachine.Participants, add bool, done func(core.TxnNumber, error)) {
	call(c.world, func(reply func(txnmachine.Joined, error)) {
		if r.canArrive() {
			c.coordinator.with(func(m *txnmachine.Machine) { m.Join(c.now, r.TxnProducer, p, add, reply) })
		}
	}, func(j txnmachine.Joined, err error) { done(j.Number, err) })
}

func (c *cluster) unfinished(producerID int64, p txnmachine.Participants, done func(core.TxnNumber, error)) {
	call(c.world, func(reply func(core.TxnNumber, error)) { c.coordinator.machine.Unfinished(producerID, p, reply) }, done)
}

func (c *cluster) writeMarkers(effect any, done func(error)) {
	m := effect.(*txnmachine.Markers)
	todo := m.Participants
	m.Participants = txnmachine.Participants{}
	waiting := len(todo.Logs) + len(todo.Groups)
	var failure error
	finish := func(err error) {
		failure = cmp.Or(failure, err)
		if waiting--; waiting == 0 {
			done(failure)
		}
	}
	for _, log := range todo.Logs {
		call(c.world, func(reply func(struct{}, error)) { c.partitions[log.Partition].writeMarker(m.TxnMarker, reply) }, func(_ struct{}, err error) {
			if err != nil {
				m.Logs = append(m.Logs, log)
			}
			finish(err)
		})
	}
	txn := core.KafkaTxn{ProducerID: m.ProducerID, Number: m.Number}
	for _, name := range todo.Groups {
		call(c.world, func(reply func(struct{}, error)) {
			c.groups.with(func(g *groupmachine.Machine) { g.EndTxn(c.now, name, txn, m.Commit, reply) })
		}, func(_ struct{}, err error) {
			if err != nil {
				m.Groups = append(m.Groups, name)
			}
			finish(err)
		})
	}
}

// commitOffset stores an offset for a partition that only this transaction uses.
func (c *cluster) commitOffset(r request, reply func(struct{}, error)) {
	received := c.now
	c.join(r, theGroup, r.kip890, func(number core.TxnNumber, err error) {
		if err == nil && received.Before(c.groups.since) {
			err = topology.ErrUnavailable // K5
		}
		if err != nil {
			reply(struct{}{}, err)
			return
		}
		c.groups.with(func(g *groupmachine.Machine) {
			txn := core.KafkaTxn{TransactionalID: r.TransactionalID, ProducerID: r.ProducerID, Number: number}
			offsets := []groupmachine.Offset{{Partition: r.txn.input(), Offset: 1}}
			g.CommitTxn(c.now, received, "", core.KafkaSession{Group: group, Generation: -1}, txn, offsets,
				func(_ map[groupmachine.Partition]bool, err error) { reply(struct{}{}, err) })
		})
	})
}
