package data

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/vfs"
	"golang.org/x/sync/errgroup"
)

// Types of the subpackages that callers use.
type (
	OffsetRange = span.Range
	Span        = span.Span
	DiskUsage   = diskspace.Usage
)

// Store holds the logs of one data directory, and coordinates the parts that the package comment
// lists. Its methods are safe for concurrent use.
//
// Locks are taken in this order:
//
//  1. checkpointer.flushMu: one checkpoint, truncation, group of fills, swap or repair at a time.
//  2. writeState.commitMu: one group commit at a time. A direct commit only tries flushMu under it.
//  3. The build lock of an index.Index, while it is loaded or saved.
//  4. log.mu: what readers see of one log.
//  5. Any one of logTable.logsMu, logEvents.suspectMu and the locks of index.Index, segment.Cache and
//     diskspace.Reserve.
//
// Group commits and checkpoints sync without log.mu, so reads do not wait for them.
type Store struct {
	*env
	db          checkpoint.DB
	logs        *logTable
	writes      *writeState
	checkpoints *checkpointer
	committer   *committer
	truncator   *truncator
	repairer    *repairer
	filler      *filler
	retention   *retention
	compactor   *compactor

	report  RecoveryReport
	unclean bool // see UncleanReboot
}

// env holds the settings and services that all parts share. It has no methods, and its fields are
// constant after Open.
type env struct {
	cfg     Config
	fs      vfs.FS
	dir     segment.Dir
	files   *segment.Cache
	tails   *tailCache
	reserve *diskspace.Reserve
	logger  zerolog.Logger
	metrics *metrics
	events  *logEvents
}

// Open opens or creates a data directory and recovers it. Report describes what recovery found.
// Open starts no goroutine. It fails if the directory is inaccessible or of a newer version.
func Open(cfg Config) (*Store, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.OS{}
	}
	e := &env{cfg: cfg, fs: cfg.FS, dir: segment.NewDir(cfg.FS, cfg.Dir), logger: cfg.Logger.With().Str("component", "data").Logger()}
	s := &Store{env: e, db: checkpoint.NewDB(cfg.KV)}
	if err := s.makeDirs(cfg.Dir); err != nil {
		return nil, fmt.Errorf("open data directory %s: %w", cfg.Dir, err)
	}
	space, err := s.fs.Space(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("open data directory %s: %w", cfg.Dir, err)
	}
	if s.cfg, err = cfg.withDefaults(space); err != nil {
		return nil, err
	}
	s.files, s.tails, s.metrics = segment.NewCache(s.dir, s.cfg.MaxOpenFiles), new(tailCache), newMetrics(s)
	if s.reserve = cfg.Reserve; s.reserve == nil {
		s.reserve, err = diskspace.Open(diskspace.Config{Dir: cfg.Dir, FS: s.fs, Bytes: cfg.ReserveBytes, Logger: cfg.Logger})
		if err != nil {
			return nil, fmt.Errorf("open data directory %s: %w", cfg.Dir, err)
		}
	}
	s.events = &logEvents{recovering: &s.report, repairDue: make(chan struct{}, 1)}
	s.logs = &logTable{env: e, byID: map[topology.LogID]*log{}, byTopic: map[uuid.UUID][]*log{}, dropped: map[uuid.UUID]struct{}{}}
	s.writes = &writeState{env: e}
	s.checkpoints = &checkpointer{env: e, db: s.db, logs: s.logs, writes: s.writes, due: make(chan struct{}, 1), unsaved: map[topology.LogID]checkpoint.Log{}}
	s.committer = &committer{env: e, logs: s.logs, writes: s.writes, checkpoints: s.checkpoints}
	s.truncator = &truncator{env: e, db: s.db, writes: s.writes, checkpoints: s.checkpoints}
	s.repairer = &repairer{env: e, writes: s.writes, checkpoints: s.checkpoints, truncator: s.truncator}
	s.filler = &filler{
		db: s.db, writes: s.writes, checkpoints: s.checkpoints,
		gaps: newFillQueue[*gapFill](), tails: newFillQueue[[]*Append](),
	}
	s.retention = &retention{env: e, logs: s.logs, checkpoints: s.checkpoints, truncator: s.truncator}
	s.compactor = &compactor{env: e, db: s.db, writes: s.writes, checkpoints: s.checkpoints}
	rec := &recovery{
		env: e, db: s.db, logs: s.logs, writes: s.writes, checkpoints: s.checkpoints, repairer: s.repairer,
		report: &s.report, relocations: map[topology.LogID]relocation{},
	}
	if err := rec.run(); err != nil {
		_ = s.closeFiles()
		return nil, fmt.Errorf("recover data directory %s: %w", cfg.Dir, err)
	}
	s.unclean = rec.unclean
	if err := s.metrics.register(s.cfg.Registerer); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Store) makeDirs(root string) error {
	for _, dir := range []string{root, s.dir.LogsPath(), journal.Dir(root)} {
		if err := s.fs.MkdirAll(dir); err != nil {
			return err
		}
	}
	// The parent may be inaccessible if the directory is a mount point, which then already existed.
	_ = s.fs.SyncDir(filepath.Dir(filepath.Clean(root)))
	return s.fs.SyncDir(root)
}

