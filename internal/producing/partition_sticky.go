package producing

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// stickyPartition is the current destination of a topic's keyless records. It advances when a batch
// or the group commit closes.
type stickyPartition struct {
	last     topology.Partition // last partition chosen, or -1
	sticky   *logBatches
	commit   *groupCommit // contains sticky
	pipeline *pipeline    // owns commit
}

// stickyPartitions holds the stickyPartition of each topic. Its lock is taken before any
// pipeline's.
type stickyPartitions struct {
	mu     sync.Mutex
	topics topicCache[[2]stickyPartition] // under mu: for local and for spread records
}

// of returns the state of a topic. k.mu must be held.
func (k *stickyPartitions) of(topic uuid.UUID, spread bool) *stickyPartition {
	s, made := k.topics.of(topic)
	if made {
		s[0].last, s[1].last = -1, -1
	}
	if spread {
		return &s[1]
	}
	return &s[0]
}

// putKeyless is put for records without a key, and sets the destination of w. The records join the
// previous request's batch while it is open. Otherwise nextPartition picks a partition.
//
// It also fails with topology.ErrNotLeader if no partition of t has a known leader.
func (c *Coalescer) putKeyless(w *write, t *topology.Topic) error {
	pl, gc, b, wake, err := c.admitKeyless(w, t)
	if err != nil {
		return err
	}
	w.list = b
	pl.fill(gc, wake, w)
	return nil
}

// admitKeyless picks the destination of w and admits it there. The caller must then call fill.
func (c *Coalescer) admitKeyless(w *write, t *topology.Topic) (pl *pipeline, gc *groupCommit, b *logBatches, wake bool, err error) {
	c.keyless.mu.Lock()
	defer c.keyless.mu.Unlock()
	s := c.keyless.of(t.ID, w.spread)
	if pl = s.pipeline; pl != nil {
		pl.mu.Lock()
		if gc, err = pl.open(); err == nil && gc == s.commit && !s.sticky.full.Load() {
			w.destination = s.sticky.destination
			wake = pl.admit(gc, w)
			pl.mu.Unlock()
			return pl, gc, s.sticky, wake, nil
		}
		pl.mu.Unlock()
	}
	p, err := c.nextPartition(s, t, w.spread)
	if err != nil {
		return nil, nil, nil, false, err
	}
	w.destination = destinationIn(t, p)
	for {
		pl = c.pipeline(w.start)
		pl.mu.Lock()
		if gc, err = pl.open(); err == nil {
			break
		}
		pl.mu.Unlock()
		if !errors.Is(err, errRetired) {
			return nil, nil, nil, false, err
		}
	}
	defer pl.mu.Unlock()
	b = pl.batchesOf(gc, &w.destination)
	if s.commit != gc {
		gc.sticky = append(gc.sticky, s)
	}
	s.last, s.pipeline, s.commit, s.sticky = p, pl, gc, b
	return pl, gc, b, pl.admit(gc, w), nil
}

// unstick drops the references to a finished group commit so that it can be collected.
func (c *Coalescer) unstick(gc *groupCommit) {
	if len(gc.sticky) == 0 {
		return
	}
	c.keyless.mu.Lock()
	defer c.keyless.mu.Unlock()
	for _, s := range gc.sticky {
		if s.commit == gc {
			s.pipeline, s.commit, s.sticky = nil, nil, nil
		}
	}
}

// nextPartition advances round-robin. It prefers partitions led by this broker, then those led by a
// live peer, then by any peer, then those between generations. With spread, a live peer that is near
// ranks like this broker.
func (c *Coalescer) nextPartition(s *stickyPartition, t *topology.Topic, spread bool) (topology.Partition, error) {
	from := int(s.last) + 1
	if s.last < 0 {
		from = rand.IntN(t.Partitions) // spread the first choice across brokers and restarts
	}
	const none = -1
	far, other, sealed := topology.Partition(none), topology.Partition(none), topology.Partition(none)
	for i := range t.Partitions {
		p := topology.Partition((from + i) % t.Partitions)
		route, ok := c.cfg.Router.Route(t.PartitionToken(p))
		switch {
		case !ok:
		case route.Here && !route.Sealed:
			return p, nil
		case route.Sealed || route.Generation.Leader == c.cfg.Self:
			if sealed == none {
				sealed = p
			}
		case spread && (c.cfg.PeerUp == nil || c.cfg.PeerUp(route.Generation.Leader)):
			if c.cfg.Near == nil || c.cfg.Near(route.Generation.Leader) {
				return p, nil
			}
			if far == none {
				far = p
			}
		case other == none:
			other = p
		}
	}
	for _, p := range [...]topology.Partition{far, other, sealed} {
		if p != none {
			return p, nil
		}
	}
	return 0, fmt.Errorf("no partition of topic %s has a known leader: %w", t.Name, topology.ErrNotLeader)
}
