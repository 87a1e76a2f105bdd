package node

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

// hooks are the calls from a stage to a later one. A step may pass them to its component at any time,
// but their targets are nil until the later steps have run.
type hooks interface {
	// From storage.
	age(t time.Time) time.Duration
	policy(topic uuid.UUID) (data.Policy, bool)

	// From cluster.
	topics() *topics.Catalogue
	receive(from topology.Ordinal, frame []byte, answer interbroker.Reply)
	appended(log topology.LogID, h recordbatch.Header, batch []byte)
	truncated(log topology.LogID, end topology.Offset)
	release(batch []byte)
	brokerStatus() topology.BrokerStatus

	// From logs.
	topicData() topics.Data
	partitionsAdded()
	checkAutoCreate(topic string) error
	txnRegistry() core.TxnRegistry
	archiveArrived(log topology.LogID)
}

func (n *node) age(t time.Time) time.Duration                     { return n.ages.Age(t) }
func (n *node) topics() *topics.Catalogue                         { return n.catalogue }
func (n *node) truncated(log topology.LogID, end topology.Offset) { n.coalescer.OnTruncated(log, end) }
func (n *node) release(batch []byte)                              { n.coalescer.Release(batch) }
func (n *node) brokerStatus() topology.BrokerStatus               { return n.admin.Status() }
func (n *node) topicData() topics.Data                            { return deletedTopics{&n.services} }
func (n *node) partitionsAdded()                                  { n.consumers.PartitionsAdded() }
func (n *node) checkAutoCreate(topic string) error                { return n.links.CheckAutoCreate(topic) }
func (n *node) txnRegistry() core.TxnRegistry                     { return n.transactions }

// policy returns a topic's retention policy. It returns none until the catalogue is loaded, so
// retention cannot act on defaults.
func (n *node) policy(topic uuid.UUID) (data.Policy, bool) {
	if n.topicsReady() != nil {
		return data.Policy{}, false
	}
	return n.catalogue.Policy(topic)
}

// receive accepts records that a peer forwarded to this broker as their leader.
func (n *node) receive(from topology.Ordinal, frame []byte, answer interbroker.Reply) {
	err := n.coalescer.Receive(frame, func(reply []byte) { answer([][]byte{reply}, nil) })
	if err != nil {
		n.log.Warn().Err(err).Int("peer", int(from)).Msg("dropped a malformed forwarded frame")
	}
}

func (n *node) appended(log topology.LogID, h recordbatch.Header, batch []byte) {
	n.coalescer.OnAppended(log, h, batch)
	n.txnLogs.Appended(log, h, batch)
}

func (n *node) archiveArrived(log topology.LogID) {
	n.consumers.Wake(log)
	n.reads.Reader.Advanced(log)
}

// deletedTopics drops a deleted topic's committed offsets first and its logs second.
type deletedTopics struct{ n *services }

func (d deletedTopics) Topics() []uuid.UUID { return d.n.store.Topics() }

func (d deletedTopics) DropTopic(topic uuid.UUID) error {
	d.n.leases.TopicDeleted(topic)
	d.n.reads.Reader.ForgetTopic(topic)
	d.n.views.Times.ForgetTopic(topic)
	d.n.views.Evicted().ForgetTopic(topic)
	if err := d.n.consumers.ForgetTopic(topic); err != nil {
		return err
	}
	return d.n.store.DropTopic(topic)
}

func (d deletedTopics) InUse(ctx context.Context) (map[uuid.UUID]bool, error) {
	if err := d.n.kafkaGroups.DropDeletedTopics(ctx); err != nil {
		return nil, err
	}
	pending, err := d.n.transactions.TopicsInUse(ctx)
	if err != nil {
		return nil, err
	}
	inUse, err := d.n.replica.TopicsInUse()
	if err != nil {
		return nil, err
	}
	for _, id := range append(pending, d.n.archiver.Unmarked()...) {
		inUse[id] = true
	}
	return inUse, nil
}

func (d deletedTopics) Forget(topics []uuid.UUID) error {
	d.n.store.ForgetDropped(topics)
	return d.n.replica.ForgetTopics(topics)
}
