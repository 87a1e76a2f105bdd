package consuming

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// Published clients that go by an id ask all brokers at the same time, each for what it leads. Were the others asked on their behalf too, each poll
// would cost four requests between brokers, and what comes of them would collide with what the client is given there itself. So a broker
// that sees a consumer do that tells the others, and each gives it what it leads and no more.

const (
	parallelPollMemory = time.Minute // how long a consumer counts as one that asks brokers at the same time, after it was seen to
	directReportTTL    = time.Second // how long a broker goes by what the others have told of that
)

// awaits notes that the consumer waits for an answer of this broker, until answered is called; more calls of that do nothing.
func (ses *session) awaits() (responded func()) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	ses.awaiting++
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		ses.awaiting--
	})
}

// pollsInParallel tells whether the consumer asks this broker itself and others at the same time. The caller holds group.mu.
func (r *routing) pollsInParallel(now time.Time) bool {
	return now.Sub(r.lastParallelPoll) < parallelPollMemory && now.Sub(r.lastDirectPoll) < directPollGrace
}

// directPollGrace is how long a consumer that does not name answers, and has polled a broker itself, counts as one that does so again:
// it may ask each broker for what that leads, and work through several answers at the same time. What the others ask for it
// meanwhile would take back what it was just given.
const directPollGrace = 2 * time.Second

// trackDirectPoll notes that the consumer polls this broker itself, until left is called.
func (px *pollProxy) trackDirectPoll(ses *session) (left func()) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	ses.lastDirectPoll = px.cfg.Now()
	ses.polling++
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		ses.polling--
	}
}

// recordDirectPeers notes which other brokers the consumer asks itself.
func (px *pollProxy) recordDirectPeers(ses *session, direct []topology.Ordinal) {
	if len(direct) == 0 {
		return
	}
	peers, missing := px.leadersFor(ses)
	if missing || slices.ContainsFunc(peers, func(p topology.Ordinal) bool { return !slices.Contains(direct, p) }) {
		return
	}
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.allDirectAt = px.cfg.Now()
}

// pollsAllDirectly tells whether the consumer asks all brokers itself, so that a poll without a wait or an ack is for what this one leads.
func (px *pollProxy) pollsAllDirectly(ses *session, q *pollQuery) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return q.Wait == 0 && q.Ack.Kind == core.AckLast && px.cfg.Now().Sub(ses.allDirectAt) < directReportTTL
}

// awaitDirectPolls holds a poll that another broker has sent on, and that names no answer, until the consumer does not poll this one
// itself any more. It answers false when the wait of q does not last that long. What it was given here, and has reached it, is
// committed then: it has asked on since.
func (px *pollProxy) awaitDirectPolls(ctx context.Context, ses *session, q *pollQuery) bool {
	since := px.cfg.Now()
	for rest := px.acks.directPollWindow(ses, since); rest > 0; rest = px.acks.directPollWindow(ses, since) {
		if rest > q.Wait {
			return false
		}
		t := time.NewTimer(rest)
		select {
		case <-t.C:
			q.Wait -= rest
		case <-core.CallerFrom(ctx).Draining:
			t.Stop()
			return false
		case <-ctx.Done():
			t.Stop()
			return false
		}
	}
	px.commits.commitIfReceived(ses)
	return true
}
