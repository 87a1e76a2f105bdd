package consuming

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

// transfer is a response on its way to a client. group.mu guards it once it is open.
type transfer struct {
	deliveries.Response // only the ID is set in session.relayed

	conn    core.Conn        // nil for in-process callers
	proxy   topology.Ordinal // the peer that relays it, or noPeer
	created time.Time
	done    chan struct{} // closed when the write ends

	written   bool // completely
	stale     bool // only an ack can commit it: it belongs to an earlier session.epoch, or to explicit mode
	overtaken bool // the consumer has since polled another broker
}

// latest returns the response to the last poll at this broker if it is open, and otherwise nil. The
// caller holds group.mu.
func (ses *session) latest() *transfer {
	if ses.deliveries.Latest() == nil {
		return nil
	}
	return ses.sent
}

// abandon releases a response that did not reach the client. The caller holds group.mu.
func (ses *session) abandon(t *transfer) {
	ses.deliveries.Abandon(&t.Response)
	ses.member.wake(ses)
}

// received reports whether the client is known to have t, which may be nil. That requires either a
// request on the same connection, or confirmation of all bytes on the original one (D5). The caller
// holds group.mu.
func (t *transfer) received(conn core.Conn) bool {
	return t.isDirect() && t.written && (t.conn == conn || t.conn == nil || t.conn.Received())
}

// isDirect reports whether t, which may be nil, goes straight to the client and is not stale. For a
// proxied response, only the proxy knows whether it arrived. The caller holds group.mu.
func (t *transfer) isDirect() bool { return t != nil && !t.Proxied && !t.stale }

// writeGrace is how long a poll or commit waits for the write of the previous response to finish.
// The client's next request can arrive before the writing goroutine has returned.
const writeGrace = time.Second

// receiveGrace is how long a request on a different connection waits for the TCP ACK of the
// previous response. Delayed ACKs take 40 ms, and longer on slow networks.
const receiveGrace = 300 * time.Millisecond

// awaitReceipt waits briefly for confirmation that the client has the response that current returns.
// It fails only if ctx ends. The caller holds group.mu, which is released while waiting.
func (ses *session) awaitReceipt(ctx context.Context, current func() *transfer) error {
	g := ses.group
	if t := current(); t != nil && !t.written {
		g.mu.Unlock()
		err := t.awaitWritten(ctx)
		g.mu.Lock()
		if err != nil {
			return err
		}
	}
	if t := current(); t.isDirect() && t.written && !t.received(core.CallerFrom(ctx).Conn) {
		g.mu.Unlock()
		awaitTCPAck(ctx, t.conn, receiveGrace)
		g.mu.Lock()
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

// awaitWritten waits up to writeGrace for the transport to finish t. Only the end of ctx is an error.
func (t *transfer) awaitWritten(ctx context.Context) error {
	select {
	case <-t.done:
	case <-time.After(writeGrace):
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}
