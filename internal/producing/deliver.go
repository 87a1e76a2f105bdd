package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/memory"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

const (
	firstPause = 5 * time.Millisecond // between two attempts when nothing is heard of the routes
	maxPause   = 100 * time.Millisecond
	// grace is what an attempt may take at least: that of a round whose time is over, or nearly, when its turn comes and
	// whose range can be written.
	grace = 250 * time.Millisecond
	// ownSlack is how long a chunk of our own may have waited, in ms, before its base timestamp is not its append time any
	// more. That of a chunk from elsewhere never is: it is of another clock.
	ownSlack = 100
)

// way is those chunks of a round that go the same way now.
type way struct {
	here   bool
	gen    topology.GenerationID // that the leader is known to lead
	to     topology.Ordinal      // if not here
	chunks []*chunk              // in order
}

// deliver has the chunks of r written, by this broker where it leads and else by the leader, and sets the results of all.
// What a closed generation did not take, and what the leader could not take or perhaps has not got, is tried again, in
// order, in the generation that follows: until the time of the round is over. Then a chunk that no attempt can have
// written is refused, and the outcome of the others is unknown.
//
// Nothing of the next round is tried before, so the records of a key stay in order whatever happens.
func (l *lane) deliver(r *round) {
	todo := r.chunks(l.todo[:0])
	all := len(todo)
	for _, ch := range todo {
		l.c.metrics.chunkBytes.Observe(float64(len(ch.sealed.Bytes)))
	}
	deadline := r.since.Add(l.c.cfg.ProduceTimeout)
	delay, held := firstPause, false
	for {
		changed := l.c.cfg.Router.Changed() // before the routes are read
		until := deadline
		if now := time.Now(); until.Sub(now) < grace {
			until = now.Add(grace)
		}
		l.direct(todo)
		l.more = false
		for i := range l.groups {
			if g := &l.groups[i]; g.here {
				l.appendHere(g, until)
			} else {
				l.forward(g, until)
			}
		}
		todo = slices.DeleteFunc(todo, func(ch *chunk) bool { return ch.settled })
		if len(todo) == 0 {
			break
		}
		if !time.Now().Before(deadline) {
			l.giveUp(todo)
			break
		}
		if l.more {
			continue
		}
		if !held {
			held = true
			l.c.metrics.held.Add(float64(r.requests))
		}
		l.refuseInbound()
		wait.For(changed, min(delay, time.Until(deadline)))
		delay = min(2*delay, maxPause)
		l.c.metrics.retried.Add(float64(len(todo)))
	}
	if all <= keepRequest {
		clear(l.todo[:cap(l.todo)])
		l.todo = todo[:0]
	} else {
		l.todo = nil
	}
}

// direct puts those chunks that can be tried now into l.groups, and settles those that need not be tried.
func (l *lane) direct(todo []*chunk) {
	l.groups = l.groups[:0]
	var at *place
	var route topology.Route
	var known, ok bool
	for _, ch := range todo {
		if ch.place != at {
			at = ch.place
			route, ok = l.c.cfg.Router.Route(at.start)
			known = at.internal || l.c.cfg.Known(at.log.Topic)
		}
		switch {
		case at.pinned != 0 && !(ok && route.Here && !route.Sealed && route.Generation.Version == at.pinned):
			l.refuse(ch, errMoved)
		case !known:
			l.refuse(ch, fmt.Errorf("%w: the topic was deleted during the request", topology.ErrUnknownTopic))
		case ch.from != nil && ch.asked != route.Generation.Version:
			// It was on its way for long: its origin may have sent it again since, or given it up and sent what comes after it, to
			// who led in between. If it has not, it does so now.
			l.refuse(ch, errNotHere)
		case ok && route.Here && !route.Sealed:
			l.send(way{here: true, gen: route.Generation.ID()}, ch)
		case ch.from != nil:
			l.refuse(ch, errNotHere)
		case !ok && ch.doubt:
			ch.err = topology.ErrNotLeader // one was known before
		case !ok:
			l.refuse(ch, topology.ErrNotLeader)
		case route.Sealed || route.Generation.Leader == l.c.cfg.Self:
			ch.err = nil // as giveUp has it
			if at.internal {
				l.refuse(ch, errBetween(at))
			}
		case at.internal:
			l.refuse(ch, topology.ErrNotLeader)
		default:
			l.send(way{gen: route.Generation.ID(), to: route.Generation.Leader}, ch)
		}
	}
}

