package consuming

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// branch is what one broker has for a poll.
type branch struct {
	peer    topology.Ordinal
	local   bool
	polled  polled  // local
	remote  relayed // not local
	err     error
	records bool
}

// asking is one poll and how its branches are asked.
type asking struct {
	s    *Service
	ses  *session
	q    pollQuery
	tail bool // nobody is asked first
}

// leftover is what the branches say that brought nothing.
type leftover struct{ unreached bool }

// follow asks whoever leads what the consumer owns, and asks anew when that changes while the poll waits. unreached tells
// that some of that could not be asked for.
func (a *asking) follow(ctx context.Context) (b branch, peers []topology.Ordinal, unreached bool) {
	for until := a.s.cfg.Now().Add(a.q.Wait); ; {
		peers, missing := a.s.leadersFor(a.ses)
		a.q.patient = len(peers) > 0
		a.q.moved = func() bool {
			now, lacks := a.s.leadersFor(a.ses)
			return lacks != missing || !slices.Equal(now, peers)
		}
		b, left := a.all(ctx, peers)
		if rest := until.Sub(a.s.cfg.Now()); b.polled.moved && rest > 0 && ctx.Err() == nil {
			if a.ses.isNewest(b.polled.number) {
				a.q.Wait = rest
				continue
			}
			b.polled = polled{outcome: core.PollSuperseded}
		}
		return b, peers, missing || left.unreached
	}
}

// isNewest tells whether no poll of ses has come here after that number.
func (ses *session) isNewest(number uint64) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.polls == number
}

// all asks one broker, and then, if that has nothing, all of them at once: the first to have records counts. Without any
// records it is the local branch.
func (a *asking) all(ctx context.Context, peers []topology.Ordinal) (branch, leftover) {
	g := a.ses.group
	g.mu.Lock()
	turn, tail := a.ses.turn%(len(peers)+1), a.ses.tail
	a.ses.turn++
	g.mu.Unlock()
	began := time.Now()
	var first branch
	if a.tail = tail && len(peers) > 0 && a.q.Wait > 0; !a.tail {
		first = a.ask(ctx, peers, turn, 0)
	}
	switch {
	case a.tail:
	case first.records, len(peers) == 0 && a.q.Wait == 0, ctx.Err() != nil, first.local && first.polled.outcome == core.PollSuperseded:
		return first, leftover{}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var left leftover
	results := make(chan branch)
	n := 0
	for i := range len(peers) + 1 {
		if i == turn && a.q.Wait == 0 {
			left.add(&first)
			continue
		}
		n++
		go func() { results <- a.ask(ctx, peers, i, a.q.Wait) }()
	}
	best, over := first, false // over: a newer poll of the consumer has come
	for range n {
		b := <-results
		switch {
		case b.records && (best.records || over): // its records are given back
			a.drop(&b)
			continue
		case b.records:
			best = b
			a.noteTail(&b, time.Since(began))
			cancel()
		case b.local && b.polled.outcome == core.PollSuperseded && !best.records:
			over = true
			cancel()
		case b.local && (b.polled.moved || b.polled.outcome == core.PollDraining) && !best.records:
			cancel()
		}
		left.add(&b)
		if b.local && !best.records {
			best = b
		}
	}
	if !best.records && !best.local {
		best = branch{local: true, polled: polled{outcome: core.PollEmpty}}
	}
	if first.local && best.local && a.q.Wait > 0 {
		best.polled.damaged = append(first.polled.damaged, best.polled.damaged...) // each part is told once
	}
	return best, left
}

// At the tail an answer is small and comes after a while.
const (
	tailBytes = 64 << 10
	tailWait  = 500 * time.Microsecond
)

// noteTail notes whether the consumer is at the tail: then its next poll asks all at once and waits, since whoever is asked
// first has nothing most of the time.
func (a *asking) noteTail(b *branch, took time.Duration) {
	bytes := b.remote.Len()
	if b.local {
		bytes = b.polled.body.Mark().Bytes
	}
	g := a.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	a.ses.tail = bytes < tailBytes && took > tailWait
}

// ask asks the broker whose turn it is: this one is the last.
func (a *asking) ask(ctx context.Context, peers []topology.Ordinal, turn int, wait time.Duration) branch {
	q := a.q
	q.Wait = wait
	if turn == len(peers) {
		b := branch{local: true}
		b.polled, b.err = a.s.poll(ctx, a.ses, &q)
		b.records = b.err == nil && b.polled.outcome == core.PollRecords
		return b
	}
	b := branch{peer: peers[turn]}
	for until := a.s.cfg.Now().Add(wait); ; {
		old := false
		if wait > 0 && q.AcksByID { // else when a poll began says what was delivered before it: see awaitQuiet
			b.remote, old, b.err = a.s.awaitPeer(ctx, b.peer, a.ses, &q, q.Wait)
		} else {
			a.ses.standing.endAt(b.peer) // what it may be about to bring, this poll gives back and brings itself
			b.remote, b.err = a.s.pollAt(ctx, b.peer, a.ses, &q)
		}
		b.records = b.err == nil && b.remote.Outcome == core.PollRecords
		if rest := until.Sub(a.s.cfg.Now()); old && !b.records && rest > 0 && ctx.Err() == nil {
			q.Wait = rest // that was over before this poll
			continue
		}
		q.Wait = until.Sub(a.s.cfg.Now()) - askAgain
		passing := errors.Is(b.err, topology.ErrUnavailable) || b.err == nil && b.remote.Outcome == core.PollNotLeader
		passing = passing || errors.Is(b.err, topology.ErrBusy)
		if !passing || q.Wait <= 0 || !pause(ctx, askAgain) {
			return b
		}
	}
}

// askAgain is how long a poll that waits leaves a broker alone that cannot serve what it leads, as for a moment after it
// has begun to lead.
const askAgain = 500 * time.Millisecond

// pause waits for d. It tells whether ctx still holds.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// drop gives back what a branch has that is not delivered.
func (a *asking) drop(b *branch) {
	if !b.local {
		b.remote.release()
		a.s.tellDropped(a.ses, b.remote.ID)
	} else {
		a.s.answered(a.ses, b.polled.answer, false)
		b.polled.body.Release()
	}
}

func (l *leftover) add(b *branch) {
	if !b.local && !b.records && (b.err != nil || b.remote.Outcome == core.PollNotLeader) {
		l.unreached = true
	}
}
