package reads

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// replicaTimeout limits the wait for one replica, so that a hung one leaves time to ask the next.
const replicaTimeout = 500 * time.Millisecond

// LocalStarts is what this broker knows of the starts of its logs. logview.Evicted implements it.
type LocalStarts interface {
	// AssumedStart may mistake an eviction for a deletion.
	AssumedStart(log topology.LogID) topology.Offset
	// MayBeEvicted reports whether some offsets below start may be archived rather than deleted.
	MayBeEvicted(log topology.LogID, start topology.Offset) bool
	// StoredStartsEnd returns 0 if this broker has stored no logical start, and otherwise one more than
	// the highest that it knows to be committed.
	StoredStartsEnd(log topology.LogID) topology.Offset
	// MarkDeleted records that no offset below start is archived.
	MarkDeleted(log topology.LogID, start topology.Offset)
}

var errNoQuorum = fmt.Errorf("%w: this broker cannot reach a quorum of the partition's replicas", topology.ErrUnavailable)

// Highest returns a start of log for a broker without the lease. It reflects every acknowledged
// deletion (P12), and is never above archived records (A3):
//
//  1. It takes the highest start on a majority, which has every requested one (P9). Stopped replicas
//     are excused, which keeps the records of a last survivor readable.
//  2. If that start may stem from an eviction, it asks a majority for the logical start, which was on
//     a majority before the eviction. No replica is excused from this.
func (s *Starts) Highest(ctx context.Context, log topology.LogID, at token.Token) (topology.Offset, error) {
	own := s.local.AssumedStart(log)
	highest, missing, stopped := s.askMajority(ctx, s.first, log, at)
	if missing > stopped {
		return 0, errNoQuorum
	}
	if highest = max(highest, own); !s.local.MayBeEvicted(log, highest) {
		return highest, nil
	}
	end, missing, _ := s.askMajority(ctx, s.logical, log, at)
	switch end = max(end, s.local.StoredStartsEnd(log)); {
	case end > 0:
		return min(highest, end-1), nil
	case missing == 0:
		s.local.MarkDeleted(log, highest)
		return highest, nil
	case highest > own: // this broker's copy may hold deleted records
		return 0, errNoQuorum
	}
	return 0, nil // its copy is readable, and the offsets below that are unavailable
}

// askMajority returns the highest response of enough replicas to form a majority with this broker.
// missing counts the responses that it lacks for that, and stopped the replicas that are not
// running.
func (s *Starts) askMajority(ctx context.Context, ask call.Call[topology.LogID, topology.Offset], log topology.LogID,
	at token.Token) (highest topology.Offset, missing, stopped int) {
	route, _ := s.cfg.Ownership.Route(at)
	missing = topology.Majority(len(route.Generation.Replicas)) // 1 for an unknown range
	if _, ok := route.Generation.Replica(s.cfg.Self); ok {
		missing--
	}
	for _, r := range route.Generation.Replicas {
		if missing == 0 || r.Ordinal == s.cfg.Self {
			continue
		}
		_, responded := s.cfg.Peers.Peer(r.Ordinal)
		var offset topology.Offset
		if responded {
			ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
			var err error
			offset, err = ask.At(ctx, r.Ordinal, log)
			responded = err == nil
			cancel()
		}
		if responded {
			highest, missing = max(highest, offset), missing-1
		} else if s.cfg.Peers.IsHostStopped(r.Ordinal) {
			stopped++
		}
	}
	return highest, missing, stopped
}
