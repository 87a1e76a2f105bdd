package txnsim

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// shard models statelog.Shard and its log.
type shard[M statelog.Machine] struct {
	*world
	newMachine func() M
	// perform makes one attempt at an effect.
	perform func(call any, done func(error))

	stored     [][]byte
	machine    M
	generation int
	since      time.Time
	writing    *journal.Batch
	timer      time.Time
}

// failOver starts the next generation. The write in progress may have been repeated, and its last
// attempt is stored up to any record.
func (s *shard[M]) failOver() {
	if s.generation > 0 {
		s.machine.Close(topology.ErrNotLeader)
	}
	if b := s.writing; b != nil {
		s.note("failover during a write")
		if s.oneIn(3) {
			s.stored = append(s.stored, b.Records...)
		}
		s.stored = append(s.stored, b.Records[:s.IntN(len(b.Records)+1)]...)
	}
	s.generation++
	s.machine, s.since, s.writing, s.timer = s.newMachine(), s.now, nil, time.Time{}
	for _, record := range s.stored {
		if err := s.machine.Apply(record); err != nil {
			panic(err)
		}
	}
	s.with(func(m M) { m.Start(s.now) })
}

// later is after, for the current generation only.
func (s *shard[M]) later(d time.Duration, fn func(M)) {
	generation := s.generation
	s.after(d, func() {
		if s.generation == generation {
			s.with(fn)
		}
	})
}

// with calls fn, and then starts the writes, effects and timer that the machine asks for.
func (s *shard[M]) with(fn func(M)) {
	fn(s.machine)
	log := s.machine.Journal()
	for _, e := range log.Effects() {
		s.attempt(e, s.generation)
	}
	if s.writing == nil && log.HasUnwritten() {
		b := log.Unwritten()
		s.writing = &b
		s.later(s.writeTime(), func(M) {
			if s.stored = append(s.stored, b.Records...); b.Snapshot > 0 {
				s.stored = b.Records[b.Snapshot:]
			}
			s.writing = nil
			log.Written(b)
		})
	}
	if next := s.machine.NextTick(); !next.IsZero() && !next.Equal(s.timer) {
		s.timer = next
		s.later(max(0, next.Sub(s.now)), func(m M) { m.Tick(s.now) })
	}
}

func (w *world) writeTime() time.Duration {
	if w.faulty && w.oneIn(10) {
		return w.upTo(100 * ms)
	}
	return w.upTo(5 * ms)
}

func (s *shard[M]) attempt(e journal.Effect, generation int) {
	s.perform(e.Call, func(err error) {
		switch {
		case s.generation != generation:
		case err == nil:
			s.with(func(M) { e.Done(s.now) })
		default:
			s.later(s.upTo(20*ms), func(M) { s.attempt(e, generation) })
		}
	})
}
