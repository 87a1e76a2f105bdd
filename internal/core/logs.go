package core

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Logs operates on the partitions that this broker leads, for clients that route requests
// themselves. FetchBatches can also read those that it follows. Nothing is proxied.
//
// A partition fails with topology.ErrUnknownTopic if it does not exist, topology.ErrNotLeader,
// topology.ErrUnavailable while the leader has no lease or cannot reach the records, ErrFencedEpoch
// or ErrUnknownEpoch. Only an offset that is certainly outside the log yields *topology.OutOfRange.
type Logs interface {
	// FetchBatches fills in the results of r.Partitions. They are valid until release, which the
	// caller must call unless there is an error.
	FetchBatches(ctx context.Context, c Caller, r BatchFetch) (release func(), err error)
	// FindOffset returns the first record with at least the given timestamp, in milliseconds, or
	// NoOffset. It also accepts TimeLatest and the other special timestamps.
	FindOffset(ctx context.Context, c Caller, p PartitionRef, timestamp int64) (FoundOffset, error)
	// EpochEnd returns an offset above all records of the given and earlier leader epochs, or -1 for
	// an epoch that has not begun. It is the lowest such offset unless this broker lacks history.
	EpochEnd(ctx context.Context, c Caller, p PartitionRef, epoch int32) (topology.Offset, error)
	// DeleteRecords advances the log start to before, or to the high watermark if before is -1. It
	// returns the log start once that is durable on a majority, and retries until ctx ends.
	DeleteRecords(ctx context.Context, c Caller, p PartitionRef, before topology.Offset) (topology.Offset, error)
}

// PartitionRef names a partition.
type PartitionRef struct {
	Topic     string
	Partition topology.Partition
	// LeaderEpoch is the generation version that the client expects, or NoEpoch to accept any.
	LeaderEpoch int32
	// Received is when the request arrived, or zero for now. FindOffset reflects all writes that were
	// acknowledged before it, so the partitions of a request can share one round trip to a quorum.
	Received time.Time
	// ReadCommitted limits FindOffset to the stable offset.
	ReadCommitted bool
}

// NoEpoch is an unknown leader epoch.
const NoEpoch = -1

// Errors for a PartitionRef whose LeaderEpoch is not the current one.
var (
	ErrFencedEpoch  = errors.New("leader epoch is older than the broker's")
	ErrUnknownEpoch = errors.New("leader epoch is newer than the broker's")
)

// BatchFetch reads whole record batches from several partitions.
type BatchFetch struct {
	Partitions []PartitionFetch
	Wait       time.Duration // for MinBytes; a failed partition or a full response ends it early
	MinBytes   int
	MaxBytes   int                  // the first batch of a response may exceed this and its partition's limit
	Lacks      recordbatch.CodecSet // batches in these codecs are decompressed
	SendFile   bool                 // the results may have Files

	// ReadCommitted ends reads at the stable offset, and omits aborted batches but not their markers.
	ReadCommitted bool
	// AsStored keeps the hidden headers and ignores Lacks, for a standby (M12).
	AsStored bool
	// AnyOrder lets the partitions share MaxBytes in random order instead of by Turn.
	AnyOrder bool
	// Followers allows reads from a follower, which may not have the latest committed records yet.
	Followers bool
	// Zone is where the client runs, or empty. It enables PartitionFetch.ReadFrom.
	Zone string
	// MaySkipCheck, if set, reports whether a partition's Files need no verification by this fetch,
	// provided that another read has verified them recently or ClientVerifies is set.
	MaySkipCheck   func(*PartitionFetch) bool
	ClientVerifies bool
	// Session, if set, limits the fetch to the partitions that may have changed.
	Session *FetchSession
}

// FetchSession links successive fetches of one list of partitions, so that the cost of each does not
// depend on the number of idle partitions. One fetch uses it at a time.
type FetchSession struct {
	// Active holds the distinct indexes of the partitions to fetch. The caller lists those that it has
	// added, moved or changed, and those whose last result was not an empty read at the high watermark.
	// FetchBatches adds those that may have changed, and sets no result in the others.
	Active []int
	// State belongs to FetchBatches.
	State interface{ Close() }
}

// Close frees the resources of s, which no fetch may be using.
func (s *FetchSession) Close() {
	if s.State != nil {
		s.State.Close()
		s.State = nil
	}
}

// Active yields the partitions that take part in the fetch.
func (r *BatchFetch) Active() iter.Seq[*PartitionFetch] {
	return func(yield func(*PartitionFetch) bool) {
		if r.Session == nil {
			for i := 0; i < len(r.Partitions) && yield(&r.Partitions[i]); i++ {
			}
			return
		}
		for _, i := range r.Session.Active {
			if !yield(&r.Partitions[i]) {
				return
			}
		}
	}
}

// PartitionFetch is the request and the result for one partition of a BatchFetch.
type PartitionFetch struct {
	PartitionRef
	TopicID  uuid.UUID // if set, a topic with another ID counts as unknown
	Offset   topology.Offset
	MaxBytes int
	Turn     int64 // partitions share the MaxBytes of the fetch in ascending order of Turn

	// ReadFrom, if set, is the broker that the client should use instead: a follower in its zone, or
	// with Err the leader. The result has no records.
	ReadFrom *topology.Ordinal
	// Err invalidates the results below. A partition that already has an error is not read.
	Err                     error
	LogStart, HighWatermark topology.Offset
	Unstable                topology.Offset // HighWatermark minus the stable offset
	Files                   FileRanges      // these precede Batches
	Batches                 [][]byte        // runs of whole batches; the first may begin below Offset
	Next                    topology.Offset // after the last batch, if there is one
}

// Size returns the total length of p.Files and p.Batches.
func (p *PartitionFetch) Size() (n int) {
	for _, run := range p.Batches {
		n += len(run)
	}
	return n + p.Files.Len()
}

// Special timestamps of Logs.FindOffset. The values are Kafka's.
const (
	TimeLatest   = -1 // the high watermark, or the stable offset
	TimeEarliest = -2 // the log start
	TimeMax      = -3 // the first record with the highest timestamp

	TimeEarliestLocal         = -4 // the first offset on the disks
	TimeLatestTiered          = -5 // the last archived offset of a tiered log
	TimeEarliestPendingUpload = -6 // the offset after it
)

// FoundOffset is the result of Logs.FindOffset. Unknown fields are -1.
type FoundOffset struct {
	Offset      topology.Offset
	Timestamp   int64
	LeaderEpoch int32
}

// NoOffset means that no record matches.
var NoOffset = FoundOffset{Offset: -1, Timestamp: -1, LeaderEpoch: NoEpoch}
