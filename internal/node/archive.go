package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/logview"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

func (n *node) makeArchiver() error {
	logs := &archivedLogs{Consumed: n.logs.Consumed(), n: n, pressed: map[topology.Ordinal]time.Time{}}
	logs.witnesses = newStoreWitnesses(n)
	n.archiver = archive.New(archive.Config{
		Store: n.objects, Logs: logs, Cluster: archiveCluster{n},
		Arrived:    func(log topology.LogID) { n.consumers.Wake(log); n.reads.Reader.Advanced(log) },
		CacheBytes: max(n.cfg.ReadMemoryBudget/2, 4<<20),
		Logger:     n.component("archive"), Registerer: n.registry,
	})
	n.logs.Archiver = n.archiver
	n.gossip.HandleCall(diskPressureCall, func(_ context.Context, from topology.Ordinal, _ []byte) ([]byte, error) {
		logs.press(from)
		return nil, nil
	})
	n.runArchiver = parallel(n.archiver.Run, logs.announcePressure, logs.witnesses.run)
	return nil
}

// archives reports whether this broker copies its logs to an object store.
func (n *node) archives() bool { return n.objects != nil && n.featureLevel() >= topology.Level4 }

// withTieringDefaults adds the broker's local limits to the default settings of topics.
func (n *node) withTieringDefaults(c topology.TopicConfig) topology.TopicConfig {
	if n.cfg.LocalRetentionAge > 0 {
		c.RemoteStorage, c.LocalRetentionMS = new(true), milliseconds(n.cfg.LocalRetentionAge)
	}
	if n.cfg.LocalRetentionBytes > 0 {
		c.RemoteStorage, c.LocalRetentionBytes = new(true), &n.cfg.LocalRetentionBytes
	}
	return c
}

// tombstoneHorizon implements compaction.Config.Horizon.
func (n *node) tombstoneHorizon(log topology.LogID, want topology.Offset) topology.Offset {
	if n.featureLevel() < topology.Level4 {
		return want
	}
	return n.archiver.Horizon(log, want)
}

// archiveCluster implements archive.Cluster.
type archiveCluster struct{ n *node }

func (c archiveCluster) ID() uuid.UUID { return c.n.owner.ClusterID() }

func (c archiveCluster) Deleted() []topology.Topic {
	if !c.n.archives() || c.ID() == uuid.Nil {
		return nil
	}
	return c.n.catalogue.Deleted()
}

func (c archiveCluster) Sweeps() bool {
	_, err := c.n.owner.Lead(token.Token(0))
	return err == nil && c.n.archives()
}

func (c archiveCluster) OldestCut(ctx context.Context) (archive.Cut, error) {
	if c.n.backups == nil {
		return archive.Cut{None: true}, nil
	}
	return c.n.backups.Oldest(ctx)
}

// archivedLogs implements archive.Logs.
type archivedLogs struct {
	logview.Consumed
	n         *node
	witnesses *storeWitnesses

	mu      sync.Mutex
	pressed map[topology.Ordinal]time.Time // when each broker last reported disk pressure
}

func (l *archivedLogs) Led() (led []archive.Log) {
	n := l.n
	if n.featureLevel() < topology.Level4 {
		return nil
	}
	for _, t := range n.catalogue.List() {
		policy, _ := n.catalogue.Policy(t.ID)
		log := archive.Log{Retention: archive.Limits{Age: policy.RetentionAge, Bytes: policy.RetentionBytes}, Compacted: policy.Compact}
		log.Local.Age, log.Local.Bytes, log.Tiered = n.catalogue.LocalRetention(&t)
		for p := range topology.Partition(t.Partitions) {
			var err error
			if log.Generation, err = n.owner.Lead(t.PartitionToken(p)); err != nil {
				continue
			}
			if log.ID = t.Log(p); n.objects == nil {
				if _, evicted := l.LogicalStart(log.ID); !evicted {
					continue
				}
			}
			if log.Tiered && l.witnesses != nil {
				l.witnesses.needed.Store(true)
			}
			log.Pressed = log.Tiered && l.isPressed(t.PartitionToken(p))
			led = append(led, log)
		}
	}
	return led
}

func (l *archivedLogs) Info(log topology.LogID) data.LogInfo {
	info := l.Consumed.Info(log)
	info.HighWatermark = max(info.HighWatermark, l.HighWatermark(log))
	return info
}

func (l *archivedLogs) Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	return l.n.txnLogs.Outcomes(ctx, log, from, to)
}

func (l *archivedLogs) ReadRange(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if err := l.CheckCopy(log); err != nil {
		return data.ReadResult{}, buf, err
	}
	if start := l.Store.Info(log).Start; from < start {
		return data.ReadResult{}, buf, &topology.OutOfRange{Start: start, End: to}
	}
	if err := l.Flush(log, to); err != nil { // after a power loss, the archive would differ from the log (A8)
		return data.ReadResult{}, buf, err
	}
	local, buf, err := l.ReadTo(log, from, to, maxBytes, buf)
	if batches := logview.Contiguous(local.Batches, from); err == nil && len(batches) > 0 {
		return data.ReadResult{Batches: batches, Next: batches[len(batches)-1].Header.Next()}, buf, nil
	}
	if l.n.members.IsSingleNode() && err == nil && len(local.Batches) > 0 { // no other copy exists
		return data.ReadResult{Next: local.Batches[0].Header.BaseOffset}, buf, nil
	} else if l.n.members.IsSingleNode() {
		return local, buf, err
	}
	return l.ReadRemote(ctx, log, from, to, maxBytes, buf)
}