// OnAdvance adds a listener for high watermark changes, before the first Commit. It runs in the
// goroutine of Commit or SetHighWatermark, so it must be quick. Calls may be reordered or repeated,
// and may precede the records while the log is busy.
func (s *Store) OnAdvance(fn func(log topology.LogID, highWatermark topology.Offset)) {
	s.events.listeners = append(s.events.listeners, fn)
}

func (s *Store) Info(id topology.LogID) LogInfo {
	if l := s.logs.lookup(id); l != nil {
		return l.info()
	}
	return LogInfo{}
}

// TopicInfo describes the logs of a topic that were ever written.
func (s *Store) TopicInfo(topic uuid.UUID) map[topology.Partition]LogInfo {
	infos := make(map[topology.Partition]LogInfo)
	for _, l := range s.logs.ofTopic(topic) {
		if info := l.info(); info.End > 0 {
			infos[l.id.Partition] = info
		}
	}
	return infos
}

// Topics lists the ids of the topics that have logs, in no order.
func (s *Store) Topics() []uuid.UUID {
	byTopic := s.logs.topics()
	list := make([]uuid.UUID, 0, len(byTopic))
	for topic, logs := range byTopic {
		if slices.ContainsFunc(logs, (*log).everWritten) {
			list = append(list, topic)
		}
	}
	return list
}

// InternalTopics lists the topic ids of the internal logs, in no order. It includes logs of which
// only the high watermark is known, so a new leader finds those that it has yet to fetch.
func (s *Store) InternalTopics() (list []uuid.UUID) {
	s.logs.logsMu.RLock()
	defer s.logs.logsMu.RUnlock()
	for topic := range s.logs.byTopic {
		if topic.Version() == 5 { // derived from a name; the ids of user topics are random
			list = append(list, topic)
		}
	}
	return list
}

// Report returns what recovery found.
func (s *Store) Report() RecoveryReport { return s.report }

// UncleanReboot reports whether the machine restarted without a clean stop under FlushInterval.
// Acknowledged records may then be lost, so the disk needs a new id before the first append (P5). It
// stays true, even across clean restarts, until ForgetReboot.
func (s *Store) UncleanReboot() bool { return s.unclean }

// ForgetReboot durably clears UncleanReboot, once the disk has its new id.
func (s *Store) ForgetReboot() error {
	if err := s.db.DeleteRebooted(); err != nil {
		return fmt.Errorf("clear the unclean reboot marker: %w", err)
	}
	s.unclean = false
	return nil
}

// Bytes returns the size of all segments.
func (s *Store) Bytes() int64 { return s.events.totalBytes.Load() }

// DiskUsage returns the disk usage.
func (s *Store) DiskUsage() DiskUsage { return s.reserve.Usage() }

// LastDiskUsage returns the latest measurement, which Run repeats. It never waits for the disk.
func (s *Store) LastDiskUsage() DiskUsage { return s.reserve.LastUsage() }

// Admit returns an error that wraps topology.ErrDiskFull unless n bytes of produce fit. A leader calls
// it before it assigns offsets, because a batch with offsets must be written (P1).
func (s *Store) Admit(n int64) error { return s.reserve.Admit(n) }