func errBetween(at *place) error {
	return fmt.Errorf("%w: the range of token %d is between generations", topology.ErrUnavailable, at.start)
}

// send adds ch to the group that goes the way of g.
func (l *lane) send(g way, ch *chunk) {
	for i := range l.groups {
		if o := &l.groups[i]; o.here == g.here && o.gen == g.gen && o.to == g.to {
			o.chunks = append(o.chunks, ch)
			return
		}
	}
	if n := len(l.groups); n < cap(l.groups) {
		l.groups = l.groups[:n+1]
		g.chunks = l.groups[n].chunks[:0]
	} else {
		l.groups = append(l.groups, way{})
	}
	g.chunks = append(g.chunks, ch)
	l.groups[len(l.groups)-1] = g
}

// settle sets what became of ch.
func (l *lane) settle(ch *chunk, base topology.Offset, version topology.Version, err error) {
	ch.settled, ch.base, ch.version, ch.err = true, base, version, err
	if err != nil {
		l.tally.failed++
	}
	ch.sealed.Release()
	ch.sealed = nil
	if ch.from != nil {
		ch.from.settle(ch)
	}
}

// written settles ch as stored here.
func (l *lane) written(ch *chunk, base topology.Offset, version topology.Version) {
	t := &l.tally
	t.chunks++
	t.stored += int64(len(ch.sealed.Bytes))
	if !ch.place.internal {
		t.records += int64(ch.records)
		t.bytes += ch.bytes
	}
	l.settle(ch, base, version, nil)
}

// refuse settles ch as not written, unless an earlier attempt may have written it.
func (l *lane) refuse(ch *chunk, err error) {
	if ch.doubt && ch.from == nil && !isUnknown(err) {
		err = fmt.Errorf("%w: a write attempt got no response, and the retry failed: %w", topology.ErrOutcomeUnknown, err)
	}
	if ch.signed && ch.from == nil {
		l.origin.broken = true
	}
	l.settle(ch, 0, 0, err)
}

// giveUp refuses what could not be written in time.
func (l *lane) giveUp(todo []*chunk) {
	var last, whole error
	doubt := false
	for i, ch := range todo {
		err := ch.err
		if err == nil {
			err = errBetween(ch.place)
		}
		if ch.err != nil && ch.err == last && ch.doubt == doubt && i > 0 {
			err = whole // the very same error for all
		} else {
			last, doubt = ch.err, ch.doubt
			if ch.doubt {
				err = fmt.Errorf("%w: the write was not confirmed within %s: %w", topology.ErrOutcomeUnknown, l.c.cfg.ProduceTimeout, err)
			}
			whole = err
		}
		l.refuse(ch, err)
	}
}

// notTaken tells whether the generation did not take a chunk that goes into the next one.
func notTaken(err error) bool {
	return errors.Is(err, topology.ErrGenerationClosed) || errors.Is(err, topology.ErrNotLeader)
}

