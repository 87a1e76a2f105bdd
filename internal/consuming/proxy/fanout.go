package proxy

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// branch is one broker's result for a proxied poll.
type branch struct {
	peer    topology.Ordinal
	local   bool
	polled  leader.Result // local
	remote  peerResult    // not local
	err     error
	records bool
}

// isUnreached reports whether b is the result of a peer that could not serve its partitions.
func (b *branch) isUnreached() bool {
	return !b.local && !b.records && (b.err != nil || b.remote.Outcome == core.PollNotLeader)
}

// isInterrupted reports whether another poll of the consumer has ended b at a peer.
func (b *branch) isInterrupted() bool {
	return !b.local && (errors.Is(b.err, context.Canceled) || b.remote.Outcome == core.PollSuperseded)
}

// interruptedWait is how long a poll goes on after a branch was interrupted. If the other poll is newer, it
// supersedes this one meanwhile. But it may be a late branch of the consumer's previous poll, through another
// broker. Nothing would then ask that peer for records until the wait ends.
const interruptedWait = 500 * time.Millisecond

// fanout runs one poll across brokers.
type fanout struct {
	px  *Poller
	ses *RoutedSession
	q   leader.Query

	failed []topology.Ordinal // the peers whose branch of the last pollAll ended with an error

	mu      sync.Mutex
	damaged []core.LostRange // under mu until run returns: skipped by any branch
	namedBy []string         // likewise: the poll ids of the responses that named them
}

// recordDamage keeps the ranges that a branch skipped. They are reported even if another branch
// provides the response.
func (f *fanout) recordDamage(pollID string, ranges []core.LostRange) {
	if len(ranges) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.namedBy = append(f.namedBy, pollID)
	for _, r := range ranges {
		if !slices.Contains(f.damaged, r) {
			f.damaged = append(f.damaged, r)
		}
	}
}

// confirmingLosses wraps respond. After a complete write, it confirms the losses of the branches that
// the client cannot commit.
func (f *fanout) confirmingLosses(ctx context.Context, respond core.Responder[core.PollResult]) core.Responder[core.PollResult] {
	return func(res *core.PollResult) (int, error) {
		isAwaited := ctx.Err() == nil && res.Outcome != core.PollSuperseded
		n, err := respond(res)
		if err != nil || !isAwaited {
			return n, err
		}
		var confirming sync.WaitGroup
		for _, id := range f.namedBy {
			if id != res.ID || res.Outcome != core.PollRecords {
				confirming.Go(func() { f.px.acks.ConfirmLosses(ctx, f.ses, id) })
			}
		}
		confirming.Wait()
		return n, nil
	}
}

// recordFailure keeps the peer of a branch that failed by itself.
func (f *fanout) recordFailure(b *branch) {
	if !b.local && b.err != nil && !errors.Is(b.err, context.Canceled) {
		f.failed = append(f.failed, b.peer)
	}
}

// unreachableLeaders returns the leaders of the consumer's partitions that are down, or failed in run.
func (f *fanout) unreachableLeaders() []topology.Ordinal {
	leaders := slices.Clone(f.failed)
	cluster := f.px.cfg.Cluster
	live := cluster.Peers.Live()
	for _, start := range f.ses.OwnedTokens() {
		broker, err := cluster.Leaders.Leader(start)
		if err == nil && broker != cluster.Self && !slices.Contains(live, broker) {
			leaders = append(leaders, broker)
		}
	}
	slices.Sort(leaders)
	return slices.Compact(leaders)
}

// run polls the leaders of the consumer's partitions, and restarts if they change during the wait.
// unreached reports that some partitions were unavailable.
func (f *fanout) run(ctx context.Context) (b branch, peers []topology.Ordinal, unreached bool) {
	for until := f.px.cfg.Now().Add(f.q.Wait); ; {
		peers, missing := f.px.peers.leadersFor(f.ses)
		f.releaseAtFormerLeaders(ctx, peers)
		f.q.WaitUnavailable = len(peers) > 0
		f.q.LeadersChanged = func() bool {
			now, lacks := f.px.peers.leadersFor(f.ses)
			return lacks != missing || !slices.Equal(now, peers)
		}
		b, unreached := f.pollAll(ctx, peers)
		if rest := until.Sub(f.px.cfg.Now()); b.polled.LeadersChanged && rest > 0 && ctx.Err() == nil {
			if f.ses.IsNewest(b.polled.Number) {
				f.q.Wait = rest
				continue
			}
			b.polled = leader.Result{Outcome: core.PollSuperseded}
		}
		return b, peers, missing || unreached
	}
}

