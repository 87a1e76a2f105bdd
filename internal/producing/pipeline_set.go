package producing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core/token"
)

// pipelineSet holds the pipelines of one ring. It is immutable.
type pipelineSet struct {
	ranges []token.Range // sorted by start
	all    []*pipeline   // parallel to ranges
}

// errRetired means that a ring change replaced the pipeline. The caller looks it up again.
var errRetired = errors.New("the write pipeline was replaced")

// of returns the pipeline of the range that contains start.
func (s *pipelineSet) of(start token.Token) *pipeline {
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

// pipeline returns the current pipeline of the range that contains start.
func (c *Coalescer) pipeline(start token.Token) *pipeline { return c.pipelines.Load().of(start) }

// SetRanges gives each of the ranges a pipeline. They must be sorted and cover the ring. A pipeline
// serves its leaders one after another, so each range should have only one. It does not block.
func (c *Coalescer) SetRanges(ranges []token.Range) {
	for {
		select {
		case c.rings <- ranges:
			return
		case <-c.rings: // discard superseded ranges
		}
	}
}

// rebuildPipelines switches to a new ring and returns the new pipelines. It keeps those whose range
// is unchanged and retires the rest. A new pipeline writes only after its predecessors have
// drained, so each log stays in order.
func (c *Coalescer) rebuildPipelines(ranges []token.Range) (began []*pipeline) {
	old := c.pipelines.Load()
	next := &pipelineSet{ranges: ranges}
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
		pl := newPipeline(c)
		for _, i := range retired {
			if o := old.ranges[i]; o.Contains(r.Start) || r.Contains(o.Start) {
				pl.after = append(pl.after, old.all[i])
			}
		}
		next.all, began = append(next.all, pl), append(began, pl)
	}
	c.pipelines.Store(next) // before the old ones reject writes
	for _, i := range retired {
		old.all[i].retire()
	}
	return began
}

// runPipelines runs the pipelines across ring changes, until ctx ends and all have drained.
func (c *Coalescer) runPipelines(ctx context.Context) {
	var running sync.WaitGroup
	begin := func(list []*pipeline) {
		for _, pl := range list {
			running.Go(func() { pl.run(ctx) })
		}
	}
	begin(c.pipelines.Load().all)
	for {
		select {
		case ranges := <-c.rings:
			begin(c.rebuildPipelines(ranges))
		case <-ctx.Done():
			running.Wait()
			return
		}
	}
}

// retire stops the pipeline from accepting writes.
func (pl *pipeline) retire() {
	pl.mu.Lock()
	pl.retired, pl.stopped = true, true
	pl.mu.Unlock()
	pl.signal()
}
