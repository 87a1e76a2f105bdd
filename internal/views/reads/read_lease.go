package reads

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// Records below a follower's high watermark are committed, whatever has happened since. A follower
// that is cut off or lags would still leave its consumers waiting, and show them deleted records. It
// therefore serves fetches only under a read lease from the leader (P14):
//
//  1. The follower requests the lease when a fetch needs it, and counts the term from that request.
//  2. The leader grants it for the open generations in which the follower keeps up (P13). It adds the
//     log starts that the follower has failed to confirm, and the topics that were deleted recently.
//  3. The leader acknowledges a log start once every follower has confirmed it or has no earlier lease.
//
// Asking a majority for each read, as P12 does, would add a round trip between zones to every fetch.

const (
	readLeaseTerm  = 400 * time.Millisecond
	readLeaseRetry = 50 * time.Millisecond // after a rejection

	// A lease lists the topics deleted within recentDeletion, by when a follower that keeps up has
	// compared its catalog with a peer's.
	recentDeletion     = time.Minute
	maxRecentDeletions = 1000
)

type readLease struct {
	Generations []topology.GenerationID    `json:"generations"`
	Starts      []replication.StartRequest `json:"starts,omitempty"`
	Deleted     []uuid.UUID                `json:"deleted,omitempty"`
}

// readGrants is a leader's record of the read leases of its followers.
type readGrants struct {
	mu        sync.Mutex
	followers map[grantKey]*readGrant
	deleted   []topicDeletion // oldest first
}

type grantKey struct {
	generation topology.GenerationID
	follower   topology.Ordinal
}

type readGrant struct {
	expires     time.Time
	unconfirmed map[topology.LogID]replication.StartRequest
}

type topicDeletion struct {
	topic uuid.UUID
	at    time.Time
}

// of returns the entry for k. A new one allows for a lease from an earlier leader. The caller holds mu.
func (g *readGrants) of(k grantKey, now time.Time) *readGrant {
	if g.followers == nil {
		g.followers = map[grantKey]*readGrant{}
	}
	if g.followers[k] == nil {
		g.followers[k] = &readGrant{expires: now.Add(readLeaseTerm), unconfirmed: map[topology.LogID]replication.StartRequest{}}
	}
	return g.followers[k]
}

// grant returns a lease for the given generations.
func (g *readGrants) grant(follower topology.Ordinal, generations []topology.GenerationID, now time.Time) readLease {
	g.mu.Lock()
	defer g.mu.Unlock()
	lease := readLease{Generations: generations}
	for _, id := range generations {
		entry := g.of(grantKey{id, follower}, now)
		entry.expires = now.Add(readLeaseTerm)
		lease.Starts = slices.AppendSeq(lease.Starts, maps.Values(entry.unconfirmed))
	}
	for _, d := range g.deleted {
		if now.Sub(d.at) < recentDeletion {
			lease.Deleted = append(lease.Deleted, d.topic)
		}
	}
	return lease
}

// addStart includes a log start in a follower's future leases, and returns when its current one expires.
func (g *readGrants) addStart(follower topology.Ordinal, req replication.StartRequest, now time.Time) time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	entry := g.of(grantKey{req.Gen, follower}, now)
	if req.Start > entry.unconfirmed[req.Log].Start {
		entry.unconfirmed[req.Log] = req
	}
	return entry.expires
}

func (g *readGrants) addDeletion(topic uuid.UUID, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.deleted = append(g.deleted[max(0, len(g.deleted)+1-maxRecentDeletions):], topicDeletion{topic, now})
}

// retain forgets the generations that this broker no longer leads.
func (g *readGrants) retain(leads func(topology.GenerationID) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.followers, func(k grantKey, _ *readGrant) bool { return !leads(k.generation) })
}

// keptUpIn returns the generations in which a leader's reports say that a follower keeps up.
func keptUpIn(reports []replicaReport, follower topology.Ordinal) (ids []topology.GenerationID) {
	for _, r := range reports {
		if slices.Contains(r.KeepingUp, follower) {
			ids = append(ids, r.Generation)
		}
	}
	return ids
}

// heldLease is a follower's latest read lease from one leader.
type heldLease struct {
	mu                  wait.Mutex // held during a request
	requested, received time.Time
	generations         []topology.GenerationID
	starts              map[topology.LogID]topology.Offset
	deleted             map[uuid.UUID]bool
}

// check returns the start that the lease gives log, or false unless a lease on it was valid at or after
// since. It calls request if necessary.
func (h *heldLease) check(id topology.GenerationID, log topology.LogID, since time.Time, now func() time.Time, request func() readLease) (topology.Offset, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	renewAt := h.received.Add(readLeaseRetry)
	if slices.Contains(h.generations, id) {
		renewAt = h.requested.Add(readLeaseTerm)
	}
	if !since.Before(renewAt) {
		h.requested = now()
		lease := request()
		h.received, h.generations = now(), lease.Generations
		h.starts, h.deleted = map[topology.LogID]topology.Offset{}, map[uuid.UUID]bool{}
		for _, s := range lease.Starts {
			h.starts[s.Log] = s.Start
		}
		for _, topic := range lease.Deleted {
			h.deleted[topic] = true
		}
	}
	return h.starts[log], slices.Contains(h.generations, id) && !h.deleted[log.Topic]
}