// pollAll tries one broker and, if it has no records, all of them concurrently. It returns the
// first branch with records, or else the local branch. unreached reports that a peer could not serve.
func (f *fanout) pollAll(ctx context.Context, peers []topology.Ordinal) (_ branch, unreached bool) {
	began := time.Now()
	f.failed = nil
	var first branch
	turn, hasTurn := f.takeTurn(peers)
	if hasTurn {
		first = f.pollOne(ctx, peers, turn, 0)
		nothingElseToTry := len(peers) == 0 && f.q.Wait == 0
		superseded := first.local && first.polled.Outcome == core.PollSuperseded
		if first.records || nothingElseToTry || superseded || ctx.Err() != nil {
			return first, false
		}
	}
	request := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan branch)
	n := 0
	for i := range len(peers) + 1 {
		if i == turn && f.q.Wait == 0 {
			unreached = first.isUnreached()
			f.recordFailure(&first)
			continue
		}
		n++
		go func() { results <- f.pollOne(ctx, peers, i, f.q.Wait) }()
	}
	best, over := first, false // over: superseded by a newer poll
	for range n {
		b := <-results
		switch {
		case b.records && (best.records || over):
			f.drop(&b)
			continue
		case b.records:
			best = b
			f.recordTail(&b, time.Since(began))
			cancel()
		case b.local && b.polled.Outcome == core.PollSuperseded && !best.records:
			over = true
			cancel()
		case b.local && (b.polled.LeadersChanged || b.polled.Outcome == core.PollDraining) && !best.records:
			cancel()
		case b.isInterrupted() && ctx.Err() == nil:
			time.AfterFunc(interruptedWait, cancel)
		}
		unreached = unreached || b.isUnreached()
		f.recordFailure(&b)
		if b.local && !best.records {
			best = b
		}
	}
	wasCutShort := errors.Is(best.err, context.Canceled) && request.Err() == nil
	hasResult := best.records || best.local
	if wasCutShort || !hasResult {
		best = branch{local: true, polled: leader.Result{Outcome: core.PollEmpty}}
	}
	return best, unreached
}

// pollOne polls peers[turn], or this broker if turn is len(peers).
func (f *fanout) pollOne(ctx context.Context, peers []topology.Ordinal, turn int, timeout time.Duration) branch {
	q := f.q
	q.Wait = timeout
	if turn == len(peers) {
		b := branch{local: true}
		b.polled, b.err = f.px.dispatcher.Poll(ctx, f.ses.LocalSession, &q)
		f.recordDamage(b.polled.ID, b.polled.Damaged)
		b.records = b.err == nil && b.polled.Outcome == core.PollRecords
		return b
	}
	b := branch{peer: peers[turn]}
	for until := f.px.cfg.Now().Add(timeout); ; {
		old := false
		if timeout > 0 && q.AcksByID { // implicit acks depend on a poll's start time: see awaitDirectPolls
			b.remote, old, b.err = f.px.peers.longPoll(ctx, b.peer, f.ses, &q, q.Wait)
		} else {
			f.ses.parked.cancel(b.peer) // this poll releases and rereads its records
			b.remote, b.err = f.px.peers.Poll(ctx, b.peer, f.ses, &q)
		}
		f.recordDamage(b.remote.ID, b.remote.Damaged)
		b.records = b.err == nil && b.remote.Outcome == core.PollRecords
		if rest := until.Sub(f.px.cfg.Now()); old && !b.records && rest > 0 && ctx.Err() == nil {
			q.Wait = rest // the parked poll ended before this one's deadline
			continue
		}
		q.Wait = until.Sub(f.px.cfg.Now()) - leader.PollRetryDelay
		isRejected := errors.Is(b.err, topology.ErrUnavailable) || errors.Is(b.err, topology.ErrBusy)
		isNotLeader := b.err == nil && b.remote.Outcome == core.PollNotLeader
		isTransient := isRejected || isNotLeader
		if !isTransient || q.Wait <= 0 || !wait.Sleep(ctx, leader.PollRetryDelay) {
			return b
		}
	}
}

// drop releases the records of a branch that will not be delivered.
func (f *fanout) drop(b *branch) {
	if !b.local {
		b.remote.Release()
		f.px.peers.ReportDropped(f.ses, b.remote.ID)
	} else {
		f.ses.MarkWritten(b.polled.Transfer, false)
		b.polled.Body.Release()
	}
}

// releaseAtFormerLeaders polls each peer that this broker has polled for the consumer, but that no
// longer leads any of its partitions. A response from there may never have reached the consumer, and
// would delay a handover until it times out: only the next poll at a broker releases it.
func (f *fanout) releaseAtFormerLeaders(ctx context.Context, leaders []topology.Ordinal) {
	ses, g := f.ses, f.ses.Group
	g.Lock()
	for _, peer := range leaders {
		ses.polledPeers[peer] = struct{}{}
	}
	var former []topology.Ordinal
	if len(ses.polledPeers) > len(leaders) {
		former = slices.DeleteFunc(slices.Collect(maps.Keys(ses.polledPeers)), func(o topology.Ordinal) bool { return slices.Contains(leaders, o) })
	}
	g.Unlock()
	for i, peer := range former {
		if prefetchedFrom(f.q.Ack, peer) != nil {
			continue // the consumer is still processing a response from there
		}
		if f.px.cfg.Cluster.IsImpaired(peer) {
			continue // it would delay every poll, and the loss of its ranges ends its handovers
		}
		if f.px.cfg.Cluster.IsUp(peer) {
			ctx, cancel := context.WithTimeout(ctx, f.px.cfg.Cluster.PeerTimeout)
			b := f.pollOne(ctx, former, i, 0)
			cancel()
			if b.records { // the peer has not learned of the change yet
				f.drop(&b)
			}
			if b.err != nil || b.records || b.remote.Outcome == core.PollSuperseded {
				continue
			}
		}
		g.Lock()
		delete(ses.polledPeers, peer)
		g.Unlock()
	}
}
