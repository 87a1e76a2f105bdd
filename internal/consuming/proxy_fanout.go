package consuming

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// branch is one broker's result for a proxied poll.
type branch struct {
	peer    topology.Ordinal
	local   bool
	polled  pollResult // local
	remote  peerResult // not local
	err     error
	records bool
}

// isUnreached reports whether b is the result of a peer that could not serve its partitions.
func (b *branch) isUnreached() bool {
	return !b.local && !b.records && (b.err != nil || b.remote.Outcome == core.PollNotLeader)
}

// fanout runs one poll across brokers.
type fanout struct {
	px  *pollProxy
	ses *session
	q   pollQuery

	failed []topology.Ordinal // the peers whose branch of the last pollAll ended with an error

	mu      sync.Mutex
	damaged []core.LostRange // under mu until run returns: skipped by any branch
}

// recordDamage keeps the ranges that a branch skipped. Its broker may have committed past them, so
// they are reported even if another branch provides the response.
func (a *fanout) recordDamage(ranges []core.LostRange) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range ranges {
		if !slices.Contains(a.damaged, r) {
			a.damaged = append(a.damaged, r)
		}
	}
}

// recordFailure keeps the peer of a branch that failed by itself.
func (a *fanout) recordFailure(b *branch) {
	if !b.local && b.err != nil && !errors.Is(b.err, context.Canceled) {
		a.failed = append(a.failed, b.peer)
	}
}

// unreachableLeaders returns the leaders of the consumer's partitions that are down, or failed in run.
func (a *fanout) unreachableLeaders() []topology.Ordinal {
	leaders := slices.Clone(a.failed)
	cluster := a.px.cfg.Cluster
	live := cluster.Peers.Live()
	for _, start := range a.ses.ownedTokens() {
		leader, err := cluster.Leaders.Leader(start)
		if err == nil && leader != cluster.Self && !slices.Contains(live, leader) {
			leaders = append(leaders, leader)
		}
	}
	slices.Sort(leaders)
	return slices.Compact(leaders)
}

// run polls the leaders of the consumer's partitions, and restarts if they change during the wait.
// unreached reports that some partitions were unavailable.
func (a *fanout) run(ctx context.Context) (b branch, peers []topology.Ordinal, unreached bool) {
	for until := a.px.cfg.Now().Add(a.q.Wait); ; {
		peers, missing := a.px.peers.leadersFor(a.ses)
		a.releaseAtFormerLeaders(ctx, peers)
		a.q.waitUnavailable = len(peers) > 0
		a.q.leadersChanged = func() bool {
			now, lacks := a.px.peers.leadersFor(a.ses)
			return lacks != missing || !slices.Equal(now, peers)
		}
		b, unreached := a.pollAll(ctx, peers)
		if rest := until.Sub(a.px.cfg.Now()); b.polled.leadersChanged && rest > 0 && ctx.Err() == nil {
			if a.ses.isNewest(b.polled.number) {
				a.q.Wait = rest
				continue
			}
			b.polled = pollResult{outcome: core.PollSuperseded}
		}
		return b, peers, missing || unreached
	}
}

