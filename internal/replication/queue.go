package replication

import (
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// gatherBytes is how many bytes of chunks one Store has, unless a single round or message has more.
const gatherBytes = 8 << 20

// storeQueue gathers what waits for the disk: while one Store is carried out the next one fills, so that all logs and all
// leaders share its flush (P5). There is never a second Store under way, so a chunk is not written when one before it in
// its log has failed.
type storeQueue struct {
	flying  uint64 // ID of the Store under way; 0: none
	began   time.Time
	waiting []storeItem
	given   []storeItem // to the Store under way
	topics  []TopicLayout
	effect  Store
}

// storeItem is a round of this broker's own, or a message of a leader.
type storeItem interface {
	// gather adds what can be written to appends, and returns its bytes.
	gather(c *Core, appends []*data.Append) ([]*data.Append, int)
	// settle takes note of the outcomes.
	settle(c *Core)
	generation() *gen
}

// enqueue lets an item wait for its turn.
func (c *Core) enqueue(it storeItem) {
	it.generation().storing++
	c.store.waiting = append(c.store.waiting, it)
}

// commit begins the next Store, if there is something to store and none is under way.
func (c *Core) commit() {
	q := &c.store
	for q.flying == 0 && len(q.waiting) > 0 {
		appends, bytes, taken := q.effect.Appends[:0], 0, 0
		q.effect.Followed = q.effect.Followed[:0]
		for taken < len(q.waiting) && (bytes < gatherBytes) {
			var n int
			appends, n = q.waiting[taken].gather(c, appends)
			bytes += n
			taken++
		}
		q.given = append(q.given[:0], q.waiting[:taken]...)
		rest := copy(q.waiting, q.waiting[taken:])
		clear(q.waiting[rest:])
		q.waiting = q.waiting[:rest]
		q.effect.Appends = appends
		if len(appends) == 0 {
			c.settleAll()
			continue
		}
		q.flying, q.began = c.nextID(), c.now
		q.effect.ID = q.flying
		q.effect.Topics = append(q.effect.Topics[:0], q.topics...)
		q.topics = q.topics[:0]
		c.emit(&q.effect)
	}
}

// stored takes the outcome of the Store under way.
func (c *Core) stored(ev Stored) {
	if ev.ID != c.store.flying {
		return
	}
	c.store.flying = 0
	c.settleAll()
}

func (c *Core) settleAll() {
	for i, it := range c.store.given {
		g := it.generation()
		it.settle(c)
		c.store.given[i] = nil
		g.storing--
		if g.storing == 0 {
			c.idle(g)
		}
	}
	c.store.given = c.store.given[:0]
}

// idle tells that nothing of g is on its way to the disk any more.
func (c *Core) idle(g *gen) {
	if len(g.seals) > 0 {
		c.seal(g)
	}
	c.work()
}

// gatherOne gives the store a chunk, if it follows what the store has of the stretch.
func (l *glog) gatherOne(a *data.Append, next topology.Offset, jump bool) bool {
	if a.Base != l.queued && !(jump && a.Base > l.queued) {
		return false
	}
	l.queued = next
	return true
}

// ended takes the outcome of a chunk that the store was given.
func (l *glog) ended(a *data.Append, next topology.Offset) {
	if a.Err == nil {
		l.durable = max(l.durable, next)
		return
	}
	l.queued, l.pinned = l.durable, true
	if errors.Is(a.Err, topology.ErrUnknownTopic) {
		l.dropped = true
	}
}
