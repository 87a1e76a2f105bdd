package archive

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

// Limits are retention limits. Zero or less means unlimited.
type Limits struct {
	Age   time.Duration
	Bytes int64
}

// Log is a partition that this broker leads, with its topic's settings.
type Log struct {
	ID         topology.LogID
	Generation topology.Version
	Replicas   []topology.Replica
	Retention  Limits // of the whole log
	Tiered     bool   // archived records may leave the disks
	Local      Limits // of the local copy, if Tiered
	Pressed    bool   // a replica is running out of disk space
	Compacted  bool
	Incomplete bool // the local copy lacks records, so its size and age are not those of the other replicas
}

// Logs gives access to the partitions that this broker leads.
type Logs interface {
	committed.Source
	// Led returns the logs that this broker leads.
	Led() []Log
	// Generation returns the version of a log's current generation, whichever broker leads it.
	Generation(log topology.LogID) topology.Version
	// Info describes the local copy, with the high watermark of the quorum.
	Info(log topology.LogID) data.LogInfo
	// Backlog and SetStart are those of data.Store.
	Backlog(log topology.LogID, from topology.Offset) (bytes int64, since time.Time, _ error)
	SetStart(log topology.LogID, start topology.Offset) error
	// Expired returns offsets from the local start on that are outside the limits of p, whichever
	// replicas hold them (P21).
	Expired(ctx context.Context, log topology.LogID, p data.Policy) (_ data.OffsetRange, exact bool, _ error)
	// ReadRange returns verified batches from one that contains from up to at most to, from any
	// replica. Without batches, the offsets below Next are lost for good (P4).
	ReadRange(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// TimestampBound returns a close upper bound of the timestamps in a batch that this broker appended,
	// if it knows one without decoding.
	TimestampBound(log topology.LogID, h recordbatch.Header) (ms int64, ok bool)
	// Compaction returns the progress of the local copy. Cleaned is 0 while the copy has gaps.
	Compaction(log topology.LogID) topology.Compaction

	// LogicalStart returns the committed logical start, or false if the log has none (A3).
	LogicalStart(log topology.LogID) (topology.Offset, bool)
	// SetLogicalStart raises the logical start on a quorum, unless the generation has ended.
	SetLogicalStart(ctx context.Context, log topology.LogID, generation topology.Version, start topology.Offset) error
	// ConfirmStart makes a local start durable on a quorum (P9).
	ConfirmStart(ctx context.Context, log topology.LogID, start topology.Offset) error
	// MayExpire and MayEvict return the highest offset up to want that the logical or the local start
	// may reach now. They prepare for want in the background.
	MayExpire(log topology.LogID, want topology.Offset) topology.Offset
	MayEvict(ctx context.Context, log Log, want topology.Offset) (topology.Offset, error)
}

// Cluster is what deletion needs to know (A7).
type Cluster interface {
	ID() uuid.UUID
	// Deleted returns the tombstones of the topic catalog.
	Deleted() []topology.Topic
	// Sweeps reports whether this broker removes the objects of deleted topics. Usually one does.
	Sweeps() bool
	OldestCut(ctx context.Context) (Cut, error)
	// NewestCut returns the time of the newest backup that this broker knows of, or zero.
	NewestCut() time.Time
}

// Claim reports whether the store is the cluster's own (A19). Its methods are those of claim.Store.
type Claim interface {
	Confirm(ctx context.Context) error
	Shared(replicas []topology.Replica) error
	Epoch() int64
}

// Owned runs read, which draws conclusions from the store's contents, between two confirmations of
// the claim. A volume that is mounted or unmounted meanwhile fails one of them.
func Owned(ctx context.Context, claim Claim, read func() error) error {
	if err := claim.Confirm(ctx); err != nil {
		return err
	}
	if err := read(); err != nil {
		return err
	}
	return claim.Confirm(ctx)
}

// Config configures an Archiver. Claim, Logs and Cluster are required.
type Config struct {
	// Store is nil if the broker has no archive. The Archiver then only applies retention to the logs
	// that were tiered earlier. Put and Delete must fail unless Claim holds.
	Store   objectstore.Store
	Claim   Claim
	Logs    Logs
	Cluster Cluster
	// Arrived is called when a Read that returned ErrPending may succeed. It must not block.
	Arrived func(log topology.LogID)

	// Age returns the age of an append time, for retention; default time.Since.
	Age func(time.Time) time.Duration

	CacheBytes int64 // for blocks that consumers read; default 32 MiB
	// UploadBytes is the unarchived size at which a log is uploaded; default 8 MiB.
	UploadBytes int64
	// MemoryLimit is that of the process, or 0. Uploads use up to an eighth of it (see newEncoders).
	MemoryLimit int64
	// CleanInterval is the time between searches for deletable objects; default 5 minutes.
	CleanInterval time.Duration

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}