// pollAll tries one broker and, if it has no records, all of them concurrently. It returns the
// first branch with records, or else the local branch. unreached reports that a peer could not serve.
func (a *fanout) pollAll(ctx context.Context, peers []topology.Ordinal) (_ branch, unreached bool) {
	began := time.Now()
	a.failed = nil
	var first branch
	turn, hasTurn := a.takeTurn(peers)
	if hasTurn {
		first = a.pollOne(ctx, peers, turn, 0)
		nothingElseToTry := len(peers) == 0 && a.q.Wait == 0
		superseded := first.local && first.polled.outcome == core.PollSuperseded
		if first.records || nothingElseToTry || superseded || ctx.Err() != nil {
			return first, false
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan branch)
	n := 0
	for i := range len(peers) + 1 {
		if i == turn && a.q.Wait == 0 {
			unreached = first.isUnreached()
			a.recordFailure(&first)
			continue
		}
		n++
		go func() { results <- a.pollOne(ctx, peers, i, a.q.Wait) }()
	}
	best, over := first, false // over: superseded by a newer poll
	for range n {
		b := <-results
		switch {
		case b.records && (best.records || over):
			a.drop(&b)
			continue
		case b.records:
			best = b
			a.recordTail(&b, time.Since(began))
			cancel()
		case b.local && b.polled.outcome == core.PollSuperseded && !best.records:
			over = true
			cancel()
		case b.local && (b.polled.leadersChanged || b.polled.outcome == core.PollDraining) && !best.records:
			cancel()
		}
		unreached = unreached || b.isUnreached()
		a.recordFailure(&b)
		if b.local && !best.records {
			best = b
		}
	}
	if !best.records && !best.local {
		best = branch{local: true, polled: pollResult{outcome: core.PollEmpty}}
	}
	return best, unreached
}

// pollOne polls peers[turn], or this broker if turn is len(peers).
func (a *fanout) pollOne(ctx context.Context, peers []topology.Ordinal, turn int, timeout time.Duration) branch {
	q := a.q
	q.Wait = timeout
	if turn == len(peers) {
		b := branch{local: true}
		b.polled, b.err = a.px.dispatcher.poll(ctx, a.ses, &q)
		a.recordDamage(b.polled.damaged)
		b.records = b.err == nil && b.polled.outcome == core.PollRecords
		return b
	}
	b := branch{peer: peers[turn]}
	for until := a.px.cfg.Now().Add(timeout); ; {
		old := false
		if timeout > 0 && q.AcksByID { // implicit acks depend on a poll's start time: see awaitDirectPolls
			b.remote, old, b.err = a.px.peers.longPoll(ctx, b.peer, a.ses, &q, q.Wait)
		} else {
			a.ses.parked.cancel(b.peer) // this poll releases and rereads its records
			b.remote, b.err = a.px.peers.poll(ctx, b.peer, a.ses, &q)
		}
		a.recordDamage(b.remote.Damaged)
		b.records = b.err == nil && b.remote.Outcome == core.PollRecords
		if rest := until.Sub(a.px.cfg.Now()); old && !b.records && rest > 0 && ctx.Err() == nil {
			q.Wait = rest // the parked poll ended before this one's deadline
			continue
		}
		q.Wait = until.Sub(a.px.cfg.Now()) - pollRetryDelay
		passing := errors.Is(b.err, topology.ErrUnavailable) || b.err == nil && b.remote.Outcome == core.PollNotLeader
		passing = passing || errors.Is(b.err, topology.ErrBusy)
		if !passing || q.Wait <= 0 || !wait.Sleep(ctx, pollRetryDelay) {
			return b
		}
	}
}

// pollRetryDelay is a long poll's pause before retrying a broker that cannot serve its partitions,
// such as a new leader.
const pollRetryDelay = 500 * time.Millisecond

// drop releases the records of a branch that will not be delivered.
func (a *fanout) drop(b *branch) {
	if !b.local {
		b.remote.release()
		a.px.peers.reportDropped(a.ses, b.remote.ID)
	} else {
		a.ses.markWritten(b.polled.response, false)
		b.polled.body.Release()
	}
}

// releaseAtFormerLeaders polls each peer that this broker has polled for the consumer, but that no
// longer leads any of its partitions. A response from there may never have reached the consumer, and
// would delay a handover until it times out: only the next poll at a broker releases it.
func (a *fanout) releaseAtFormerLeaders(ctx context.Context, leaders []topology.Ordinal) {
	ses, g := a.ses, a.ses.group
	g.mu.Lock()
	for _, peer := range leaders {
		ses.polledPeers[peer] = struct{}{}
	}
	var former []topology.Ordinal
	if len(ses.polledPeers) > len(leaders) {
		former = slices.DeleteFunc(slices.Collect(maps.Keys(ses.polledPeers)), func(o topology.Ordinal) bool { return slices.Contains(leaders, o) })
	}
	g.mu.Unlock()
	for i, peer := range former {
		if prefetchedFrom(a.q.Ack, peer) != nil {
			continue // the consumer is still processing a response from there
		}
		if a.px.cluster.IsImpaired(peer) {
			continue // it would delay every poll, and the loss of its ranges ends its handovers
		}
		if a.px.cluster.IsUp(peer) {
			ctx, cancel := context.WithTimeout(ctx, a.px.cluster.PeerTimeout)
			b := a.pollOne(ctx, former, i, 0)
			cancel()
			if b.records { // the peer has not learned of the change yet
				a.drop(&b)
			}
			if b.err != nil || b.records || b.remote.Outcome == core.PollSuperseded {
				continue
			}
		}
		g.mu.Lock()
		delete(ses.polledPeers, peer)
		g.mu.Unlock()
	}
}