func (l *archivedLogs) TimestampBound(log topology.LogID, h recordbatch.Header) (int64, bool) {
	return l.n.coalescer.TimestampBound(log, h)
}

func (l *archivedLogs) Compaction(log topology.LogID) topology.Compaction {
	c := l.Store.Compaction(log)
	for _, gap := range l.Gaps(log, c.Cleaned) {
		if to, lost := l.Lost(log, gap.From); !lost || to < gap.To {
			c.Cleaned = 0
		}
	}
	return c
}

func (l *archivedLogs) LogicalStart(log topology.LogID) (topology.Offset, bool) {
	end := l.n.logs.Evicted().StartsEnd(log)
	return max(end-1, 0), end > 0
}

func (l *archivedLogs) SetLogicalStart(ctx context.Context, log topology.LogID, generation topology.Version, start topology.Offset) error {
	t, ok := l.n.catalogue.ByID(log.Topic)
	if !ok {
		return topology.ErrUnknownTopic
	}
	from := l.n.logs.Evicted().StartsEnd(log)
	if err := l.n.coalescer.SkipTo(ctx, generation, log.Starts(), t.PartitionToken(log.Partition), from, start+1); err != nil {
		return fmt.Errorf("set the logical start of %s/%d to %d: %w", t.Name, log.Partition, start, err)
	}
	return l.SetStart(log.Starts(), min(from, l.Store.Info(log.Starts()).HighWatermark)) // only its end matters
}

const confirmStartTimeout = 10 * time.Second

func (l *archivedLogs) ConfirmStart(ctx context.Context, log topology.LogID, start topology.Offset) error {
	t, ok := l.n.catalogue.ByID(log.Topic)
	if !ok {
		return topology.ErrUnknownTopic
	}
	ctx, cancel := context.WithTimeout(ctx, confirmStartTimeout)
	defer cancel()
	return l.n.starts.Advance(ctx, &t, log.Partition, start)
}

func (l *archivedLogs) MayExpire(log topology.LogID, want topology.Offset) topology.Offset {
	return min(want, l.n.consumers.BeforeRetain(log, want))
}

// MayEvict keeps what a new leader needs to recognize a repeated write: the records above the last
// producer snapshot, and those whose idempotency keys have not expired. It also keeps those above the
// last checkpoint of transactions, which tells an evicted marker from a record that counts as lag.
func (l *archivedLogs) MayEvict(ctx context.Context, log archive.Log, want topology.Offset) (topology.Offset, error) {
	if shared, err := l.witnesses.confirm(log.ID); !shared {
		return 0, err
	}
	want = min(want, l.n.coalescer.SaveProducers(log.ID, log.Generation, want))
	if saved, err := l.n.txnLogs.CompactionLimit(ctx, log.ID, want); err == nil {
		want = saved
	} else if !log.Pressed { // free space matters more than an exact lag
		return 0, err
	}
	at, err := l.OffsetForTime(log.ID, time.Now().Add(-l.n.cfg.IdempotencyWindow))
	var buf []byte
	for err == nil && at < want {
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

// diskPressureCall has an empty request and response. Only leaders evict, so a broker whose disk is
// filling tells all of them.
const diskPressureCall = "archive/pressure"

const (
	pressureInterval = time.Second
	pressureTTL      = 3 * pressureInterval
	// maxPressureBytes is the free space from which no disk is under pressure, however large it is.
	maxPressureBytes = 5 << 30
)

// announcePressure reports while less than a tenth of the disk is left for produce requests.
func (l *archivedLogs) announcePressure(ctx context.Context) error {
	for wait.Sleep(ctx, pressureInterval) {
		if u := l.DiskUsage(); !l.n.archives() || !u.Full && u.Free-u.Kept >= min(u.Total/10, maxPressureBytes) {
			continue
		}
		l.press(l.n.members.Self())
		calls, cancel := context.WithTimeout(ctx, pressureInterval)
		var sent sync.WaitGroup
		for _, peer := range (cluster{l.n}).Live() {
			sent.Go(func() { _, _ = l.n.gossip.Call(calls, peer, diskPressureCall, nil) }) // the next round repeats it
		}
		sent.Wait()
		cancel()
	}
	return nil
}

func (l *archivedLogs) press(broker topology.Ordinal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pressed[broker] = time.Now()
}

// isPressed reports whether a replica of the range that contains start is under disk pressure.
func (l *archivedLogs) isPressed(start token.Token) bool {
	route, _ := l.n.owner.Route(start)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range route.Generation.Replicas {
		if time.Since(l.pressed[r.Ordinal]) < pressureTTL {
			return true
		}
	}
	return false
}
