package members

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// In implicit mode, a request acknowledges the last response only if that is known to have reached the
// client (D5). Otherwise its records are redelivered.

// Transfer is a response on its way to a client. The group's lock guards it once it is open.
type Transfer struct {
	deliveries.Response // only the ID is set in Session.Relayed

	conn    core.Conn        // nil for in-process callers
	Via     topology.Ordinal // the peer that relays it, or NoPeer
	Created time.Time
	done    chan struct{} // closed when the write ends

	written   bool // completely
	Stale     bool // only an ack can commit it: it belongs to an earlier Session.epoch, or to explicit mode
	Overtaken bool // the consumer has since polled another broker
}

// Latest returns the response to the last poll at this broker if it is open, and otherwise nil. The
// caller holds the group's lock.
func (ses *Session) Latest() *Transfer {
	if ses.Deliveries.Latest() == nil {
		return nil
	}
	return ses.sent
}

// Open makes t the latest response. The caller holds the group's lock.
func (ses *Session) Open(t *Transfer) {
	ses.sent = t
	ses.Deliveries.Open(&t.Response)
}

// Abandon releases a response that did not reach the client. The caller holds the group's lock.
func (ses *Session) Abandon(t *Transfer) {
	ses.Deliveries.Abandon(&t.Response)
	ses.member.wake(ses)
}

// Received reports whether the client is known to have t, which may be nil. That requires either a
// request on the same connection, or confirmation of all bytes on the original one (D5). The caller
// holds the group's lock.
func (t *Transfer) Received(conn core.Conn) bool {
	return t.IsDirect() && t.written && (t.conn == conn || t.conn == nil || t.conn.Received())
}

// IsDirect reports whether t, which may be nil, goes straight to the client and is not stale. For a
// proxied response, only the proxy knows whether it arrived. The caller holds the group's lock.
func (t *Transfer) IsDirect() bool { return t != nil && !t.Proxied && !t.Stale }

// WriteGrace is how long a poll or commit waits for the write of the previous response to finish.
// The client's next request can arrive before the writing goroutine has returned.
const WriteGrace = time.Second

// receiveGrace is how long a request on a different connection waits for the TCP ACK of the
// previous response. Delayed ACKs take 40 ms, and longer on slow networks.
const receiveGrace = 300 * time.Millisecond

// AwaitReceipt waits briefly for confirmation that the client has the response that current returns.
// It fails only if ctx ends. The caller holds the group's lock, which is released while waiting.
func (ses *Session) AwaitReceipt(ctx context.Context, current func() *Transfer) error {
	g := ses.Group
	if t := current(); t != nil && !t.written {
		g.Unlock()
		err := t.awaitWritten(ctx)
		g.Lock()
		if err != nil {
			return err
		}
	}
	if t := current(); t.IsDirect() && t.written && !t.Received(core.CallerFrom(ctx).Conn) {
		g.Unlock()
		awaitTCPAck(ctx, t.conn, receiveGrace)
		g.Lock()
	}
	return nil
}

// awaitTCPAck reports whether the client's TCP stack confirms all bytes written to conn within d.
func awaitTCPAck(ctx context.Context, conn core.Conn, d time.Duration) bool {
	for end := time.Now().Add(d); !conn.Received(); {
		if !time.Now().Before(end) || !wait.Sleep(ctx, 10*time.Millisecond) {
			return false
		}
	}
	return true
}

// awaitWritten waits up to WriteGrace for the transport to finish t. Only the end of ctx is an error.
func (t *Transfer) awaitWritten(ctx context.Context) error {
	select {
	case <-t.done:
	case <-time.After(WriteGrace):
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// MarkWritten records the end of the write of t, and releases its records if it was incomplete (D1).
func (ses *Session) MarkWritten(t *Transfer, complete bool) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if complete {
		t.written = true
	} else if ses.Latest() == t {
		ses.Abandon(t)
	}
	close(t.done)
}

// NewResponse returns the empty response to a poll of ses.
func (ses *Session) NewResponse(ctx context.Context, number uint64, now time.Time) *Transfer {
	t := &Transfer{conn: core.CallerFrom(ctx).Conn, Via: PeerOf(ctx), Created: now, done: make(chan struct{})}
	t.Response = deliveries.Response{ID: ses.Deliveries.PollID(number), Number: number, Proxied: FromPeer(ctx), Implicit: ses.AcksImplicitly(ctx)}
	t.Stale = !t.Implicit && !t.Proxied
	return t
}

// BeginRelay records that a peer's response is being written to the client, until done is called.
func (ses *Session) BeginRelay(ctx context.Context, pollID string) (done func(complete bool)) {
	t := &Transfer{conn: core.CallerFrom(ctx).Conn, done: make(chan struct{}), Stale: !ses.AcksImplicitly(ctx)}
	t.ID = pollID
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	ses.Relayed = t
	return func(complete bool) {
		g.Lock()
		defer g.Unlock()
		t.written = complete
		if !complete && ses.Relayed == t {
			ses.Relayed = nil // the next poll releases it
		}
		close(t.done)
	}
}
