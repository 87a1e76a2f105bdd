package statelog

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

const (
	replayBytes   = 256 << 10
	loadTimeout   = 2 * time.Second // how long a request waits for the lease and the log
	retryInterval = 50 * time.Millisecond
)

var (
	errLoading = fmt.Errorf("%w: the coordinator is loading its log", topology.ErrUnavailable)
	errStale   = fmt.Errorf("%w: the leader has changed since the request arrived", topology.ErrNotLeader)

	// A request that the machine has taken may be stored although it fails. These errors also match
	// the cause, for Kafka's clients, which then look for the coordinator and repeat the request.
	errDeposed  = fmt.Errorf("%w: %w: the coordinator changed during the request", topology.ErrOutcomeUnknown, topology.ErrNotLeader)
	errTimedOut = fmt.Errorf("%w: %w: the coordinator did not respond", topology.ErrOutcomeUnknown, topology.ErrUnavailable)
)

// Shard drives the Machine of one partition.
type Shard[M Machine] struct {
	cfg   *Config
	spec  *Spec[M]
	log   topology.LogID
	token token.Token
	wake  chan struct{} // signals Run that there are records or an earlier timer
	bytes atomic.Int64  // of the machine

	effects  sync.WaitGroup
	attempts chan struct{} // semaphore
	sampled  zerolog.Logger

	mu         sync.Mutex
	stopped    bool               // Run has ended, so nothing may load
	generation topology.Version   // the last one that this broker was seen to lead
	since      time.Time          // when that was first seen
	machine    *M                 // of generation; nil until it is loaded
	lifetime   context.Context    // of machine and its effects
	end        context.CancelFunc // of lifetime
	compaction compaction         // of machine

	// A replay that runs out of time or loses the lease resumes at the next attempt. Starting over
	// would keep a broker that is short of CPU time from ever finishing.
	loading    *M // of generation; nil unless a replay has begun
	replayedTo topology.Offset
}

// Leader returns the broker that runs the machine.
func (s *Shard[M]) Leader() (topology.Ordinal, error) { return s.cfg.Cluster.Leader(s.token) }

// Token returns the partition's place on the ring.
func (s *Shard[M]) Token() token.Token { return s.token }

// IsLeader reports whether this broker leads the partition.
func (s *Shard[M]) IsLeader() bool {
	_, err := s.cfg.Cluster.Lead(s.token)
	return err == nil
}

// Bytes estimates the memory of the machine.
func (s *Shard[M]) Bytes() int64 { return s.bytes.Load() }

// Request submits a request to the machine and waits for the reply.
//
// A client's change must pass the time at which it reached this broker, and fails if that was
// before the current generation (K5). The client may have given up on it, and made later changes
// through another leader. Reads, and changes that may be applied in any order, pass the zero time.
func Request[M Machine, T any](ctx context.Context, s *Shard[M], received time.Time, submit func(M, journal.Reply[T])) (zero T, _ error) {
	type response struct {
		value T
		err   error
	}
	done := make(chan response, 1)
	err := s.with(ctx, received, func(m M) {
		submit(m, func(value T, err error) { done <- response{value, err} })
	})
	if err != nil {
		return zero, err
	}
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return zero, fmt.Errorf("%w: %v", errTimedOut, ctx.Err())
	}
}

// With calls fn under the lease (K1). It waits briefly if this broker is about to serve. Unlike a
// reply, fn sees changes that are not written yet.
func (s *Shard[M]) With(ctx context.Context, fn func(M)) error { return s.with(ctx, time.Time{}, fn) }

