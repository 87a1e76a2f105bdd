// Package transactions coordinates Kafka transactions. A transactional id selects a partition of
// topology.TransactionStateTopic, and the leader of that partition is the id's coordinator.
//
// Package txnmachine makes the decisions, and package statelog connects each machine to its log and
// to the clock. Coordinator routes requests to the machines and delivers their markers.
package transactions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

const (
	snapshotBytes = 2 << 20
	writeTimeout  = 5 * time.Second
	// markerWait is how long a request waits for markers. Clients back off for much longer than markers
	// normally take, so waiting is faster than returning core.ErrTxnConcurrent.
	markerWait = time.Second
)

// Config holds the dependencies of a Coordinator. All but Registerer are required.
type Config struct {
	statelog.Config
	Topics  Topics
	Groups  Groups
	Markers core.TxnMarkers
	// Confirm returns nil once a quorum has accepted this broker as the leader of start at some time
	// after since (P12).
	Confirm func(ctx context.Context, start token.Token, since time.Time) error

	MaxTimeout  time.Duration
	Retention   func() (_ time.Duration, confirmed bool) // see txnmachine.Config
	ExpiryTime  func(period time.Duration) time.Time     // likewise
	MemoryBytes int64                                    // limit on all shards together
	Registerer  prometheus.Registerer
}

// Topics is the topic catalog.
type Topics interface {
	core.PartitionFinder
	// Find asks other brokers for an unknown topic.
	Find(ctx context.Context, name string) (topology.Topic, error)
	ByID(id uuid.UUID) (topology.Topic, bool)
}

// Groups stores the offsets of transactions (X9).
type Groups interface {
	CommitTxnOffsets(ctx context.Context, c core.Caller, s core.KafkaSession, txn core.KafkaTxn, offsets []core.KafkaOffset) error
	// EndTxn delivers a marker from any broker.
	EndTxn(ctx context.Context, group string, txn core.KafkaTxn, commit bool) error
}

type (
	machine = txnmachine.Machine
	shard   = statelog.Shard[*machine]
)

// Coordinator implements core.Transactions and core.TxnRegistry. It is safe for concurrent use.
type Coordinator struct {
	cfg   *Config
	logs  *statelog.Driver[*machine]
	calls peerCalls
}

// New returns a Coordinator, which serves while Run is running.
func New(cfg Config) *Coordinator {
	co := &Coordinator{cfg: &cfg}
	shardBytes := cfg.MemoryBytes / shardCount()
	var events *observer
	co.logs = statelog.New(cfg.Config, statelog.Spec[*machine]{
		Topic: topology.TransactionStateTopic,
		New: func(p topology.Partition) *machine {
			return txnmachine.New(txnmachine.Config{
				NewProducerID: func() int64 { return newProducerID(p) }, MaxTimeout: cfg.MaxTimeout, Retention: cfg.Retention,
				SnapshotBytes: snapshotBytes, MaxBytes: int(shardBytes), Observer: events, ExpiryTime: cfg.ExpiryTime,
			})
		},
		Perform: func(ctx context.Context, call any) error { return co.writeMarkers(ctx, call.(*txnmachine.Markers)) },
	})
	events, co.calls = newObserver(&cfg, shardBytes, co.logs.Shards()), newPeerCalls(co)
	return co
}

// Run writes decisions and their markers, and expires transactions and ids, until ctx ends.
func (co *Coordinator) Run(ctx context.Context) error {
	co.logs.Run(ctx)
	return nil
}

func shardCount() int64 { return int64(topology.TransactionStateTopic.Partitions) }

// newProducerID draws an ID that names its shard, because partitions do not store transactional ids.
func newProducerID(shard topology.Partition) int64 {
	return (1+rand.Int64N(core.MaxProducerID/shardCount()-1))*shardCount() + int64(shard)
}

func partitionOfProducer(id int64) topology.Partition {
	return topology.Partition(uint64(id) % uint64(shardCount()))
}

func partitionOf(id string) topology.Partition {
	return topology.TransactionStateTopic.PartitionOf(token.OfString(id))
}

func (co *Coordinator) shard(p topology.Partition) *shard { return co.logs.Shards()[p] }

// maxGroupMarkers bounds the groups that one attempt calls, all at once.
const maxGroupMarkers = 16

var errMarkersLeft = errors.New("some participants do not have the marker yet")

// writeMarkers makes one attempt, and removes the participants that have their marker from m.
func (co *Coordinator) writeMarkers(ctx context.Context, m *txnmachine.Markers) error {
	txn := core.KafkaTxn{TransactionalID: m.TransactionalID, ProducerID: m.ProducerID, Number: m.Number}
	var wg sync.WaitGroup
	errs := make([]error, min(len(m.Groups), maxGroupMarkers))
	for i := range errs {
		wg.Go(func() { errs[i] = co.cfg.Groups.EndTxn(ctx, m.Groups[i], txn, m.Commit) })
	}
	if len(m.Logs) > 0 {
		m.Logs = co.cfg.Markers.WriteMarkers(ctx, m.TxnMarker, m.Logs)
	}
	wg.Wait()
	left := slices.Clone(m.Groups[len(errs):])
	for i, err := range errs {
		if err != nil {
			left = append(left, m.Groups[i])
		}
	}
	if m.Groups = left; len(m.Logs)+len(m.Groups) > 0 {
		return fmt.Errorf("transactional id %.200q: %w: %d partitions and %d groups", m.TransactionalID, errMarkersLeft, len(m.Logs), len(m.Groups))
	}
	return nil
}

// request submits a request to a shard. See statelog.Request for received.
func request[T any](ctx context.Context, s *shard, received time.Time, submit func(*machine, txnmachine.Reply[T])) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return statelog.Request(ctx, s, received, submit)
}

// requestAfterMarkers is like request, but repeats it once if the id's previous transaction ends soon.
func requestAfterMarkers[T any](ctx context.Context, s *shard, id string, received time.Time, submit func(*machine, txnmachine.Reply[T])) (T, error) {
	result, err := request(ctx, s, received, submit)
	if errors.Is(err, core.ErrTxnConcurrent) && awaitMarkers(ctx, s, id) {
		return request(ctx, s, received, submit)
	}
	return result, err
}

// awaitMarkers returns false if the id is still writing markers after markerWait.
func awaitMarkers(ctx context.Context, s *shard, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, markerWait)
	defer cancel()
	var finished <-chan struct{}
	if s.With(ctx, func(m *machine) { finished = m.Finished(id) }) != nil {
		return false
	}
	select {
	case <-finished:
		return true
	case <-ctx.Done():
		return false
	}
}
