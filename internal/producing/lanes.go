package producing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/token"
)

// lanes are those of a ring. They do not change once made: a ring of another size has others.
type lanes struct {
	ranges []token.Range // by start
	all    []*lane       // of these
}

// errRetired means that a lane takes nothing any more, as the ring has other ranges: look for the lane again.
var errRetired = errors.New("the write pipeline was replaced")

// of is the lane of the range that contains start.
func (s *lanes) of(start token.Token) *lane {
	if len(s.all) == 1 {
		return s.all[0]
	}
	i, found := slices.BinarySearchFunc(s.ranges, start, func(r token.Range, t token.Token) int {
		return cmp.Compare(r.Start, t)
	})
	if !found {
		i-- // -1: the last range wraps past the top
	}
	return s.all[(i+len(s.all))%len(s.all)]
}

// lane is that of the range that contains start.
func (c *Coalescer) lane(start token.Token) *lane { return c.lanes.Load().of(start) }

// Resize tells how many brokers there are now: there is a lane for each range of their ring. It returns at once.
func (c *Coalescer) Resize(brokers int) {
	for {
		select {
		case c.sizes <- max(1, brokers):
			return
		case <-c.sizes: // an older one that nobody has looked at
		}
	}
}

// relane makes the lanes of a ring, and keeps those whose range stays the same. The others are retired: they write what they have
// taken, and only then do those begin to write that took over from them. So the records of a log stay in order.
func (c *Coalescer) relane(brokers int) (began []*lane) {
	old := c.lanes.Load()
	next := &lanes{ranges: token.Ranges(brokers)}
	var retired []int
	for i, r := range old.ranges {
		if !slices.Contains(next.ranges, r) {
			retired = append(retired, i)
		}
	}
	for _, r := range next.ranges {
		if i := slices.Index(old.ranges, r); i >= 0 {
			next.all = append(next.all, old.all[i])
			continue
		}
		l := newLane(c)
		for _, i := range retired {
			if o := old.ranges[i]; o.Contains(r.Start) || r.Contains(o.Start) {
				l.after = append(l.after, old.all[i])
			}
		}
		next.all, began = append(next.all, l), append(began, l)
	}
	c.lanes.Store(next) // before the old ones refuse anything
	for _, i := range retired {
		old.all[i].retire()
	}
	return began
}

// runLanes runs the lanes, and others when the ring changes, until ctx ends and all of them have written what they took.
func (c *Coalescer) runLanes(ctx context.Context) {
	var running sync.WaitGroup
	begin := func(list []*lane) {
		for _, l := range list {
			running.Go(func() { l.run(ctx) })
		}
	}
	begin(c.lanes.Load().all)
	for {
		select {
		case n := <-c.sizes:
			begin(c.relane(n))
		case <-ctx.Done():
			running.Wait()
			return
		}
	}
}

// retire has a lane take nothing any more.
func (l *lane) retire() {
	l.mu.Lock()
	l.retired, l.stopped = true, true
	l.mu.Unlock()
	l.signal()
}
