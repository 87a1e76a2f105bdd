package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// round is a group commit in progress. Rounds are reused, so their lifetime follows two rules:
//
//  1. Between Steps, every reference to a round is counted in live. The store queue needs no count
//     of its own: a queued round has a batch that is not stored, which stays in its pending list.
//  2. A round is never freed during a Step, only at its end. Any call may therefore drop the last
//     reference while its caller still iterates over the round.
type round struct {
	id       uint64
	g        *gen
	chunks   []chunk
	appends  []data.Append // what the own store is given, by chunk
	bases    []topology.Offset
	errs     []error
	open     int // chunks whose fate is not known
	live     int // batches in a pending list, plus followers for which the round is deferred
	bytes    int64
	ref      *Ref
	resolved time.Time // when open reached 0
}

// chunk is a chunk of a round. It stays in the pending list of its log until its fate is known and the own store is done
// with it.
type chunk struct {
	r          *round
	i          int
	l          *glog
	base, next topology.Offset
	size       int
	stored     bool // the own store is done with it
	failed     bool // and has not got it
	done       bool // its fate is known
}

// round appends as leader (P1). Each offset is given once: whatever happens to a chunk later, no other takes its place.
func (c *Core) round(ev *Round) {
	g := c.gens[ev.Gen]
	if err := c.refuse(g, ev); err != nil {
		res := c.resolves.take()
		res.ID, res.Bases, res.Errs = ev.ID, res.Bases[:0], res.Errs[:0]
		for range ev.Chunks {
			res.Bases, res.Errs = append(res.Bases, 0), append(res.Errs, err)
		}
		ev.Ref.Release()
		return
	}
	r := c.takeRound(len(ev.Chunks))
	defer c.releaseRound(r)
	r.id, r.g, r.ref = ev.ID, g, ev.Ref
	for i, a := range ev.Chunks {
		ch := &r.chunks[i]
		*ch = chunk{r: r, i: i}
		if err := c.place(g, ch, a); err != nil {
			r.errs[i], ch.done, ch.stored = err, true, true
			continue
		}
		// There was room for it, and now that it has an offset it is written, with the help of the reserve if others were quicker.
		r.appends[i] = data.Append{Log: a.Log, Version: g.g.Version, Batch: a.Batch, Internal: true, Placed: true, Base: ch.base}
		r.bases[i] = ch.base
		r.bytes += int64(ch.size)
		r.open++
		r.live++
	}
	if r.open == 0 {
		c.resolve(r)
		return
	}
	g.rounds = append(g.rounds, r)
	g.held += r.bytes
	c.enqueue(r)
	c.replicate(r)
}

// refuse tells why a round cannot be appended at all; nil if it can.
func (c *Core) refuse(g *gen, ev *Round) error {
	switch {
	case g == nil:
		return fmt.Errorf("append at version %d: %w", ev.Gen.Version, topology.ErrGenerationClosed)
	case g.role != roleLeader:
		return fmt.Errorf("append at version %d: %w", ev.Gen.Version, topology.ErrNotLeader)
	case g.sealed:
		return fmt.Errorf("append at version %d: generation is sealed: %w", ev.Gen.Version, topology.ErrGenerationClosed)
	case g.stopped:
		return fmt.Errorf("append at version %d: %w: the leader is stepping down after a failed write", ev.Gen.Version, topology.ErrGenerationClosed)
	case c.alone(g) > c.cfg.Lease: // P8
		return fmt.Errorf("append at version %d: %w: no response from a quorum for %v", ev.Gen.Version, topology.ErrUnavailable,
			c.alone(g).Round(time.Millisecond))
	}
	var bytes int64
	for _, a := range ev.Chunks {
		bytes += int64(len(a.Batch))
	}
	if g.held > 0 && g.held+bytes > c.cfg.Window {
		return fmt.Errorf("append at version %d: %w: %d bytes are waiting for a quorum", ev.Gen.Version, topology.ErrUnavailable, g.held)
	}
	return nil
}

// alone returns how long the leader of g has been without a majority. A follower that is still
// opening g counts here (O8), but grants no lease.
func (c *Core) alone(g *gen) time.Duration {
	return min(c.now.Sub(c.quorum(g)), c.now.Sub(g.opened), c.now.Sub(g.awaited))
}

