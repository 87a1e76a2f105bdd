// Package archiveview presents a running broker to the archiver, the backups and the claim on the store:
// which logs it leads, how their records are read, and how far they may be evicted. Those packages
// declare the interfaces, and document the methods, that the types here implement.
package archiveview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
	"github.com/skeinmq/skein/internal/views/logview"
	"github.com/skeinmq/skein/internal/views/retention"
)

// Config holds the components of the broker. All are required.
type Config struct {
	Views        *logview.Sources
	Topics       *topics.Catalogue
	Owner        *ownership.Runner
	Writer       *producing.Coalescer
	Transactions *txnlog.Service
	Calls        *call.Set

	Live, Replicas func() []topology.Ordinal                            // see claim.Cluster
	ConfirmLed     func(context.Context, []topology.GenerationID) error // see backup.Ring
	// IsFilling reports whether a replica of a range has little disk space left.
	IsFilling func(start token.Token) bool
	// Incomplete lists the logs that this broker leads without having all of their records.
	Incomplete func() []topology.LogID
	// AdvanceStart makes a local start durable on a quorum (P9).
	AdvanceStart func(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error
	// BeforeRetain returns how far retention may go now.
	BeforeRetain func(log topology.LogID, want topology.Offset) topology.Offset
	// KeepSharedKeys lowers want to the first record whose shared key has not expired.
	KeepSharedKeys func(log topology.LogID, want topology.Offset) topology.Offset

	IdempotencyWindow time.Duration
}

// Logs implements archive.Logs.
type Logs struct {
	logview.Consumed
	cfg Config
}

// New returns the logs of a broker.
func New(cfg Config) *Logs { return &Logs{cfg.Views.Consumed(), cfg} }

func (l *Logs) Led() (led []archive.Log) {
	incomplete := map[topology.LogID]bool{}
	for _, log := range l.cfg.Incomplete() {
		incomplete[log] = true
	}
	for _, t := range l.cfg.Topics.List() {
		isCurrent := l.cfg.Topics.HasCaughtUp(t.Name) // before the limits are read (P21)
		policy, _ := l.cfg.Topics.Policy(t.ID)
		log := archive.Log{Compacted: policy.Compact}
		if isCurrent {
			log.Retention = archive.Limits{Age: policy.RetentionAge, Bytes: policy.RetentionBytes}
		}
		log.Local.Age, log.Local.Bytes, log.Tiered = l.cfg.Topics.LocalRetention(&t)
		if log.Tiered && log.Retention.Age > 0 && retention.WaitsForGroups(&t) { // what groups hold needs no disk (P21)
			log.Local.Age = min(cmp.Or(log.Local.Age, log.Retention.Age), log.Retention.Age)
		}
		for p := range topology.Partition(t.Partitions) {
			var err error
			if log.Generation, err = l.cfg.Owner.Lead(t.PartitionToken(p)); err != nil {
				continue
			}
			if log.ID = t.Log(p); !l.cfg.Views.HasArchive {
				if _, evicted := l.LogicalStart(log.ID); !evicted {
					continue
				}
			}
			log.Incomplete = incomplete[log.ID]
			if log.Tiered {
				route, _ := l.cfg.Owner.Route(t.PartitionToken(p))
				log.Replicas = route.Generation.Replicas
				log.Pressed = l.cfg.IsFilling(t.PartitionToken(p))
			}
			led = append(led, log)
		}
	}
	return led
}

func (l *Logs) Generation(log topology.LogID) topology.Version {
	t, ok := l.cfg.Topics.ByID(log.Topic)
	if !ok {
		return 0
	}
	route, _ := l.cfg.Owner.Route(t.PartitionToken(log.Partition))
	return route.Generation.Version
}

func (l *Logs) Info(log topology.LogID) data.LogInfo {
	info := l.Consumed.Info(log)
	info.HighWatermark = max(info.HighWatermark, l.HighWatermark(log))
	return info
}

func (l *Logs) Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	return l.cfg.Transactions.Outcomes(ctx, log, from, to)
}

