package retention

import (
	"sort"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// WaitsForGroups reports whether the age limit of a topic spares the records that native groups have not
// read. Only the default does: users erase records with a topic's own limit.
func WaitsForGroups(t *topology.Topic) bool { return t.Config.RetentionMS == nil }

// MayTrim is MayExpire for the store. It also excludes a log whose first record a group holds, which would
// otherwise be read in every pass only to find that nothing may go.
func (g *Guard) MayTrim(log topology.LogID) bool {
	if g.wasHeld(log) || !g.MayExpire(log) {
		return false
	}
	t, isUserTopic := g.Topics.ByID(log.Topic)
	policy, _ := g.Topics.Policy(log.Topic)
	if !isUserTopic || policy.RetentionAge <= 0 || !WaitsForGroups(&t) {
		return true
	}
	start := g.Start(log)
	if g.Released(log).Below > start || g.Unread(&t, log.Partition, start, start+1) > start {
		return true
	}
	if policy.RetentionBytes <= 0 { // otherwise the next write may exceed it
		g.held.add(log, t.Updated)
	}
	return g.isTooLarge(log, policy)
}

// wasHeld reports whether a group recently held the start of a log, and no disk has ended that hold.
func (g *Guard) wasHeld(log topology.LogID) bool {
	t, _ := g.Topics.ByID(log.Topic)
	return g.Released(log).Below == 0 && g.held.has(log, t.Updated)
}

// heldLife is how long MayTrim assumes that a group has not moved on, which bounds the cost of idle holds.
const heldLife = time.Minute

// heldLogs remembers the logs that were recently found to be held. The zero value is empty.
type heldLogs struct {
	mu      sync.Mutex
	updated map[topology.LogID]time.Time // when the log's topic had last changed
	since   time.Time                    // no entry is older
}

func (h *heldLogs) add(log topology.LogID, updated time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.since) > heldLife {
		h.updated = make(map[topology.LogID]time.Time, len(h.updated))
		h.since = time.Now()
	}
	h.updated[log] = updated
}

// has is false once the topic has changed, so that a new limit applies at once.
func (h *heldLogs) has(log topology.LogID, updated time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	known, ok := h.updated[log]
	return ok && known.Equal(updated) && time.Since(h.since) <= heldLife
}

// unreadRecords keeps the records that a native group has not read, unless a size limit or a disk that is
// low on space needs them to go (P21).
func (g *Guard) unreadRecords(r request) (topology.Offset, error) {
	isInternal := r.topic.ID != r.log.Topic
	if isInternal || !WaitsForGroups(&r.topic) {
		return r.want, nil
	}
	start := max(g.Start(r.log), g.Released(r.log).Below)
	if start >= r.want {
		return r.want, nil
	}
	limit := max(start, g.Unread(&r.topic, r.log.Partition, g.Start(r.log), r.want))
	if r.policy.RetentionBytes > 0 && limit < r.want {
		limit = g.startBySize(r, limit)
	}
	return limit, nil
}

// startBySize returns how far the size limit alone moves the start of a log, from an offset up to r.want.
func (g *Guard) startBySize(r request, from topology.Offset) topology.Offset {
	firstBelow := func(bytes int64) topology.Offset {
		n := sort.Search(int(r.want-from), func(i int) bool { return g.BytesFrom(r.log, from+topology.Offset(i)) < bytes })
		return from + topology.Offset(n)
	}
	limit := r.policy.RetentionBytes
	switch {
	case g.BytesFrom(r.log, from) < limit:
		return from
	case g.BytesFrom(r.log, r.want) >= limit:
		return r.want
	}
	within := firstBelow(limit)
	return firstBelow(g.BytesFrom(r.log, within-1) + 1) // the batch that reaches the limit stays
}

// unreadTombstones is unreadRecords for tombstones. The horizon moves all the way or not at all, because
// each move costs a compaction pass.
func (g *Guard) unreadTombstones(r request) (topology.Offset, error) {
	passed := max(g.Start(r.log), g.Horizon(r.log))
	if r.want <= passed || g.Released(r.log).Tombstones {
		return r.want, nil
	}
	t, isUserTopic := g.Topics.ByID(r.log.Topic)
	if !isUserTopic || !keepsUnreadTombstones(&t) {
		return r.want, nil
	}
	if g.Unread(&t, r.log.Partition, passed, r.want) < r.want {
		return 0, nil
	}
	return r.want, nil
}

func keepsUnreadTombstones(t *topology.Topic) bool { return t.Config.DeleteRetentionMS == nil }