func (s *Shard[M]) with(ctx context.Context, received time.Time, fn func(M)) error {
	// Almost every request finds the machine loaded, so only a replay or a retry pays for a timer.
	deadline := time.Now().Add(loadTimeout)
	err := s.try(ctx, deadline, received, fn)
	if !errors.Is(err, topology.ErrUnavailable) {
		return err
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for errors.Is(err, topology.ErrUnavailable) && wait.Sleep(ctx, retryInterval) {
		err = s.try(ctx, deadline, received, fn)
	}
	return err
}

func (s *Shard[M]) try(ctx context.Context, deadline, received time.Time, fn func(M)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(ctx, deadline); err != nil {
		return err
	}
	if !received.IsZero() && received.Before(s.since) {
		return errStale
	}
	if err := (*s.machine).Journal().Admit(); err != nil {
		return err
	}
	s.change(fn)
	return nil
}

// change calls fn with the loaded machine. The caller holds mu.
func (s *Shard[M]) change(fn func(M)) {
	m := *s.machine
	next := m.NextTick()
	if fn(m); m.Journal().HasUnwritten() || !m.NextTick().Equal(next) {
		s.signal()
	}
	s.settle()
}

func (s *Shard[M]) signal() {
	wait.Signal(s.wake)
}

// enter records that this broker leads in generation. The caller holds mu.
func (s *Shard[M]) enter(generation topology.Version) {
	if generation != s.generation || s.since.IsZero() {
		s.unload()
		s.generation, s.since = generation, time.Now()
	}
}

// load returns nil if this broker holds the lease and the machine is current. If necessary, it
// builds the machine from the log, until the deadline. The caller holds mu.
func (s *Shard[M]) load(ctx context.Context, deadline time.Time) error {
	if s.stopped {
		return topology.ErrNotLeader
	}
	generation, err := s.cfg.Cluster.Serve(s.token)
	if err != nil {
		return err
	}
	if s.enter(generation); s.machine != nil {
		return nil
	}
	begin, complete := s.cfg.Cluster.Begin(s.log, s.token)
	if !complete {
		return errLoading
	}
	info := s.cfg.Logs.Info(s.log)
	if s.loading == nil || s.replayedTo < info.Start {
		s.unload()
		s.loading = new(s.spec.New(s.log.Partition))
		s.replayedTo = info.Start
	}
	m := *s.loading
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if err := s.replay(ctx, m, max(begin, info.HighWatermark)); err != nil {
		return fmt.Errorf("%w: %v", errLoading, err)
	}
	if current, err := s.cfg.Cluster.Serve(s.token); err != nil || current != generation {
		return errLoading
	}
	s.machine = &m
	s.loading = nil
	s.compaction = compaction{}
	s.lifetime, s.end = context.WithCancel(context.Background())
	m.Start(time.Now())
	s.settle()
	s.signal()
	return nil
}

// replay applies the records in [replayedTo, to). It skips only those that no replica has (P4).
func (s *Shard[M]) replay(ctx context.Context, m M, to topology.Offset) error {
	var decoder recordbatch.Decoder
	for s.replayedTo < to {
		from := s.replayedTo
		res, _, err := s.cfg.ReadLog(ctx, s.log, s.spec.Topic.Layout(), from, replayBytes, nil)
		if err != nil {
			return err
		}
		if res.Next <= from {
			return fmt.Errorf("the log ends at offset %d, before %d", from, to)
		}
		for _, gap := range slices.Concat(res.Missing, res.Damaged) {
			s.cfg.Logger.Error().Stringer("log", s.log).Int64("from", int64(gap.From)).Int64("to", int64(gap.To)).
				Msg("coordinator records were lost; resuming from earlier state")
		}
		for _, batch := range res.Batches {
			m.Journal().ReplayedAt = batch.Header.AppendTime()
			records, err := decoder.Decode(batch.Bytes)
			for i := 0; err == nil && i < len(records); i++ {
				err = m.Apply(records[i].Value)
			}
			if err != nil {
				s.unload() // the machine has applied a part of res
				return err
			}
		}
		s.replayedTo = res.Next
	}
	return nil
}

// unload discards the machine and redirects its waiting clients. The caller holds mu.
func (s *Shard[M]) unload() {
	if s.loading != nil {
		(*s.loading).Close(errLoading)
		s.loading = nil
	}
	if s.machine != nil {
		s.end()
		(*s.machine).Close(errDeposed)
		s.machine = nil
		s.bytes.Store(0)
	}
}

// Run calls step after every change and timer until ctx ends.
func (s *Shard[M]) Run(ctx context.Context) {
	backoff := wait.Backoff{Min: retryInterval, Max: time.Minute}
	for ctx.Err() == nil {
		changed := s.cfg.Cluster.Changed()
		var timer <-chan time.Time
		if next, err := s.step(ctx); err != nil {
			timer = time.After(backoff.Next(0))
		} else if backoff.Reset(); !next.IsZero() {
			timer = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
		case <-changed:
			backoff.Reset() // or a burst of changes would postpone the load, since a lease signals nothing
		case <-s.wake:
			// The runtime runs a woken goroutine next. Requests that are ready to run would just miss the write.
			runtime.Gosched()
		case <-timer:
		}
	}
	s.mu.Lock()
	s.unload()
	s.stopped = true
	s.mu.Unlock()
	s.effects.Wait()
}

// step writes one batch and returns when the next timer is due. Requests that arrive during the
// write share the next one. A leader loads its machine without waiting for a request, so that its
// timers run. An error means that it could not do so yet.
func (s *Shard[M]) step(ctx context.Context) (next time.Time, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	generation, err := s.cfg.Cluster.Lead(s.token)
	if err != nil {
		s.unload()
		return time.Time{}, nil
	}
	if s.enter(generation); s.machine == nil {
		return time.Time{}, s.load(ctx, time.Now().Add(loadTimeout)) // success signals Run
	}
	machine := s.machine
	m := *machine
	m.Tick(time.Now())
	s.settle()
	batch, hasSnapshot := s.nextBatch(m)
	if len(batch.Records) > 0 {
		s.mu.Unlock()
		written := s.write(ctx, generation, batch, hasSnapshot)
		if s.mu.Lock(); written {
			m.Journal().Written(batch)
		} else if s.machine == machine {
			s.unload()
		}
	}
	if s.machine == machine {
		s.settle()
	}
	return s.compaction.nextStep(m), nil
}

// nextBatch takes the records to write, if there are any. The caller holds mu.
func (s *Shard[M]) nextBatch(m M) (batch journal.Batch, hasSnapshot bool) {
	compact := !s.spec.KeepsHistory && s.compaction.isDue(m, time.Now())
	if compact {
		batch = m.Journal().WithSnapshot()
		hasSnapshot = true
	} else {
		batch = m.Journal().Unwritten()
		hasSnapshot = batch.Snapshot > 0
	}
	if hasSnapshot {
		s.compaction = compaction{peakBytes: m.Bytes()}
	}
	return batch, hasSnapshot
}

// write repeats an append until it succeeds, or the generation or ctx ends.
func (s *Shard[M]) write(ctx context.Context, generation topology.Version, batch journal.Batch, hasSnapshot bool) bool {
	records := make([]recordbatch.Record, len(batch.Records))
	for i, value := range batch.Records {
		records[i].Value = value
	}
	backoff := wait.Backoff{Min: retryInterval, Max: time.Second}
	for first := true; ; first = false {
		base, err := s.cfg.Appender.AppendIn(ctx, generation, s.log, s.token, records) // bounded by the pipeline
		if err == nil {
			if hasSnapshot {
				s.truncate(base + topology.Offset(batch.Snapshot))
			}
			return true
		}
		if current, err := s.cfg.Cluster.Lead(s.token); err != nil || current != generation || !wait.Sleep(ctx, backoff.Next(0)) {
			return false
		}
		if first {
			s.cfg.Logger.Warn().Err(err).Stringer("log", s.log).Msg("failed to write coordinator records; retrying")
		}
	}
}

// truncate moves the log start to a committed snapshot (P9).
func (s *Shard[M]) truncate(start topology.Offset) {
	if err := s.cfg.Logs.SetStart(s.log, start); err != nil {
		s.cfg.Logger.Warn().Err(err).Stringer("log", s.log).Msg("failed to truncate a coordinator log")
	}
}