// crowded tells whether so many replicas have no room for produce that the others are no majority: what got an offset now would
// wait until there is room (P5).
func (c *Core) crowded(g *gen) bool {
	full, able := 0, 1
	for _, f := range g.followers {
		heard := f.answered
		if heard.Before(g.opened) {
			heard = g.opened
		}
		switch {
		case f.full:
			full++
		case c.now.Sub(heard) <= c.cfg.Lease:
			able++
		}
	}
	return full > 0 && able < topology.Majority(len(g.followers)+1)
}

// place gives a chunk its offset.
func (c *Core) place(g *gen, ch *chunk, a *data.Append) error {
	h, err := recordbatch.ParseHeader(a.Batch)
	if err == nil && h.Size() != len(a.Batch) {
		err = fmt.Errorf("%w: got %d bytes, the header declares %d", recordbatch.ErrCorrupt, len(a.Batch), h.Size())
	}
	if err != nil {
		return fmt.Errorf("append to %s: %w", a.Log, err)
	}
	l := c.activate(g, a.Log)
	if l == nil {
		if c.cfg.Topics.Known(a.Log.Topic) == TopicDeleted {
			return fmt.Errorf("append to %s: %w", a.Log, topology.ErrUnknownTopic)
		}
		n := c.layoutOf(a.Log.Topic)
		if n == 0 {
			return fmt.Errorf("append to %s: %w: partition count is unknown", a.Log, topology.ErrUnknownTopic)
		}
		if !g.inRange(a.Log, n) {
			return fmt.Errorf("append to %s at version %d: %w: the log belongs to another range", a.Log, g.g.Version, topology.ErrNotLeader)
		}
		l = c.addLog(g, a.Log, n, 0)
		c.learnLayout(a.Log.Topic, n)
	}
	if !a.Internal && c.crowded(g) {
		return fmt.Errorf("append to %s: %w: too few replicas have free space to form a quorum", a.Log, topology.ErrDiskFull)
	}
	if _, uncut := c.uncut[a.Log]; uncut || l.stale {
		return fmt.Errorf("append to %s: %w: the log could not be truncated to the end of the previous generation", a.Log, topology.ErrUnavailable)
	}
	if l.dropped {
		return fmt.Errorf("append to %s: %w", a.Log, topology.ErrUnknownTopic)
	}
	ch.l, ch.base, ch.next, ch.size = l, l.next, l.next+topology.Offset(h.Records), len(a.Batch)
	l.next, l.internal = ch.next, a.Internal
	a.Base, a.Version = ch.base, g.g.Version
	recordbatch.SetPosition(a.Batch, ch.base, g.g.Version)
	l.pending = append(l.pending, ch)
	return nil
}

func (r *round) generation() *gen { return r.g }

func (r *round) gather(c *Core, appends []*data.Append) ([]*data.Append, int) {
	bytes := 0
	for i := range r.chunks {
		ch := &r.chunks[i]
		if ch.stored {
			continue
		}
		if !ch.l.gatherOne(&r.appends[i], ch.next, false) {
			ch.failed = true
			continue
		}
		appends = append(appends, &r.appends[i])
		bytes += ch.size
	}
	return appends, bytes
}

// settle takes the outcome of the own writes. One that failed stops the generation: its chunk keeps its offset and counts
// if a majority has it without this broker.
func (r *round) settle(c *Core) {
	g := r.g
	for i := range r.chunks {
		ch := &r.chunks[i]
		if ch.stored {
			continue
		}
		ch.stored = true
		l, a := ch.l, &r.appends[i]
		if !ch.failed {
			l.ended(a, ch.next)
			ch.failed = a.Err != nil
		}
		switch {
		case l.dropped:
			c.dropLog(l)
		case ch.failed && !g.stopped:
			g.stopped = true
			if !g.sealed {
				c.emit(CannotWrite{Gen: g.id, Why: fmt.Sprint(a.Err)})
			}
		}
		c.advance(l)
	}
}

// dropLog ends the chunks of a log whose topic was deleted: they are not written, and nobody will miss them (T3).
func (c *Core) dropLog(l *glog) {
	for _, ch := range l.pending {
		c.finish(ch, fmt.Errorf("append to %s: %w", l.log, topology.ErrUnknownTopic))
	}
	c.trim(l)
}

