package reads

import (
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// HealthLog logs when followers fall out of sync or recover, and when leases expire (P3, P8). A
// follower must lag in two consecutive samples, because under load it is always slightly behind.
type HealthLog struct {
	log    zerolog.Logger
	known  map[followerKey]*followerState
	leases map[topology.GenerationID]lease
}

type lease struct{ holds, ended bool }

type followerKey struct {
	start token.Token // keyed by range, because a follower's lag outlasts a generation
	peer  topology.Ordinal
}

type followerState struct {
	behind int  // consecutive samples
	warned bool // the warning was logged
}

// NewHealthLog returns a HealthLog for one goroutine.
func NewHealthLog(log zerolog.Logger) *HealthLog {
	return &HealthLog{log: log, known: map[followerKey]*followerState{}, leases: map[topology.GenerationID]lease{}}
}

// Observe compares ranges with the previous sample.
func (s *HealthLog) Observe(ranges []replication.RangeStatus) {
	seen, led := map[followerKey]*followerState{}, map[topology.GenerationID]lease{}
	for i := range ranges {
		r := &ranges[i]
		if r.Role != "leader" {
			continue
		}
		id := r.Generation.ID()
		for _, f := range r.Followers {
			k := followerKey{id.Start, f.Ordinal}
			was := s.known[k]
			if was == nil {
				was = &followerState{}
			}
			seen[k] = was
			s.follower(r, &f, was)
		}
		was := s.leases[id] // a new generation starts without a lease
		switch {
		case was.holds && !r.Lease && !r.Sealed:
			was.ended = true
			s.log.Warn().Int64("token", int64(id.Start)).Uint32("version", uint32(id.Version)).Msg("range lease expired; not serving consumer groups")
		case was.ended && r.Lease:
			was.ended = false
			s.log.Info().Int64("token", int64(id.Start)).Uint32("version", uint32(id.Version)).Msg("range lease restored")
		}
		was.holds = r.Lease
		led[id] = was
	}
	s.known, s.leases = seen, led
}

func (s *HealthLog) follower(r *replication.RangeStatus, f *replication.FollowerStatus, was *followerState) {
	id := r.Generation.ID()
	line := func(l *zerolog.Event) *zerolog.Event {
		return l.Int64("token", int64(id.Start)).Uint32("version", uint32(id.Version)).Int("peer", int(f.Ordinal))
	}
	switch {
	case f.InSync && f.Connected:
		if was.warned {
			line(s.log.Info()).Msg("follower is in sync again")
		}
		*was = followerState{}
	case r.Sealed:
	default:
		was.behind++
		if was.behind == 2 {
			was.warned = true
			line(s.log.Warn()).Bool("connected", f.Connected).Int64("lagRecords", f.Lag).Int64("lagBytes", f.LagBytes).Msg("follower is out of sync")
		}
	}
}
