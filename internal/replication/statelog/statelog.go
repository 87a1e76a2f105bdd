// Package statelog runs replicated state machines on the partitions of an internal topic. A key's
// token selects a partition, and the leader of that partition runs its Machine.
//
// A Machine lives for one generation of its partition's range (K1, K2, K5):
//
//  1. Once this broker holds the lease, a Shard replays the log through Apply and calls Start.
//  2. A request changes the state at once and adds records for the change to the journal.
//  3. The Shard appends those records in that generation only, and repeats a failed append.
//  4. The journal holds a response until all earlier records are written. No client therefore
//     learns of a change that a failover could undo. It holds outgoing calls (journal.Effect)
//     likewise, and the Shard repeats each until it succeeds.
//  5. When the generation ends, the Shard calls Close and discards the Machine.
//
// Applying changes only after the write would need a second, tentative state to validate later
// requests against. Here nothing is ever rolled back.
package statelog

import (
	"context"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Machine is a pure state machine: it has no clock, I/O or locks, so test/sim can drive it.
type Machine interface {
	Journal() *journal.Journal
	// Apply replays a stored record.
	Apply(record []byte) error
	// Start ends the replay.
	Start(now time.Time)
	// NextTick returns when Tick is due, or the zero time if no timer is running.
	NextTick() time.Time
	Tick(now time.Time)
	// Bytes estimates the memory of the state.
	Bytes() int
	// Close fails all waiting requests with err.
	Close(err error)
}

// Config holds the dependencies of a Driver. All but Gate and Logger are required.
type Config struct {
	Self     topology.Ordinal
	Cluster  Cluster
	Logs     Logs
	Appender Appender
	// ReadLog reads a log, taking the ranges that are missing locally from other replicas.
	ReadLog func(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	Gate    *Gate // see Decide
	Logger  zerolog.Logger
}

// Cluster reports leadership and carries calls to peers.
type Cluster interface {
	Leader(start token.Token) (topology.Ordinal, error)
	// Lead returns the generation in which this broker leads the range of start.
	Lead(start token.Token) (topology.Version, error)
	// Serve is like Lead, but also requires the lease (P8).
	Serve(start token.Token) (topology.Version, error)
	// Begin returns where that generation begins in log, and whether the earlier records are here.
	Begin(log topology.LogID, start token.Token) (begin topology.Offset, complete bool)
	// Changed returns a channel that is closed at the next change of leadership.
	Changed() <-chan struct{}
	Live() []topology.Ordinal
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Logs is the local log store.
type Logs interface {
	Info(log topology.LogID) data.LogInfo
	SetStart(log topology.LogID, start topology.Offset) error
}

// Appender writes records to an internal log in the given generation only. Calls are ordered, even
// after one has failed with an unknown outcome.
type Appender interface {
	AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// Spec describes one kind of state machine.
type Spec[M Machine] struct {
	Name  string // for errors, such as "a Kafka group"
	Topic topology.Topic
	New   func(topology.Partition) M // returns a Machine without state
	// Perform makes one attempt at the Call of a journal.Effect, within the deadline of ctx. After an
	// error it is called again. It is optional for machines without effects.
	Perform func(ctx context.Context, call any) error
	// KeepsHistory leaves snapshots to the journal alone, for a machine whose clients follow its changes.
	KeepsHistory bool
}

// Driver runs one Shard for each partition of a topic. It is safe for concurrent use.
type Driver[M Machine] struct {
	topic  topology.Topic
	shards []*Shard[M]
}

// New returns a Driver, which serves while Run is running.
func New[M Machine](cfg Config, spec Spec[M]) *Driver[M] {
	d := &Driver[M]{topic: spec.Topic}
	for p := range topology.Partition(spec.Topic.Partitions) {
		d.shards = append(d.shards, NewShard(&cfg, &spec, p))
	}
	return d
}

// NewShard returns the Shard of one partition, for an owner that opens them on demand. It serves
// while Run is running.
func NewShard[M Machine](cfg *Config, spec *Spec[M], p topology.Partition) *Shard[M] {
	return &Shard[M]{
		cfg: cfg, spec: spec, log: spec.Topic.Log(p), token: spec.Topic.PartitionToken(p), wake: make(chan struct{}, 1),
		attempts: make(chan struct{}, maxAttempts), sampled: cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 3, Period: time.Minute}),
	}
}

// Run loads the machines that this broker leads, fires their timers and writes their records until
// ctx ends.
func (d *Driver[M]) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range d.shards {
		wg.Go(func() { s.Run(ctx) })
	}
	wg.Wait()
}

// Shards returns all shards, in the order of their partitions.
func (d *Driver[M]) Shards() []*Shard[M] { return d.shards }

// ShardOf returns the shard that holds key.
func (d *Driver[M]) ShardOf(key string) *Shard[M] {
	return d.shards[d.topic.PartitionOf(token.OfString(key))]
}
