package kafkagroups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/kafkagroups/classic"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

const (
	initialDelay  = 500 * time.Millisecond
	snapshotBytes = 2 << 20
	replayBytes   = 256 << 10

	loadTimeout   = 2 * time.Second // how long a request waits for the lease and the log
	writeTimeout  = 5 * time.Second
	retryInterval = 50 * time.Millisecond
	expiryGrace   = time.Hour // after a load, so that consumers can return from an outage
)

var errLoading = fmt.Errorf("%w: the group coordinator is loading its log", topology.ErrUnavailable)

// shard drives the state machine of one partition of topology.GroupsTopic.
type shard struct {
	cfg   *Config
	pools *pools
	log   topology.LogID
	token token.Token
	wake  chan struct{} // signals run that there are records or an earlier timer
	bytes atomic.Int64  // of machine, for the metrics

	mu         sync.Mutex
	machine    *classic.Machine // nil until the first request in a generation
	generation topology.Version // of machine
	loaded     time.Time
}

// request submits a request to the shard's machine and waits for the reply.
func request[T any](ctx context.Context, s *shard, submit func(*classic.Machine, classic.Reply[T])) (zero T, _ error) {
	type response struct {
		value T
		err   error
	}
	done := make(chan response, 1)
	err := s.with(ctx, func(m *classic.Machine) {
		submit(m, func(value T, err error) { done <- response{value, err} })
	})
	if err != nil {
		return zero, err
	}
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return zero, fmt.Errorf("%w: the group coordinator did not respond: %v", topology.ErrUnavailable, ctx.Err())
	}
}

// timedRequest is request for operations that wait only for the log, not for other members.
func timedRequest[T any](ctx context.Context, s *shard, submit func(*classic.Machine, classic.Reply[T])) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return request(ctx, s, submit)
}

// with calls fn under the lease and mu (K1). It waits briefly if this broker is about to serve.
func (s *shard) with(ctx context.Context, fn func(*classic.Machine)) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	for {
		if err := s.try(ctx, fn); !errors.Is(err, topology.ErrUnavailable) || !wait.Sleep(ctx, retryInterval) {
			return err
		}
	}
}