// appendHere writes the chunks of g in a generation that this broker leads.
func (l *lane) appendHere(g *way, until time.Time) {
	n := l.prepare(g)
	if n == 0 {
		return
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	l.c.cfg.Replicator.Append(ctx, g.gen, l.pointers)
	unknown := false
	for i, ch := range l.pending {
		a := l.pointers[i]
		if ch.signed {
			l.c.producers.Settle(ch.place.log, ch.producer(), a.Base, a.Version, a.Err)
		}
		switch {
		case a.Err == nil:
			l.written(ch, a.Base, g.gen.Version)
		case l.mayRetry(i):
			ch.err = fmt.Errorf("%w: %w", topology.ErrUnavailable, a.Err)
		case notTaken(a.Err) && ch.place.pinned != 0:
			l.refuse(ch, errMoved)
		case notTaken(a.Err):
			l.refuse(ch, fmt.Errorf("%w: %w", topology.ErrUnavailable, a.Err))
		default:
			unknown = unknown || isUnknown(a.Err)
			l.refuse(ch, a.Err)
		}
	}
	clear(l.pending)
	if unknown { // the Replicator may look at them still
		l.appends, l.pointers = nil, nil
		return
	}
	clear(l.appends[:n])
	clear(l.pointers)
}

// mayRetry tells whether chunk i of those that were appended can be written again later: it is our own, and was not
// taken, by the closed generation or for now. Should a later chunk of its log be written, it would come out of order.
func (l *lane) mayRetry(i int) bool {
	ch, err := l.pending[i], l.pointers[i].Err
	if ch.from != nil || ch.place.internal || ch.place.pinned != 0 {
		return false
	}
	if !notTaken(err) && (!errors.Is(err, topology.ErrUnavailable) || isUnknown(err)) {
		return false
	}
	for j := i + 1; j < len(l.pending); j++ {
		if l.pending[j].place.log == ch.place.log && l.pointers[j].Err == nil {
			return false
		}
	}
	return true
}

// prepare makes appends of the chunks of g that are to be written, and tells how many. A chunk that another broker sent,
// or that this one sent to another leader before, may be stored already. Chunks of a log behind one that cannot be taken
// now are not taken either.
func (l *lane) prepare(g *way) int {
	if cap(l.appends) < len(g.chunks) {
		l.appends = make([]data.Append, 2*len(g.chunks))
	}
	l.appends = l.appends[:cap(l.appends)]
	l.pointers, l.pending, l.blocked = l.pointers[:0], l.pending[:0], l.blocked[:0]
	now := l.c.now()
	for k, ch := range g.chunks {
		log := ch.place.log
		if len(l.blocked) > 0 && slices.Contains(l.blocked, log) {
			l.later(ch, dedup.ErrBehind)
			continue
		}
		if ch.signed {
			stored, err := l.c.producers.Admit(log, ch.producer(), g.gen, ch.doubt)
			if errors.Is(err, dedup.ErrGap) && ch.from == nil {
				l.unsign(g.chunks[k:], log)
				for _, o := range g.chunks[k:] {
					if o.place.log == log {
						o.sealed = l.own(o.sealed)
						l.sign(o)
					}
				}
				stored, err = l.c.producers.Admit(log, ch.producer(), g.gen, false)
			}
			switch {
			case err != nil:
				l.unable(ch, err)
				continue
			case stored != nil:
				l.c.metrics.duplicates.Inc()
				ch.repeated = true
				l.settle(ch, stored.Base, stored.Version, nil)
				continue
			}
		}
		ch.sealed = l.own(ch.sealed)
		slack := int64(0)
		if ch.from == nil {
			slack = ownSlack
		}
		recordbatch.SetAppendTime(ch.sealed.Bytes, now, slack)
		n := len(l.pending)
		l.appends[n] = data.Append{Log: log, Version: g.gen.Version, Batch: ch.sealed.Bytes, Internal: ch.place.internal}
		l.pointers = append(l.pointers, &l.appends[n])
		l.pending = append(l.pending, ch)
		l.c.lent.lend(ch.sealed)
	}
	return len(l.pending)
}

// unable says that ch cannot be taken now because of err, and keeps what comes after it in its log behind it.
func (l *lane) unable(ch *chunk, err error) {
	if ch.from == nil && errors.Is(err, dedup.ErrStale) {
		l.refuse(ch, err) // it is in doubt, and will stay so
		return
	}
	l.blocked = append(l.blocked, ch.place.log)
	l.later(ch, err)
}

// later leaves ch for another attempt, of the broker that sent it or of this one.
func (l *lane) later(ch *chunk, err error) {
	if ch.from != nil {
		l.refuse(ch, err)
		return
	}
	ch.err = err
}

// own is b, or a copy of it when somebody may still read it and it is to be written into.
func (l *lane) own(b *memory.Buffer) *memory.Buffer {
	if !b.Shared() {
		return b
	}
	c := memory.NewBuffer()
	c.Bytes = append(c.Bytes[:0], b.Bytes...)
	b.Release()
	return c
}

// producer is what the batch of ch, which is signed, says.
func (ch *chunk) producer() dedup.Batch {
	h, err := recordbatch.ParseHeader(ch.sealed.Bytes)
	if err != nil {
		panic("producing: a sealed chunk has no header: " + err.Error())
	}
	return dedup.BatchOf(h)
}