func (l *Logs) ReadRange(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if err := l.CheckCopy(log); err != nil {
		return data.ReadResult{}, buf, err
	}
	if start := l.Store.Info(log).Start; from < start {
		return data.ReadResult{}, buf, &topology.OutOfRange{Start: start, End: to}
	}
	if err := l.Flush(log, to); err != nil { // after a power loss, the archive would differ from the log (A8)
		return data.ReadResult{}, buf, err
	}
	res, buf, err := anycopy.Read(ctx, l, log, from, to, maxBytes, buf)
	if errors.Is(err, anycopy.ErrGap) && l.cfg.Views.Remote().HasOnlyCopy(log) {
		for _, gap := range l.Gaps(log, 0) {
			if gap.From <= from && from < gap.To {
				return data.ReadResult{Next: min(gap.To, to)}, buf, nil
			}
		}
	}
	return data.ReadResult{Batches: res.Batches, Next: res.Next}, buf, err
}

func (l *Logs) TimestampBound(log topology.LogID, h recordbatch.Header) (int64, bool) {
	return l.cfg.Writer.TimestampBound(log, h)
}

func (l *Logs) Compaction(log topology.LogID) topology.Compaction {
	c := l.Store.Compaction(log)
	for _, gap := range l.Gaps(log, c.Cleaned) {
		if to, lost := l.Lost(log, gap.From); !lost || to < gap.To {
			c.Cleaned = 0
		}
	}
	return c
}

func (l *Logs) LogicalStart(log topology.LogID) (topology.Offset, bool) {
	end := l.cfg.Views.Evicted().StartsEnd(log)
	return max(end-1, 0), end > 0
}

func (l *Logs) SetLogicalStart(ctx context.Context, log topology.LogID, generation topology.Version, start topology.Offset) error {
	t, ok := l.cfg.Topics.ByID(log.Topic)
	if !ok {
		return topology.ErrUnknownTopic
	}
	from := l.cfg.Views.Evicted().StartsEnd(log)
	if err := l.cfg.Writer.SkipTo(ctx, generation, log.Starts(), t.PartitionToken(log.Partition), from, start+1); err != nil {
		return fmt.Errorf("set the logical start of %s/%d to %d: %w", t.Name, log.Partition, start, err)
	}
	return l.SetStart(log.Starts(), min(from, l.Store.Info(log.Starts()).HighWatermark)) // only its end matters
}

const confirmStartTimeout = 10 * time.Second

func (l *Logs) ConfirmStart(ctx context.Context, log topology.LogID, start topology.Offset) error {
	t, ok := l.cfg.Topics.ByID(log.Topic)
	if !ok {
		return topology.ErrUnknownTopic
	}
	ctx, cancel := context.WithTimeout(ctx, confirmStartTimeout)
	defer cancel()
	return l.cfg.AdvanceStart(ctx, &t, log.Partition, start)
}

func (l *Logs) MayExpire(log topology.LogID, want topology.Offset) topology.Offset {
	return min(want, l.cfg.BeforeRetain(log, want))
}

// MayEvict keeps what a new leader needs to recognize a repeated write: the records above the last
// producer snapshot, and those whose idempotency keys have not expired. It also keeps those above the
// last checkpoint of transactions, which tells an evicted marker from a record that counts as lag.
func (l *Logs) MayEvict(ctx context.Context, log archive.Log, want topology.Offset) (topology.Offset, error) {
	want = min(want, l.cfg.Writer.SaveProducers(log.ID, log.Generation, want))
	if saved, err := l.cfg.Transactions.CompactionLimit(ctx, log.ID, want); err == nil {
		want = saved
	} else if !log.Pressed { // free space matters more than an exact lag
		return 0, err
	}
	want = l.cfg.KeepSharedKeys(log.ID, want)
	at, err := l.OffsetForTime(log.ID, time.Now().Add(-l.cfg.IdempotencyWindow))
	var buf []byte
	for err == nil && at < want {
		at = l.SkipUnkeyed(ctx, log.ID, at, want)
		if at == want {
			break
		}
		var r data.ReadResult
		if r, buf, err = l.ReadRange(ctx, log.ID, at, want, 256<<10, buf); err != nil || r.Next <= at {
			return at, err
		}
		for _, b := range r.Batches {
			if b.Header.Idempotent() {
				return min(want, b.Header.BaseOffset), nil
			}
		}
		at = r.Next
	}
	return want, err
}
