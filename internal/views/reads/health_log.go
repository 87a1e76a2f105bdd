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
	behind map[followerKey]int // the consecutive samples in which a follower has lagged
	leases map[topology.GenerationID]lease
}

type lease struct{ holds, ended bool }

type followerKey struct {
	start token.Token // keyed by range, because a follower's lag outlasts a generation
	peer  topology.Ordinal
}

// NewHealthLog returns a HealthLog for one goroutine.
func NewHealthLog(log zerolog.Logger) *HealthLog {
	return &HealthLog{log: log}
}

// Observe compares ranges with the previous sample.
func (s *HealthLog) Observe(ranges []replication.RangeStatus) {
	behind, led := map[followerKey]int{}, map[topology.GenerationID]lease{}
	for i := range ranges {
		r := &ranges[i]
		if r.Role != "leader" {
			continue
		}
		id := r.Generation.ID()
		for _, f := range r.Followers {
			k := followerKey{id.Start, f.Ordinal}
			behind[k] = s.follower(r, &f, s.behind[k])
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
	s.behind, s.leases = behind, led
}

// follower takes the number of consecutive samples in which f has lagged, and returns the new one.
func (s *HealthLog) follower(r *replication.RangeStatus, f *replication.FollowerStatus, behind int) int {
	const warnAt = 2
	id := r.Generation.ID()
	line := func(l *zerolog.Event) *zerolog.Event {
		return l.Int64("token", int64(id.Start)).Uint32("version", uint32(id.Version)).Int("peer", int(f.Ordinal))
	}
	switch {
	case f.InSync && f.Connected:
		if behind >= warnAt {
			line(s.log.Info()).Msg("follower is in sync again")
		}
		return 0
	case r.Sealed:
		return behind
	case behind+1 == warnAt:
		line(s.log.Warn()).Bool("connected", f.Connected).Int64("lagRecords", f.Lag).Int64("lagBytes", f.LagBytes).Msg("follower is out of sync")
	}
	return behind + 1
}
