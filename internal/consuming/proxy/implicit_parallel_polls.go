package proxy

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Published clients that register by id poll all brokers in parallel. Proxying those polls would
// cost four peer requests each, and the results would conflict with the direct responses. A broker
// that detects parallel polls reports that to its peers, and each then serves only the partitions
// that it leads.

const (
	parallelPollMemory = time.Minute // how long a detected parallel poll is remembered
	DirectReportTTL    = time.Second // how long the peers' reports of direct polls are trusted
)

// awaits marks the consumer as waiting on this broker until responded, which is idempotent, is
// called.
func (ses *RoutedSession) awaits() (responded func()) {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	ses.Awaiting++
	return sync.OnceFunc(func() {
		g.Lock()
		defer g.Unlock()
		ses.Awaiting--
		ses.Deliveries.Lost = false
		ses.LacksLast.Store(false)
	})
}

// pollsInParallel reports whether the consumer polls this broker and others concurrently. The
// caller holds the group's lock.
func (ses *RoutedSession) pollsInParallel(now time.Time) bool {
	return now.Sub(ses.lastParallelPoll) < parallelPollMemory && now.Sub(ses.LastDirectPoll) < DirectPollGrace
}

// DirectPollGrace is how long an implicit-mode consumer is expected back after a direct poll. It
// may be processing responses from several brokers, and a proxied poll in that time would release
// the records that it just received.
const DirectPollGrace = 2 * time.Second

// TrackDirectPoll records a direct poll in progress until left is called.
func (px *Poller) TrackDirectPoll(ses *RoutedSession) (left func()) {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	ses.LastDirectPoll = px.cfg.Now()
	ses.polling++
	return func() {
		g.Lock()
		defer g.Unlock()
		ses.polling--
	}
}

// recordDirectPeers records whether direct covers all peers that lead the consumer's partitions.
func (px *Poller) recordDirectPeers(ses *RoutedSession, direct []topology.Ordinal) {
	if len(direct) == 0 {
		return
	}
	peers, missing := px.peers.leadersFor(ses)
	if missing || slices.ContainsFunc(peers, func(p topology.Ordinal) bool { return !slices.Contains(direct, p) }) {
		return
	}
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.allDirectAt = px.cfg.Now()
}

// PollsAllDirectly reports whether q can skip proxying: it has no wait or ack, and the consumer
// polls every leader itself.
func (px *Poller) PollsAllDirectly(ses *RoutedSession, q *leader.Query) bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return q.Wait == 0 && q.Ack.Kind == core.AckLast && px.cfg.Now().Sub(ses.allDirectAt) < DirectReportTTL
}

// awaitDirectPolls delays a proxied poll without an ack until the consumer stops polling this
// broker directly. It returns false if q.Wait is too short. Otherwise it commits the last direct
// response if the client received it, since the client has polled again.
func (px *Poller) awaitDirectPolls(ctx context.Context, ses *RoutedSession, q *leader.Query) bool {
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
	px.commits.CommitIfReceived(ses.LocalSession)
	return true
}

// observeParallelPoll records a poll at another broker and reports whether the consumer polls
// brokers in parallel. A sequential client never has a poll waiting here at that moment.
func (ar *Acks) observeParallelPoll(ses *RoutedSession) bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if ses.Awaiting > 0 {
		ses.lastParallelPoll = ar.cfg.Now()
	}
	return ses.pollsInParallel(ar.cfg.Now())
}

// directPollWindow returns how much longer the consumer counts as polling this broker directly, or
// a value <= 0. since is the start of its poll at another broker; a later direct poll shows that it
// polls both in parallel.
func (ar *Acks) directPollWindow(ses *RoutedSession, since time.Time) time.Duration {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	now := ar.cfg.Now()
	switch {
	case ses.polling > 0:
		return DirectPollGrace
	case ses.pollsInParallel(now):
		return ses.LastDirectPoll.Add(DirectPollGrace).Sub(now) // above 0
	case ses.Latest() == nil || ses.Latest().Proxied:
		return 0 // no direct response to protect
	case ses.LastDirectPoll.After(since):
		return max(DirectPollGrace, ar.cfg.Reads.Limits.Wait)
	}
	return ses.LastDirectPoll.Add(DirectPollGrace).Sub(now)
}
