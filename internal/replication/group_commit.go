package replication

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// groupCommit is the batches of one GroupCommit. Group commits are reused, so their lifetime has two rules:
//
//  1. Between Steps, refs counts every reference. The write queue needs no count of its own: a
//     queued group commit has an unstored batch, which stays in its pending list.
//  2. A group commit is freed only at the end of a Step. Any call may therefore drop the last
//     reference while its caller still iterates over the batches.
type groupCommit struct {
	id         uint64
	g          *generation
	batches    []pendingBatch
	appends    []data.Append // for the local store, by batch
	bases      []topology.Offset
	errs       []error
	unresolved int // batches without a result
	refs       int // batches in a pending list, plus followers for which it is deferred
	bytes      int64
	ref        *Ref
}

// pendingBatch stays in the pending list of its span until it is both stored and done.
type pendingBatch struct {
	commit     *groupCommit
	index      int
	l          *span
	base, next topology.Offset
	size       int
	stored     bool // the local write has ended
	failed     bool // the local write failed or was skipped
	done       bool // it has its result
}

func (r *groupCommit) generation() *generation { return r.g }

func (r *groupCommit) gather(s *Store) (bytes int) {
	for i := range r.batches {
		b := &r.batches[i]
		if b.stored {
			continue
		}
		if !b.l.queue(&r.appends[i], b.next, false) {
			b.failed = true
			continue
		}
		s.Appends = append(s.Appends, &r.appends[i])
		bytes += b.size
	}
	return bytes
}

func (r *groupCommit) measure(logs map[*span]bool) (bytes int) {
	for i := range r.batches {
		if b := &r.batches[i]; !b.stored {
			logs[b.l] = true
			bytes += b.size
		}
	}
	return bytes
}

// committer moves a leader's high watermarks, and resolves and recycles its group commits.
type committer struct {
	step *step

	released []*groupCommit // to be freed when this Step ends
	free     freeList[groupCommit]
}

// stored takes the results of the local writes. A failure stops the generation, but the batch keeps
// its offset and commits if the followers form a majority.
func (c *committer) stored(r *groupCommit) {
	g := r.g
	for i := range r.batches {
		b := &r.batches[i]
		if b.stored {
			continue
		}
		b.stored = true
		l, a := b.l, &r.appends[i]
		if !b.failed {
			l.stored(a, b.next)
			b.failed = a.Err != nil
		}
		switch {
		case l.dropped:
			c.dropLog(l)
		case b.failed && !g.lead.stopped:
			g.lead.stopped = true
			if !g.sealed {
				c.step.emit(CannotWrite{Gen: g.id, Reason: fmt.Sprint(a.Err)})
			}
		}
		c.advance(l)
	}
}

// dropLog fails the pending batches of a deleted topic (T3).
func (c *committer) dropLog(l *span) {
	for _, b := range l.pending {
		c.finish(b, fmt.Errorf("append to %s: %w", l.log, topology.ErrUnknownTopic))
	}
	c.trim(l)
}

// advance moves the high watermark to what a majority has stored, and resolves the batches below it.
// After the seal, only the decision moves it.
func (c *committer) advance(l *span) {
	g := l.g
	if !g.sealed && g.role == roleLeader {
		if hw := l.quorumEnd(); hw > l.hw {
			l.hw, g.lead.committed = hw, true
			c.step.markCommitted(l)
			l.markChanged()
			for _, b := range l.pending {
				if b.next > hw {
					break
				}
				c.finish(b, nil)
			}
		}
	}
	c.trim(l)
}

// quorumEnd returns the offset up to which a majority has the whole span.
func (l *span) quorumEnd() topology.Offset {
	var few [4]topology.Offset
	ends := append(few[:0], l.durable)
	for i := range l.progress {
		ends = append(ends, l.progress[i].acked)
	}
	slices.Sort(ends)
	return ends[len(ends)-topology.Majority(len(ends))]
}

// finish gives a batch its result, unless it has one.
func (c *committer) finish(b *pendingBatch, err error) {
	if b.done {
		return
	}
	b.done = true
	b.commit.errs[b.index] = err
	if b.commit.unresolved--; b.commit.unresolved == 0 {
		c.resolve(b.commit)
	}
}

// trim removes the batches that are both stored and done from the front of the pending list.
func (c *committer) trim(l *span) {
	n := 0
	for n < len(l.pending) && l.pending[n].done && l.pending[n].stored {
		c.release(l.pending[n].commit)
		n++
	}
	l.pending = slices.Delete(l.pending, 0, n)
}

func (c *committer) resolve(r *groupCommit) {
	res := c.step.resolves.take()
	res.ID = r.id
	res.Bases = append(res.Bases[:0], r.bases...)
	res.Errs = append(res.Errs[:0], r.errs...)
}

// take returns a group commit for n batches. The caller holds its only reference.
func (c *committer) take(n int) *groupCommit {
	r := c.free.take()
	if cap(r.batches) < n {
		r.batches, r.appends = make([]pendingBatch, n), make([]data.Append, n)
		r.bases, r.errs = make([]topology.Offset, n), make([]error, n)
	}
	r.batches, r.appends, r.bases, r.errs = r.batches[:n], r.appends[:n], r.bases[:n], r.errs[:n]
	clear(r.bases)
	clear(r.errs)
	r.unresolved, r.refs, r.bytes = 0, 1, 0
	return r
}

// release drops one reference to r, which stays intact until the Step ends.
func (c *committer) release(r *groupCommit) {
	switch r.refs--; {
	case r.refs < 0:
		panic("replication: negative group commit reference count")
	case r.refs == 0:
		c.released = append(c.released, r)
	}
}

func (c *committer) freeReleased() {
	for _, r := range c.released {
		c.recycle(r)
	}
	clear(c.released)
	c.released = c.released[:0]
}

// recycle returns the buffers of r to their owner and keeps r for reuse.
func (c *committer) recycle(r *groupCommit) {
	if g := r.g; r.bytes > 0 {
		g.lead.pendingBytes -= r.bytes
		if i := slices.Index(g.lead.pending, r); i >= 0 {
			g.lead.pending = slices.Delete(g.lead.pending, i, i+1)
		}
	}
	r.ref.Release()
	clear(r.appends)
	clear(r.batches)
	r.g, r.ref = nil, nil
	if len(c.free) < 64 {
		c.free = append(c.free, r)
	}
}