func (s *shard) try(ctx context.Context, fn func(*classic.Machine)) error {
	if err := topology.RequireLevel(s.cfg.FeatureLevel(), topology.Level3, "a Kafka group"); err != nil {
		return fmt.Errorf("%w: %v", topology.ErrNotLeader, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	generation, err := s.cfg.Cluster.Serve(s.token)
	if err != nil {
		return err
	}
	if s.machine == nil || generation != s.generation {
		if err := s.load(ctx, generation); err != nil {
			return err
		}
	}
	if err := s.machine.Admit(); err != nil {
		return err
	}
	next := s.machine.NextTick()
	if fn(s.machine); s.machine.HasUnwritten() || !s.machine.NextTick().Equal(next) {
		s.signal()
	}
	s.bytes.Store(int64(s.machine.Bytes()))
	return nil
}

func (s *shard) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// load replaces the machine with one built from the log. The caller holds mu.
func (s *shard) load(ctx context.Context, generation topology.Version) error {
	s.unload()
	begin, complete := s.cfg.Cluster.Begin(s.log, s.token)
	if !complete {
		return errLoading
	}
	m := classic.New(classic.Config{
		NewID: uuid.NewString, TopicDeleted: s.cfg.TopicDeleted,
		InitialDelay: initialDelay, SnapshotBytes: snapshotBytes,
		MaxBytes: s.pools.shardBytes, Members: s.pools.members,
		StoresOwners: func() bool { return s.cfg.FeatureLevel() >= topology.Level4 },
		Rejected:     func(pool classic.Pool, principal string) { s.pools.rejected(pool, s.log.Partition, principal) },
	})
	defer func() {
		if s.machine != m {
			m.Close(errLoading)
		}
	}()
	info := s.cfg.Logs.Info(s.log)
	if err := s.replay(ctx, m, info.Start, max(begin, info.HighWatermark)); err != nil {
		return fmt.Errorf("%w: %v", errLoading, err)
	}
	if current, err := s.cfg.Cluster.Serve(s.token); err != nil || current != generation {
		return errLoading
	}
	s.machine, s.generation, s.loaded = m, generation, time.Now()
	m.Start(s.loaded)
	s.signal()
	return nil
}

// replay applies the records in [from, to). It skips only those that no replica has (P4).
func (s *shard) replay(ctx context.Context, m *classic.Machine, from, to topology.Offset) error {
	var decoder recordbatch.Decoder
	for from < to {
		res, _, err := s.cfg.ReadLog(ctx, s.log, topology.GroupsTopic.Layout(), from, replayBytes, nil)
		if err != nil {
			return err
		}
		if res.Next <= from {
			return fmt.Errorf("the log ends at offset %d, before %d", from, to)
		}
		for _, gap := range slices.Concat(res.Missing, res.Damaged) {
			s.cfg.Logger.Error().Stringer("log", s.log).Int64("from", int64(gap.From)).Int64("to", int64(gap.To)).
				Msg("Kafka group records were lost; affected groups resume from earlier offsets")
		}
		for _, batch := range res.Chunks {
			records, err := decoder.Decode(batch.Bytes)
			for i := 0; err == nil && i < len(records); i++ {
				err = m.Apply(records[i].Value)
			}
			if err != nil {
				return err
			}
		}
		from = res.Next
	}
	return nil
}

// unload discards the machine and redirects its waiting clients. The caller holds mu.
func (s *shard) unload() {
	if s.machine != nil {
		s.machine.Close(topology.ErrNotLeader)
		s.machine = nil
		s.bytes.Store(0)
	}
}

func (s *shard) leads(generation topology.Version) bool {
	current, err := s.cfg.Cluster.Lead(s.token)
	return err == nil && current == generation
}

// run fires the machine's timers and writes its records until ctx ends.
func (s *shard) run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := s.cfg.Cluster.Changed()
		var timer <-chan time.Time
		if next := s.step(ctx); !next.IsZero() {
			timer = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-s.wake:
		case <-timer:
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unload()
}

// step writes one batch and returns when the next timer is due. Requests that arrive during the
// write share the next one.
func (s *shard) step(ctx context.Context) (next time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, generation := s.machine, s.generation
	if m == nil || !s.leads(generation) {
		s.unload()
		return time.Time{}
	}
	if m.Tick(time.Now()); m.HasUnwritten() {
		batch := m.Unwritten()
		s.mu.Unlock()
		written := s.write(ctx, generation, batch)
		if s.mu.Lock(); written {
			m.Written(batch)
		} else if s.machine == m {
			s.unload()
		}
	}
	return m.NextTick()
}

// write repeats an append until it succeeds, or the generation or ctx ends.
func (s *shard) write(ctx context.Context, generation topology.Version, batch classic.Batch) bool {
	records := make([]recordbatch.Record, len(batch.Records))
	for i, value := range batch.Records {
		records[i].Value = value
	}
	backoff := wait.Backoff{Min: retryInterval, Max: time.Second}
	for first := true; ; first = false {
		base, err := s.cfg.Appender.AppendIn(ctx, generation, s.log, s.token, records) // bounded by the pipeline
		if err == nil {
			if batch.Snapshot > 0 {
				s.truncate(base + topology.Offset(batch.Snapshot))
			}
			return true
		}
		if !s.leads(generation) || !wait.Sleep(ctx, backoff.Next(0)) {
			return false
		}
		if first {
			s.cfg.Logger.Warn().Err(err).Stringer("log", s.log).Msg("failed to write Kafka group records; retrying")
		}
	}
}

// truncate moves the log start to a committed snapshot (P9).
func (s *shard) truncate(start topology.Offset) {
	if err := s.cfg.Logs.SetStart(s.log, start); err != nil {
		s.cfg.Logger.Warn().Err(err).Stringer("log", s.log).Msg("failed to truncate the Kafka group log")
	}
}

// sweep removes expired state. It skips a shard that this broker cannot serve.
func (s *shard) sweep(ctx context.Context) {
	_ = s.with(ctx, func(m *classic.Machine) {
		var expireBefore time.Time
		if s.cfg.Retention > 0 && time.Since(s.loaded) > min(s.cfg.Retention, expiryGrace) {
			expireBefore = time.Now().Add(-s.cfg.Retention)
		}
		m.Sweep(time.Now(), expireBefore)
	})
}
