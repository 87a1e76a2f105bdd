package members

import (
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/core"
)

// Session is one registration of a consumer.
type Session struct {
	// Immutable.
	ID         string
	Owner      string // the principal that registered it
	Group      *Group
	member     *Member
	Conn       core.Conn // nil unless the consumer is bound to a connection
	client     string    // with Conn: the client that a reverse proxy reported, or ""
	Topics     []string  // as registered
	Policy     core.ResetPolicy
	Subs       []*Subscription // in the order of topics, without duplicates
	Woken      chan struct{}   // signaled when records may be available
	Attachment Attachment

	// Self-synchronized.
	Explicit  atomic.Bool // in explicit mode on PolarStreams' port too; never reset
	LacksLast atomic.Bool // this broker cannot account for the consumer's last response (D6)
	liveness  liveness

	// Guarded by the group's lock.
	registered    time.Time // first registration at any broker
	epoch         int64     // Unix ms, strictly increasing; advanced by a registration or a release
	Closed        bool      // the consumer left, expired or lost its connection
	failed        bool      // it ended by a timeout or crash
	cancelOnClose func()    // cancels the close callback of Conn
	assignment    cachedHash

	Deliveries *deliveries.Consumer // the pointer is immutable
	sent       *Transfer            // the newest open response, if Latest returns one
	Relayed    *Transfer            // the last response, if it came from a peer

	Sleeping       bool      // a poll is waiting on Woken
	Awaiting       int       // polls that the client sent to this broker, and that have no result yet
	LastDirectPoll time.Time // when it last sent one
	StreamStart    int64     // start of the newest stream in Unix ns, or 0
}

// Attachment is the state that the packages above keep for a session.
type Attachment interface {
	// Cancel ends the requests that are outstanding at peers. The caller holds no lock.
	Cancel()
}

// Signal wakes the session's waiting poll. Signals coalesce.
func (ses *Session) Signal() {
	wait.Signal(ses.Woken)
}

// IsNewestStream records a stream's start time and reports whether it is the latest known for ses.
func (ses *Session) IsNewestStream(began int64) bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.StreamStart = max(ses.StreamStart, began)
	return began == ses.StreamStart
}

// Touch resets the idle timer of ses.
func (ses *Session) Touch(now time.Time) { ses.liveness.record(now, true, 0) }
