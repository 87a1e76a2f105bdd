package archive

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/claim"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
)

const (
	stepInterval   = time.Second
	idleInterval   = 30 * time.Second // replaces stepInterval without a store
	maxRetryDelay  = 30 * time.Second
	requestTimeout = 2 * time.Minute
	concurrentLogs = 16 // per loop
	// warnInterval is how long work must have failed before it is worth a warning, and the least time
	// between two. Briefer failures are routine, as during a leader change.
	warnInterval = 30 * time.Second
)

// An Archiver uploads, evicts, expires and deletes the records of the logs that this broker leads,
// and reads them back. A log has two starts and two ends:
//
//	logical start      local start       archived end      high watermark
//	      |<-- store only -->|<---- both ---->|<-- disks only -->|
//
// Two loops visit every log about once a second. The first moves the starts, and never waits for
// the store (A6). The second begins a transfer, which makes the requests that the log needs:
//
//  1. List the log's objects, once per generation and again after any surprise (A2).
//  2. Upload from the archived end, if enough is pending, something waits for it (A1), or the
//     store has lost objects (A20).
//  3. List the objects that an eviction relies on (A4).
//  4. Upload a base of a compacted log (A10), and delete what nothing needs (A7).
//
// The local start is the log start of P9, so replication, repair and scaling copy only the local
// window without knowing of the archive. A manifest of objects in a replicated log was rejected: it
// would be a second account of the store's contents, which could disagree with the store.
type Archiver struct {
	cfg      Config
	metrics  *metrics
	cache    *cache
	sweeper  *sweeper
	encoders *encoders
	small    *rate.Limiter // rations the uploads below smallBytes
	starts   [64]startLock
	wake     chan struct{} // has the second loop run early
	epoch    int64         // of the claim; only refresh uses it
	warnings zerolog.Sampler
	trouble  atomic.Pointer[error] // of a log whose transfers keep failing; nil if there is none

	mu   sync.RWMutex
	logs map[topology.LogID]*ledLog
}

// New returns an Archiver.
func New(cfg Config) *Archiver {
	cfg.CacheBytes, cfg.UploadBytes = cmp.Or(cfg.CacheBytes, 32<<20), cmp.Or(cfg.UploadBytes, 8<<20)
	cfg.CleanInterval = cmp.Or(cfg.CleanInterval, 5*time.Minute)
	if cfg.Age == nil {
		cfg.Age = time.Since
	}
	a := &Archiver{cfg: cfg, encoders: newEncoders(cfg.MemoryLimit), wake: make(chan struct{}, 1)}
	a.small = rate.NewLimiter(rate.Every(smallInterval), smallBurst)
	a.warnings = &zerolog.BurstSampler{Burst: 1, Period: warnInterval}
	a.metrics = newMetrics(cfg.Registerer, a.Totals, a.encoders)
	a.cache, a.sweeper = newCache(&a.cfg), &sweeper{cfg: &a.cfg, loading: make(chan struct{}, 1)}
	return a
}

// Run works until ctx ends.
func (a *Archiver) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	interval := idleInterval
	if a.cfg.Store != nil {
		interval = stepInterval
		loops.Go(func() { a.runTransfers(ctx) })
		loops.Go(func() { a.cache.run(ctx) })
		loops.Go(func() {
			for succeeded := time.Now(); wait.Sleep(ctx, min(a.cfg.CleanInterval, idleInterval)); {
				a.encoders.freeIdle()
				if err := a.sweeper.step(ctx); err != nil {
					a.report(ctx, "delete", topology.LogID{}, err, succeeded)
				} else {
					succeeded = time.Now()
				}
			}
		})
	}
	for {
		began := time.Now()
		a.refresh()
		listing := time.Since(began)
		var steps errgroup.Group
		steps.SetLimit(concurrentLogs)
		for _, l := range a.ledLogs() {
			if !a.plan(l) {
				l.retainedAt = began
				continue
			}
			steps.Go(func() error {
				if err := a.moveStarts(ctx, l); err != nil {
					a.report(ctx, "retain", l.id, err, l.retainedAt)
				} else {
					l.retainedAt = began
				}
				return nil
			})
		}
		_ = steps.Wait() // the steps report their errors
		a.wakeTransfers()
		if !wait.Sleep(ctx, max(interval, 100*listing)) { // very many partitions get fewer steps
			return nil
		}
	}
}

