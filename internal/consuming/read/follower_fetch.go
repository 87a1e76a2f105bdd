package read

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Replicas describes the followers that may serve fetches (P14).
type Replicas interface {
	// View returns a view that is at least as recent as the call. One goroutine uses it, briefly.
	View() ReplicaView
}

// ReplicaView serves one pass over the partitions of a fetch. Its methods may wait for peers.
type ReplicaView interface {
	// Follow fails with topology.ErrNotLeader unless this broker is a replica of p, and with
	// topology.ErrUnavailable unless the leader has recently confirmed that it keeps up.
	Follow(t *topology.Topic, p topology.Partition) (Followed, error)
	// InZone returns an in-sync follower in the given zone for a range that this broker leads. It
	// returns none if this broker is in that zone itself.
	InZone(start token.Token, zone string) (topology.Ordinal, bool)
}

// Followed is what a follower knows of a log beyond the contents of its store.
type Followed struct {
	Version topology.Version
	Start   topology.Offset // reflects every acknowledged deletion of records
	Begin   topology.Offset // the decided end of the previous generation
}

// redirectWait is how long a follower that cannot serve a partition waits before it sends the client
// to the leader. That rides out brief delays, and paces a client that the leader sends back.
const redirectWait = 200 * time.Millisecond

var errFollowerBehind = fmt.Errorf("%w: this follower has not reached the offset", topology.ErrUnavailable)

var errBelowCopy = fmt.Errorf("%w: only the leader knows whether the offset was deleted or archived", topology.ErrUnavailable)

// isBelowCopy reports whether an offset is below the local copy of a log. Only the leader knows whether
// it was deleted or evicted, because a follower may not know that the log was ever tiered (A3).
func (s *Service) isBelowCopy(log topology.LogID, at topology.Offset) bool {
	local, _ := s.cfg.Archive.LocalStart(log)
	return at < max(local, s.cluster.Logs.Info(log).Start)
}

// follow returns the committed part of this follower's copy of p. Only the leader knows where the log
// starts and ends, so an offset that the copy lacks is unavailable rather than out of range (P14).
func (ll *LeaderLogs) follow(view ReplicaView, t *topology.Topic, p *core.PartitionFetch) (ledLog, error) {
	followed, err := view.Follow(t, p.Partition)
	if err != nil {
		return ledLog{}, err
	}
	if err := checkEpoch(p.LeaderEpoch, followed.Version); err != nil {
		return ledLog{}, err
	}
	info := ll.cluster.Logs.Info(t.Log(p.Partition))
	start := max(info.Start, followed.Start)
	local, tiered := ll.reads.cfg.Archive.LocalStart(t.Log(p.Partition))
	if p.Offset < max(local, start) {
		return ledLog{}, errBelowCopy
	}
	// followed.Start is a local start, and a new replica knows it before its own copy has one.
	if tiered || start > 0 && ll.reads.cfg.Archive.IsTiered(t.Log(p.Partition)) {
		start = info.Start
	}
	committed := max(start, info.HighWatermark)
	switch {
	case p.Offset > max(info.End, followed.Begin, start):
		return ledLog{}, errFollowerBehind
	case committed <= p.Offset && p.Offset < followed.Begin: // only repair will bring these records
		return ledLog{}, errFollowerBehind
	}
	return ledLog{start: start, highWatermark: committed, readable: committed}, nil
}

// pendingDeletions holds the requested log starts that followers may have stored without the leader,
// which stores them last (P9). After a failed request that lasts indefinitely. The leader serves the
// offsets below such a start itself, because the follower would send the client straight back.
type pendingDeletions struct {
	mu     sync.RWMutex
	starts map[topology.LogID]topology.Offset
}

// begin records a requested start, and forgets those of deleted topics.
func (d *pendingDeletions) begin(log topology.LogID, start topology.Offset, topics clusterview.Topics) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.starts == nil {
		d.starts = map[topology.LogID]topology.Offset{}
	}
	maps.DeleteFunc(d.starts, func(log topology.LogID, _ topology.Offset) bool {
		_, exists := topics.ByID(log.Topic)
		return !exists
	})
	d.starts[log] = max(d.starts[log], start)
}

// finish records that the leader has stored start.
func (d *pendingDeletions) finish(log topology.LogID, start topology.Offset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.starts[log] <= start {
		delete(d.starts, log)
	}
}

func (d *pendingDeletions) covers(log topology.LogID, offset topology.Offset) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return offset < d.starts[log]
}
