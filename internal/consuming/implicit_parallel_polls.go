package consuming

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Published clients that register by id poll all brokers in parallel. Proxying those polls would
// cost four peer requests each, and the results would conflict with the direct responses. A broker
// that detects parallel polls reports that to its peers, and each then serves only the partitions
// that it leads.

const (
	parallelPollMemory = time.Minute // how long a detected parallel poll is remembered
	directReportTTL    = time.Second // how long the peers' reports of direct polls are trusted
)

// awaits marks the consumer as waiting on this broker until responded, which is idempotent, is
// called.
func (ses *session) awaits() (responded func()) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	ses.awaiting++
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		ses.awaiting--
		ses.deliveries.Lost = false
		ses.lacksLast.Store(false)
	})
}

// pollsInParallel reports whether the consumer polls this broker and others concurrently. The
// caller holds group.mu.
func (r *routing) pollsInParallel(now time.Time) bool {
	return now.Sub(r.lastParallelPoll) < parallelPollMemory && now.Sub(r.lastDirectPoll) < directPollGrace
}

// directPollGrace is how long an implicit-mode consumer is expected back after a direct poll. It
// may be processing responses from several brokers, and a proxied poll in that time would release
// the records that it just received.
const directPollGrace = 2 * time.Second

// trackDirectPoll records a direct poll in progress until left is called.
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

// recordDirectPeers records whether direct covers all peers that lead the consumer's partitions.
func (px *pollProxy) recordDirectPeers(ses *session, direct []topology.Ordinal) {
	if len(direct) == 0 {
		return
	}
	peers, missing := px.peers.leadersFor(ses)
	if missing || slices.ContainsFunc(peers, func(p topology.Ordinal) bool { return !slices.Contains(direct, p) }) {
		return
	}
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.allDirectAt = px.cfg.Now()
}

// pollsAllDirectly reports whether q can skip proxying: it has no wait or ack, and the consumer
// polls every leader itself.
func (px *pollProxy) pollsAllDirectly(ses *session, q *pollQuery) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return q.Wait == 0 && q.Ack.Kind == core.AckLast && px.cfg.Now().Sub(ses.allDirectAt) < directReportTTL
}

// awaitDirectPolls delays a proxied poll without an ack until the consumer stops polling this
// broker directly. It returns false if q.Wait is too short. Otherwise it commits the last direct
// response if the client received it, since the client has polled again.
func (px *pollProxy) awaitDirectPolls(ctx context.Context, ses *session, q *pollQuery) bool {
	since := px.cfg.Now()
	for rest := px.acks.directPollWindow(ses, since); rest > 0; rest = px.acks.directPollWindow(ses, since) {
		if rest > q.Wait {
			return false
		}
		select {
		case <-time.After(rest):
			q.Wait -= rest
		case <-core.CallerFrom(ctx).Draining:
			return false
		case <-ctx.Done():
			return false
		}
	}
	px.commits.commitIfReceived(ses)
	return true
}

// observeParallelPoll records a poll at another broker and reports whether the consumer polls
// brokers in parallel. A sequential client never has a poll waiting here at that moment.
func (ar *ackRouter) observeParallelPoll(ses *session) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.awaiting > 0 {
		ses.lastParallelPoll = ar.cfg.Now()
	}
	return ses.pollsInParallel(ar.cfg.Now())
}

// directPollWindow returns how much longer the consumer counts as polling this broker directly, or
// a value <= 0. since is the start of its poll at another broker; a later direct poll shows that it
// polls both in parallel.
func (ar *ackRouter) directPollWindow(ses *session, since time.Time) time.Duration {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	now := ar.cfg.Now()
	switch {
	case ses.polling > 0:
		return directPollGrace
	case ses.pollsInParallel(now):
		return ses.lastDirectPoll.Add(directPollGrace).Sub(now) // above 0
	case ses.latest() == nil || ses.latest().Proxied:
		return 0 // no direct response to protect
	case ses.lastDirectPoll.After(since):
		return max(directPollGrace, ar.reads.Limits.Wait)
	}
	return ses.lastDirectPoll.Add(directPollGrace).Sub(now)
}
