package consuming

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// session is one registration of a consumer. Its delivery, poll and routing state changes together
// with the cursors of the group, so group.mu guards it.
type session struct {
	// Immutable.
	id     string
	owner  string // the principal that registered it
	group  *group
	member *member
	conn   core.Conn // nil unless the consumer is bound to a connection
	client string    // with conn: the client that a reverse proxy reported, or ""
	topics []string  // as registered
	policy core.ResetPolicy
	subs   []*subscription // in the order of topics, without duplicates

	// Self-synchronized.
	explicit atomic.Bool // in explicit mode on PolarStreams' port too; never reset
	liveness liveness
	parked   parkedPolls

	// Guarded by group.mu.
	registered    time.Time // first registration at any broker
	epoch         int64     // Unix ms, strictly increasing; advanced by a registration or a release
	closed        bool      // the consumer left, expired or lost its connection
	cancelOnClose func()    // cancels the close callback of conn
	failed        bool      // it ended by a timeout or crash
	assignment    cachedHash
	deliveries    *deliveries.Consumer // the pointer is immutable
	sent          *transfer            // the last response with records from this broker's partitions; see latest
	relayed       *transfer            // the last response, if it came from a peer
	unflushed     unflushedLogs        // that the next durable commit must flush
	pollState
	routing
}

// pollState admits one poll of a session at a time. The newest poll wins.
type pollState struct {
	gate        chan struct{}              // held while a poll reads or waits
	wake        chan struct{}              // signaled when records may be available
	timer       *time.Timer                // reused by the holder of gate; may be nil
	clusterSize int                        // see clusterGrew; used by the holder of gate
	grewAt      time.Time                  // likewise
	polls       uint64                     // number of the newest poll
	sequences   map[topology.Ordinal]int64 // newest PollRequest.Sequence of each peer
	streamStart int64                      // start of the newest stream in Unix ns, or 0
	sleeping    bool                       // a poll is waiting on wake
	catchingUp  bool                       // the last local response was large
	pace        pace
	scanFrom    scanPosition // where the next poll starts its scan
}

// routing records how a consumer spreads its polls over the brokers.
type routing struct {
	lastDirectPoll   time.Time        // last poll that the client sent to this broker
	polling          int              // such polls in progress
	awaiting         int              // those of them that have no result yet
	lastParallelPoll time.Time        // when the client was last seen polling this broker and a peer at once
	allDirectAt      time.Time        // when all peers last reported that the client polls them directly
	atTail           bool             // the last response was small and had to be waited for
	rotation         rotation         // selects the broker to ask first
	lastTurn         time.Time        // when a poll through this broker last advanced the rotation
	ackedBy          topology.Ordinal // the peer that forwarded the last ack, or noPeer
	ackedAt          time.Time
	polledPeers      map[topology.Ordinal]struct{} // peers that may hold a response to a poll through this broker
	lacksLast        atomic.Bool                   // this broker cannot account for the last response; see knowsLast
	peersSettled     atomic.Bool                   // the last poll came here and left no response at a peer; see sendSettle
}

// scanPosition is a partition in the order of a session's topics.
type scanPosition struct {
	topic     int
	partition int
}

// signal wakes the session's waiting poll. Signals coalesce.
func (ps *pollState) signal() {
	wait.Signal(ps.wake)
}

type sequenceKey struct{}

// pollSequence is the number of a poll that another broker sent.
type pollSequence struct {
	from   topology.Ordinal
	number int64
}

// acceptSequence rejects a proxied poll unless it is the newest from its sender. The caller holds
// group.mu.
func (ps *pollState) acceptSequence(ctx context.Context) bool {
	t, ok := ctx.Value(sequenceKey{}).(pollSequence)
	if !ok {
		return true
	}
	if t.number <= ps.sequences[t.from] {
		return false
	}
	ps.sequences[t.from] = t.number
	return true
}

// isNewest reports whether number is the latest poll of ses at this broker.
func (ses *session) isNewest(number uint64) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.polls == number
}

// isNewestStream records a stream's start time and reports whether it is the latest known for ses.
func (ses *session) isNewestStream(began int64) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.streamStart = max(ses.streamStart, began)
	return began == ses.streamStart
}

// liveness tracks the requests of a consumer, to decide when its session expires.
type liveness struct {
	mu       sync.Mutex    // no other lock is acquired under it
	timeout  time.Duration // requested by the consumer; 0 selects the broker's
	lastSeen time.Time     // last known request to any broker
	direct   time.Time     // last request that the client sent to this broker; zero if none
	reported time.Time     // the value of direct that peers last received
	active   int           // requests in progress
	own      int           // those of them that were not proxied
}

// record notes a request that starts (delta 1), ends (-1) or has no duration (0).
func (l *liveness) record(now time.Time, direct bool, delta int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastSeen, l.active = now, l.active+delta
	if direct {
		l.direct, l.own = now, l.own+delta
	}
}

// seenElsewhere notes a request that a peer reported.
func (l *liveness) seenElsewhere(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastSeen = wait.Later(l.lastSeen, at)
}

func (l *liveness) setTimeout(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timeout = d
}

func (l *liveness) last() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastSeen
}

// isIdle reports whether the session has timed out. limit is the broker's timeout.
func (l *liveness) isIdle(now time.Time, limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active == 0 && l.lastSeen.Before(now.Add(-effectiveTimeout(l.timeout, limit)))
}

// refresh counts the requests in progress as seen now. The caller holds mu.
func (l *liveness) refresh(now time.Time) {
	if l.active > 0 {
		l.lastSeen = now
	}
	if l.own > 0 {
		l.direct = now
	}
}

// describe fills in the liveness fields of m.
func (l *liveness) describe(m *memberInfo, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh(now)
	m.IdleMS, m.AgeMS, m.SeenMS = l.timeout.Milliseconds(), max(0, now.Sub(l.lastSeen).Milliseconds()), -1
	if !l.direct.IsZero() {
		m.SeenMS = max(0, now.Sub(l.direct).Milliseconds())
	}
}

// takeReport reports whether peers are due an update, and marks it as sent. Updates are frequent
// enough that no peer expires the session. One more follows when the consumer goes quiet, so that
// all brokers expire it at the same time.
func (l *liveness) takeReport(now time.Time, interval, limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh(now)
	if !l.direct.After(l.reported) || now.Sub(l.direct) < interval && now.Sub(l.reported) < effectiveTimeout(l.timeout, limit)/4 {
		return false
	}
	l.reported = l.direct
	return true
}

// effectiveTimeout caps the requested idle timeout at limit. 0 selects limit.
func effectiveTimeout(idle, limit time.Duration) time.Duration {
	if idle == 0 {
		return limit
	}
	return min(idle, limit)
}