// advance moves the high watermark of a log to what a majority of the replicas has durable, and resolves what lies below.
// After the seal nothing moves it but the decision.
func (c *Core) advance(l *glog) {
	g := l.g
	if !g.sealed && g.role == roleLeader {
		if hw := l.majority(); hw > l.hw {
			l.hw, g.committed = hw, true
			c.mark(l)
			c.change(l)
			for _, ch := range l.pending {
				if ch.next > hw {
					break
				}
				c.finish(ch, nil)
			}
		}
	}
	c.trim(l)
}

// majority is the highest offset below which a majority of the replicas has all of the stretch.
func (l *glog) majority() topology.Offset {
	var few [4]topology.Offset
	ends := append(few[:0], l.durable)
	for i := range l.at {
		ends = append(ends, l.at[i].acked)
	}
	slices.Sort(ends)
	return ends[len(ends)-topology.Majority(len(ends))]
}

// change has the followers told of the marks of a log with the next heartbeat, unless chunks tell them before.
func (c *Core) change(l *glog) {
	if !l.changed && len(l.g.followers) > 0 {
		l.changed = true
		l.g.changed = append(l.g.changed, l)
	}
}

// finish gives a chunk its fate.
func (c *Core) finish(ch *chunk, err error) {
	if ch.done {
		return
	}
	ch.done = true
	ch.r.errs[ch.i] = err
	if ch.r.open--; ch.r.open == 0 {
		c.resolve(ch.r)
	}
}

// trim takes chunks out of the pending list that nobody needs any more.
func (c *Core) trim(l *glog) {
	n := 0
	for n < len(l.pending) && l.pending[n].done && l.pending[n].stored {
		c.releaseRound(l.pending[n].r)
		n++
	}
	if n > 0 {
		rest := copy(l.pending, l.pending[n:])
		clear(l.pending[rest:])
		l.pending = l.pending[:rest]
	}
}

// resolve tells the fate of a round.
func (c *Core) resolve(r *round) {
	res := c.resolves.take()
	res.ID, r.resolved = r.id, c.now
	res.Bases = append(res.Bases[:0], r.bases...)
	res.Errs = append(res.Errs[:0], r.errs...)
}

// takeRound returns a round for n batches. The caller holds its only reference.
func (c *Core) takeRound(n int) *round {
	var r *round
	if k := len(c.rounds); k > 0 {
		r = c.rounds[k-1]
		c.rounds = c.rounds[:k-1]
	} else {
		r = &round{}
	}
	if cap(r.chunks) < n {
		r.chunks, r.appends = make([]chunk, n), make([]data.Append, n)
		r.bases, r.errs = make([]topology.Offset, n), make([]error, n)
	}
	r.chunks, r.appends, r.bases, r.errs = r.chunks[:n], r.appends[:n], r.bases[:n], r.errs[:n]
	clear(r.bases)
	clear(r.errs)
	r.open, r.live, r.bytes = 0, 1, 0
	return r
}

// releaseRound drops one reference to r. The round stays intact until the Step ends.
func (c *Core) releaseRound(r *round) {
	switch r.live--; {
	case r.live < 0:
		panic("replication: negative group commit reference count")
	case r.live == 0:
		c.released = append(c.released, r)
	}
}

// freeReleased frees the rounds whose last reference was dropped in this Step.
func (c *Core) freeReleased() {
	for _, r := range c.released {
		c.freeRound(r)
	}
	clear(c.released)
	c.released = c.released[:0]
}

// freeRound returns the buffers of r to their owner and keeps r for reuse.
func (c *Core) freeRound(r *round) {
	if g := r.g; r.bytes > 0 {
		g.held -= r.bytes
		if i := slices.Index(g.rounds, r); i >= 0 {
			g.rounds = slices.Delete(g.rounds, i, i+1)
		}
	}
	r.ref.Release()
	clear(r.appends)
	clear(r.chunks)
	r.g, r.ref = nil, nil
	if len(c.rounds) < 64 {
		c.rounds = append(c.rounds, r)
	}
}

// unresolved is the error of a chunk that a decision leaves out.
func unresolved(l *glog, d *topology.Decision) error {
	if d.NoEnds {
		return fmt.Errorf("append to %s: %w: this broker does not know where the generation ended", l.log, topology.ErrOutcomeUnknown)
	}
	return fmt.Errorf("append to %s at version %d: %w", l.log, l.g.g.Version, topology.ErrGenerationClosed)
}

var errNotHere = errors.New("the generation is not open on this broker")
