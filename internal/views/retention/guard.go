// Package retention decides which records may be deleted. The store, the archiver and the cleaner
// find what a topic's settings let them remove, and ask a Guard how much of that is still needed.
// A Reclaimer ends the holds of consumer groups when a disk is low on space.
package retention

import (
	"context"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// Topics is the topic catalog.
type Topics interface {
	ByID(id uuid.UUID) (topology.Topic, bool)
	Policy(id uuid.UUID) (data.Policy, bool)
	HasCaughtUp(name string) bool
}

// A Limit returns the offset, up to want, below which a component needs no record of a log.
type Limit func(log topology.LogID, want topology.Offset) topology.Offset

// Guard limits retention and compaction. The store needs its methods before the services exist, so
// the fields may be set late, but before any method is called. Only Cuts is optional.
type Guard struct {
	Topics            Topics
	IdempotencyWindow time.Duration
	Leads             func(topology.LogID) bool                  // under a valid lease
	ExceedsBytes      func(log topology.LogID, limit int64) bool // of the whole log
	LocalStart        func(topology.LogID) topology.Offset
	IsFull            func(token.Token) bool // the range rejects records for lack of space

	Start, Horizon func(topology.LogID) topology.Offset // the first includes evicted records
	BytesFrom      func(log topology.LogID, from topology.Offset) int64
	Released       func(topology.LogID) Release
	Unread         func(t *topology.Topic, p topology.Partition, floor, want topology.Offset) topology.Offset // see offsets.Unread

	SharedKeys, Retries, Jobs, Cuts, Archive Limit

	SaveKeys     func(t *topology.Topic, p topology.Partition, want topology.Offset) (saved topology.Offset, loaded bool)
	Transactions func(ctx context.Context, log topology.LogID, want topology.Offset) (topology.Offset, error)
	MayRetain    func(log topology.LogID, start topology.Offset) bool // see archive.Archiver

	held heldLogs
}

// A deletion is one of the ways in which records go.
type deletion int

const (
	byRetention  deletion = 1 << iota // the start of the log moves
	byCompaction                      // later records of a key replace earlier ones
	ofTombstones                      // compaction removes expired tombstones
)

// A keeper is one reason to keep records. limit returns how far the deletion may go.
type keeper struct {
	against deletion // may combine several
	limit   func(request) (topology.Offset, error)
}

// keepers lists what keeps records. Each is asked only about what the earlier ones let go, because
// asking has effects: it writes dead letters, snapshots and checkpoints.
func (g *Guard) keepers() []keeper {
	return []keeper{
		{byRetention, g.unreadRecords},
		{byRetention, g.sharedKeys},
		{byRetention, g.retriesAndJobs},
		{byRetention, g.idempotencyKeys},
		{byCompaction, g.transactions},
		{byCompaction, g.cuts}, // after transactions, which may wait: a cut captured meanwhile has a higher end
		{ofTombstones, g.archive},
		{ofTombstones, g.unreadTombstones},
	}
}

// A request proposes to delete records of a log below an offset.
type request struct {
	ctx  context.Context
	log  topology.LogID
	want topology.Offset

	// Only retention sets these.
	topic    topology.Topic
	policy   data.Policy
	tooLarge bool // the log exceeds its size limit
}

// limit returns how far all keepers let a deletion go. It returns 0 if one cannot tell.
func (g *Guard) limit(kind deletion, r request) (topology.Offset, error) {
	for _, k := range g.keepers() {
		if k.against&kind == 0 {
			continue
		}
		limit, err := k.limit(r)
		if err != nil {
			return 0, err
		}
		r.want = min(r.want, limit)
	}
	return r.want, nil
}

// MayExpire reports whether this broker decides which records of a log go, by retention or compaction.
// A deposed or restarted leader may have missed a change of the topic's settings (P21), so callers read
// those afterwards.
func (g *Guard) MayExpire(log topology.LogID) bool {
	t, _ := g.Topics.ByID(log.Topic)
	return g.Leads(log) && g.Topics.HasCaughtUp(t.Name)
}

// RetentionLimit returns how far, up to want, retention may move the start of a log now.
func (g *Guard) RetentionLimit(log topology.LogID, want topology.Offset) topology.Offset {
	if !g.MayExpire(log) {
		return 0
	}
	r := request{ctx: context.Background(), log: log, want: want}
	r.topic, _ = g.Topics.ByID(log.Topic)
	r.policy, _ = g.Topics.Policy(log.Topic)
	r.tooLarge = g.isTooLarge(log, r.policy)
	limit, _ := g.limit(byRetention, r) // the next pass asks again
	return limit
}

func (g *Guard) isTooLarge(log topology.LogID, p data.Policy) bool {
	return p.RetentionBytes > 0 && g.ExceedsBytes(log, p.RetentionBytes)
}

// LocalRetentionLimit is RetentionLimit for the store, which must leave a log with a logical start to
// the archiver (A3).
func (g *Guard) LocalRetentionLimit(log topology.LogID, want topology.Offset) topology.Offset {
	if !g.MayRetain(log, 0) {
		return 0
	}
	limit := g.RetentionLimit(log, want)
	if !g.MayRetain(log, limit) { // the first logical start will not be lower
		return 0
	}
	return limit
}

// CompactionLimit returns how far, up to want, a log may be compacted. The caller checks MayExpire.
func (g *Guard) CompactionLimit(ctx context.Context, log topology.LogID, want topology.Offset) (topology.Offset, error) {
	return g.limit(byCompaction, request{ctx: ctx, log: log, want: want})
}

// TombstoneHorizon returns the offset, up to want, below which tombstones may be removed. The caller
// checks MayExpire.
func (g *Guard) TombstoneHorizon(log topology.LogID, want topology.Offset) topology.Offset {
	limit, _ := g.limit(ofTombstones, request{ctx: context.Background(), log: log, want: want}) // the next pass asks again
	return limit
}

// Pinned returns how long after its append compaction must leave a batch unchanged, on every replica.
// A retry with an idempotency key is recognized by the stored records, not only the header (C2).
func (g *Guard) Pinned(h recordbatch.Header) time.Duration {
	if h.Idempotent() || dedup.IsKeyID(h.ProducerID) {
		return g.IdempotencyWindow
	}
	return 0
}

// sharedKeys keeps the records that FIFO queues deduplicate by (P17).
func (g *Guard) sharedKeys(r request) (topology.Offset, error) {
	if r.tooLarge { // a size limit protects the disk, so deduplication does not delay it
		return r.want, nil
	}
	return g.SharedKeys(r.log, r.want), nil
}

// retriesAndJobs keeps the records that groups and queues have yet to finish or dead-letter (Q10).
// Both are asked about the same offset, so that neither waits for the letters of the other.
func (g *Guard) retriesAndJobs(r request) (topology.Offset, error) {
	return min(g.Retries(r.log, r.want), g.Jobs(r.log, r.want)), nil
}

// idempotencyKeys keeps the records whose unexpired keys are in no snapshot yet.
func (g *Guard) idempotencyKeys(r request) (topology.Offset, error) {
	keysHaveExpired := r.policy.RetentionBytes <= 0 && r.policy.RetentionAge > g.IdempotencyWindow
	isInternal := r.topic.ID != r.log.Topic
	if keysHaveExpired || isInternal || r.want <= g.LocalStart(r.log) {
		return r.want, nil
	}
	saved, loaded := g.SaveKeys(&r.topic, r.log.Partition, r.want)
	if r.tooLarge && loaded {
		return r.want, nil // the keys are in memory, and their snapshot follows
	}
	if g.IsFull(r.topic.PartitionToken(r.log.Partition)) {
		return r.want, nil // the snapshot would need the space that only retention can free
	}
	return saved, nil
}

// transactions keeps the records whose outcome is in no checkpoint yet (X11).
func (g *Guard) transactions(r request) (topology.Offset, error) {
	return g.Transactions(r.ctx, r.log, r.want)
}

// cuts keeps the records that an unfinished backup has yet to upload (A13).
func (g *Guard) cuts(r request) (topology.Offset, error) {
	if g.Cuts == nil {
		return r.want, nil
	}
	return g.Cuts(r.log, r.want), nil
}

// archive keeps the tombstones that the archive lacks, or that may delete an evicted record (A9).
func (g *Guard) archive(r request) (topology.Offset, error) {
	return g.Archive(r.log, r.want), nil
}
