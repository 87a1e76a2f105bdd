// Package logview decides which records and offsets of a log each service sees. The store knows only
// its own disk. A view adds what the cluster knows, and each builds on the one before:
//
//   - Led adds the bounds that the latest decision gave a log, and reads from other replicas. Its
//     searches and sizes include the records that this broker lacks (P19), and use TimeIndexes (P20).
//   - Consumed reports the tail that a new leader lacks as missing (P2), and hides a compacted copy that
//     may hold deleted keys (C5).
//   - Client extends a log down to its logical start. Evicted reads that part from the archive (A3).
//
// Producers, Transactions and Searched adapt these views for deduplication, for Kafka transactions and
// for HTTP transactions. All views are safe for concurrent use.
package logview

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/ownership"
)

// Sources are the components that the views combine. Some of them are built on a view themselves, so
// a field may be set after a view was created, but all are set before any is used.
type Sources struct {
	Self        topology.Ordinal
	Store       *data.Store
	Topics      Topics
	Ownership   Ownership
	Replication Replication
	Peers       Peers
	Archiver    *archive.Archiver
	Times       *TimeIndexes
	Retention   *Retention
	HasArchive  bool                                                // archive-url is set
	Serve       func(start token.Token) (topology.Version, error)   // fails without the lease (P8)
	CheckCopy   func(ctx context.Context, log topology.LogID) error // fails if it may hold deleted keys (C5)

	deleted  deletedOffsets
	slowPeer atomic.Pointer[topology.Ordinal] // see Remote.liveHolders
}

// Topics is the topic catalog.
type Topics interface {
	ByID(id uuid.UUID) (topology.Topic, bool)
	Layout(id uuid.UUID) topology.Layout // 0 if the topic is unknown
	LocalRetention(t *topology.Topic) (age time.Duration, bytes int64, tiered bool)
}

// Ownership is implemented by *ownership.Runner.
type Ownership interface {
	Route(start token.Token) (ownership.Route, bool)
	Holders(of token.Range) []topology.Ordinal
}

// Replication is implemented by *replication.Runner.
type Replication interface {
	Inherited(log topology.LogID, layout topology.Layout) (_ topology.LogEnd, leads bool)
	DecidedEnd(log topology.LogID, layout topology.Layout) (_ topology.LogEnd, replicates bool)
	BeginIn(log topology.LogID, at token.Token, gen topology.Version) (topology.Offset, bool)
	Lost(log topology.LogID, at topology.Offset) (to topology.Offset, lost bool)
	HasInternalLogs(start token.Token) bool
}

// Peers reads the logs of other brokers.
type Peers interface {
	IsHostUp(o topology.Ordinal) bool
	StreamFile(ctx context.Context, peers []topology.Ordinal, id *topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (interbroker.StreamResult, []byte, error)
}

// Led extends the store with the offsets that a new leader may still be missing (P2).
type Led struct {
	*data.Store
	src *Sources
}

// Led returns the view of that name, as the following methods do.
func (s *Sources) Led() Led           { return Led{s.Store, s} }
func (s *Sources) Consumed() Consumed { return Consumed{s.Led()} }
func (s *Sources) Client() Client     { return Client{s.Consumed(), s.Evicted()} }
func (s *Sources) Evicted() Evicted   { return Evicted{s} }
func (s *Sources) Searched() Searched { return Searched{s.Store, s.Evicted()} }
func (s *Sources) Remote() Remote     { return Remote{s} }

// Begin returns the first offset of log in the generation that this broker leads.
func (l Led) Begin(log topology.LogID) (topology.Offset, bool) {
	decided, leads := l.inherited(log)
	return decided.End, leads
}

// inherited returns zero bounds on a follower.
func (l Led) inherited(log topology.LogID) (_ topology.LogEnd, leads bool) {
	if layout := l.src.Topics.Layout(log.Topic); layout != 0 {
		return l.src.Replication.Inherited(log, layout)
	}
	return topology.LogEnd{}, false
}

// ReplayEnd returns the offset up to which a new leader must replay an internal log before it serves
// the state, and whether the records below it are present locally.
func (l Led) ReplayEnd(log topology.LogID, start token.Token) (topology.Offset, bool) {
	begin, leads := l.Begin(log)
	return l.withoutLostTail(log, begin), leads && l.src.Replication.HasInternalLogs(start)
}

// DecidedEnd returns the decided bounds of a log that this broker replicates.
func (l Led) DecidedEnd(log topology.LogID, layout topology.Layout) (topology.LogEnd, bool) {
	e, ok := l.src.Replication.DecidedEnd(log, layout)
	e.End = l.withoutLostTail(log, e.End)
	return e, ok
}

// withoutLostTail lowers end to the local end if the offsets in between are lost for good (P4).
func (l Led) withoutLostTail(log topology.LogID, end topology.Offset) topology.Offset {
	if held := l.Info(log).HighWatermark; held < end {
		if to, lost := l.Lost(log, held); lost && to >= end {
			return held
		}
	}
	return end
}

// Lost returns the end of the permanently lost offset range that starts at the given offset.
func (l Led) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return l.src.Replication.Lost(log, at)
}