// SpendAllowance counts n bytes of records that were written to a full disk.
func (s *Store) SpendAllowance(n int64) { s.reserve.Spend(n) }

// EnsureSpace frees n bytes of the reserve for an internal write, or returns topology.ErrDiskFull.
func (s *Store) EnsureSpace(log topology.LogID, n int64) error {
	if s.cfg.freesSpace(log) {
		return s.reserve.EnsureLast(n)
	}
	return s.reserve.Ensure(n)
}

const (
	idleCheckpoint     = 3 * time.Second // FlushAlways: minimum time between checkpoints
	maxCheckpointDelay = 30 * time.Second
	checkpointSpacing  = 10          // periodic checkpoints are this many times their duration apart
	busyCommits        = 100         // a store with more commits in idleCheckpoint is busy
	saveInterval       = time.Second // FlushInterval: minimum time between stores of log states
	diskCheckInterval  = 250 * time.Millisecond
	repairInterval     = 500 * time.Millisecond // between attempts
)

// Run checkpoints, applies retention, checks disk space and repairs failures until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { s.checkpoints.loop(ctx); return nil })
	g.Go(func() error { s.maintain(ctx); return nil })
	return g.Wait()
}

func (s *Store) maintain(ctx context.Context) {
	diskTick, retainTick := time.NewTicker(diskCheckInterval), time.NewTicker(RetainInterval)
	defer diskTick.Stop()
	defer retainTick.Stop()
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-diskTick.C:
			s.reserve.Refresh()
			s.retryFailedReads()
		case <-retainTick.C:
			s.Retain()
		case <-s.events.repairDue:
			retry = time.After(0)
		case <-retry:
			retry = nil
			if !s.Repair() {
				retry = time.After(repairInterval)
			}
		}
	}
}

// HighestVersion returns the highest version in any log. The next generation must exceed it (O16).
func (s *Store) HighestVersion() (v topology.Version) {
	for _, l := range s.logs.all() {
		v = max(v, l.copySpans().Last())
	}
	return v
}

// Close checkpoints, records a clean stop and closes all files. Run and all readers must have
// returned. After an error, the next Open recovers.
func (s *Store) Close() error {
	s.writes.commitMu.Lock()
	if s.writes.closed {
		s.writes.commitMu.Unlock()
		return nil
	}
	s.writes.closed = true
	s.writes.commitMu.Unlock()
	s.Repair()
	s.checkpoints.flushMu.Lock()
	err := s.checkpoints.runLocked(true)
	if err == nil {
		err = s.checkpoints.saveRunMarker(true)
	}
	s.checkpoints.flushMu.Unlock()
	if err = errors.Join(err, s.closeFiles()); err != nil {
		return fmt.Errorf("close data directory %s: %w", s.cfg.Dir, err)
	}
	return nil
}

func (s *Store) closeFiles() error {
	for _, l := range s.logs.all() {
		l.mu.Lock()
		segs := l.segs
		l.mu.Unlock()
		for _, seg := range segs {
			s.files.Drop(seg)
		}
	}
	s.writes.commitMu.Lock()
	defer s.writes.commitMu.Unlock()
	err := s.reserve.Close()
	if s.writes.journal != nil {
		err = errors.Join(err, s.writes.journal.Close())
	}
	return err
}

// Datalog is the read side of a Store, for sending its logs to other brokers.
type Datalog interface {
	// Info describes a log; zero for one that was never written.
	Info(id topology.LogID) LogInfo
	ReadTo(id topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (ReadResult, []byte, error)
	Compaction(id topology.LogID) topology.Compaction
}

// Spans lists the spans of a log, ascending.
func (s *Store) Spans(id topology.LogID) []Span {
	if l := s.logs.lookup(id); l != nil {
		return append([]Span{}, l.copySpans().List...)
	}
	return nil
}

// Logs lists the logs that were ever written and not dropped, by topic and partition.
func (s *Store) Logs() (ids []topology.LogID) {
	for _, l := range s.logs.all() {
		if l.everWritten() {
			ids = append(ids, l.id)
		}
	}
	return ids
}