// refresh adopts the current leaderships and settings.
func (a *Archiver) refresh() {
	led, before := a.cfg.Logs.Led(), a.epoch
	a.epoch = a.cfg.Claim.Epoch()
	logs := make(map[topology.LogID]*ledLog, len(led))
	for _, settings := range led {
		l := a.ledLogs()[settings.ID]
		if l == nil || l.generation != settings.Generation {
			l = &ledLog{id: settings.ID, generation: settings.Generation, since: time.Now(), retainedAt: time.Now()}
		}
		l.mu.Lock()
		if a.epoch != before {
			l.stale, l.retryAt = true, time.Time{}
		}
		l.settings, logs[l.id] = settings, l
		l.mu.Unlock()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.logs = logs
}

// ledLogs returns an immutable map.
func (a *Archiver) ledLogs() map[topology.LogID]*ledLog {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.logs
}

// lookup returns nil unless the last step found this broker leading the log's current generation (A2).
func (a *Archiver) lookup(log topology.LogID) *ledLog {
	if l := a.ledLogs()[log]; l != nil && l.generation == a.cfg.Logs.Generation(log) {
		return l
	}
	return nil
}

func (a *Archiver) wakeTransfers() {
	wait.Signal(a.wake)
}

// report counts and logs the failure of background work, which is always retried. It has not
// succeeded since the given time.
func (a *Archiver) report(ctx context.Context, operation string, log topology.LogID, err error, since time.Time) {
	if ctx.Err() != nil {
		return
	}
	level := zerolog.DebugLevel
	if time.Since(since) >= warnInterval && a.warnings.Sample(zerolog.WarnLevel) {
		level = zerolog.WarnLevel
	}
	a.metrics.errors.WithLabelValues(operation).Inc()
	a.cfg.Logger.WithLevel(level).Err(err).Str("operation", operation).Stringer("log", log).Msg("archiving failed; will retry")
}

// Troubles describes a store that has kept failing for the cluster status.
func (a *Archiver) Troubles() []topology.Trouble {
	err := a.trouble.Load()
	if err == nil {
		return nil
	}
	return []topology.Trouble{{
		What: "it cannot archive records: " + (*err).Error(),
		Do:   "Check the object store and the broker's access to it. Until it works, the disks keep what they would evict.",
	}}
}

// bounds returns the logical and the local start of a log.
func (a *Archiver) bounds(log topology.LogID) (start, local topology.Offset) {
	local = a.cfg.Logs.Info(log).Start // first, because a log has a logical start before it is evicted
	if start, ok := a.cfg.Logs.LogicalStart(log); ok {
		return start, max(start, local)
	}
	return local, local
}

// State returns the extent of a log's archive. Unless this broker leads the log and knows its objects,
// it returns only the evicted offsets, and false.
func (a *Archiver) State(log topology.LogID) (s State, known bool) {
	if l := a.lookup(log); l != nil {
		l.mu.Lock()
		if known = l.listed && !l.diverged; known && !l.needsBase() {
			s = State{End: l.end, Base: l.base}
		}
		l.mu.Unlock()
	}
	start, local := a.bounds(log) // second, because retention moves the end past offsets that no object holds
	s.Start, s.End = start, max(s.End, local)
	return s, known
}

// Backlog returns the size of a log from an offset on, and about when that offset was appended. For an
// evicted offset, both are those of the end of its object. They are zero if the log cannot be read.
func (a *Archiver) Backlog(log topology.LogID, from topology.Offset) (bytes int64, since time.Time) {
	local := a.cfg.Logs.Info(log).Start
	if l := a.lookup(log); l != nil && from < local {
		l.mu.Lock()
		for i := l.search(from); i < len(l.cover) && from < local; i++ {
			o := l.cover[i]
			if since.IsZero() {
				since = time.UnixMilli(o.MaxAppendTime)
			}
			if from <= o.First {
				bytes += l.cover.newBytes(i)
			}
			from = o.Next
		}
		l.mu.Unlock()
	}
	rest, appended, _ := a.cfg.Logs.Backlog(log, from)
	if since.IsZero() {
		since = appended
	}
	return bytes + rest, since
}

// Recheck reports that the store has no object for an offset of a log (A20). Unless the leader knows
// that, it lists the log again. It then uploads what the disks still have.
func (a *Archiver) Recheck(log topology.LogID, missing topology.Offset) {
	l := a.lookup(log)
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.search(missing); i < len(l.cover) && l.cover[i].First <= missing {
		l.stale = true
	}
	l.repairTo = max(l.repairTo, missing+1)
	a.wakeTransfers()
}

// Horizon returns the highest offset up to want below which compaction may remove tombstones (A9).
func (a *Archiver) Horizon(log topology.LogID, want topology.Offset) topology.Offset {
	if start, local := a.bounds(log); start < local {
		return 0 // compaction has not seen the evicted records, which the tombstones may delete
	}
	if a.cfg.Store == nil {
		return want
	}
	l := a.lookup(log)
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.horizon = want; !l.listed || l.diverged {
		return 0
	}
	return min(want, l.end)
}

// ArchivedEnds returns the highest archived offset of each partition of a topic, for a recovery that
// must not assign it again (O17). It lists the store.
func (a *Archiver) ArchivedEnds(ctx context.Context, topic uuid.UUID) (map[topology.Partition]topology.Offset, error) {
	if a.cfg.Store == nil {
		return nil, nil
	}
	stored, err := a.cfg.Store.List(ctx, topicPrefix(topic))
	// A recovery has no majority to confirm the claim, so only a store that is known to be wrong stops it.
	if verdict := a.cfg.Claim.Confirm(ctx); errors.Is(verdict, claim.ErrOtherStore) {
		return nil, verdict
	}
	ends := map[topology.Partition]topology.Offset{}
	for _, s := range stored {
		dir, name, _ := strings.Cut(strings.TrimPrefix(s.Key, topicPrefix(topic)), "/")
		p, err := strconv.ParseUint(dir, 10, 31)
		if o, ok := parseName(name); ok && err == nil {
			ends[topology.Partition(p)] = max(ends[topology.Partition(p)], o.Next)
		}
	}
	return ends, err
}

// CountExpired returns how many evicted offsets of a log are beyond the limits of p. local is that
// number for the local copy.
func (a *Archiver) CountExpired(log topology.LogID, p data.Policy, local int64) (int64, error) {
	start, end := a.bounds(log)
	if local == 0 && start < end {
		l, err := a.listed(log)
		if err != nil {
			return 0, err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		end = min(end, l.expired(Limits{p.RetentionAge, p.RetentionBytes}, a.cfg.Age))
	}
	return int64(max(0, end-start)), nil
}
