package consuming

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// In implicit mode, a request acknowledges the last response only if that is known to have reached the
// client (D5). Otherwise its records are redelivered.

// errNotReceived rejects a commit without a poll id while receipt of the response is unconfirmed.
var errNotReceived = fmt.Errorf("commit: cannot confirm that the client received the last response; pass its Skein-Poll-Id as ack: %w", topology.ErrUnavailable)

// received reports whether the client is known to have a. That requires a direct response that is
// fully written and not stale, and either a request on the same connection or confirmation of all
// bytes on the original one (D5). The caller holds group.mu.
func (a *response) received(conn core.Conn) bool {
	return a.written && !a.proxied && !a.stale && (a.conn == conn || a.conn == nil || a.conn.Received())
}

// writeGrace is how long a poll or commit waits for the write of the previous response to finish.
// The client's next request can arrive before the writing goroutine has returned.
const writeGrace = time.Second

// receiveGrace is how long a request on a different connection waits for the TCP ACK of the
// previous response. Delayed ACKs take 40 ms, and longer on slow networks.
const receiveGrace = 300 * time.Millisecond

// awaitReceipt waits briefly for confirmation that the client has the response in slot, which is
// ses.latest or ses.relayed. It fails only if ctx ends. The caller holds group.mu, which is released
// while waiting.
func (ses *session) awaitReceipt(ctx context.Context, slot **response) error {
	g := ses.group
	if a := *slot; a != nil && !a.written {
		g.mu.Unlock()
		err := a.awaitWritten(ctx)
		g.mu.Lock()
		if err != nil {
			return err
		}
	}
	if a := *slot; a != nil && a.written && !a.proxied && !a.stale && !a.received(core.CallerFrom(ctx).Conn) {
		g.mu.Unlock()
		awaitTCPAck(ctx, a.conn, receiveGrace)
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

// awaitWritten waits up to writeGrace for the transport to finish a. Only the end of ctx is an error.
func (a *response) awaitWritten(ctx context.Context) error {
	select {
	case <-a.done:
	case <-time.After(writeGrace):
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// commitIfReceived commits the last direct response in memory if the client is known to have it.
func (cm *committer) commitIfReceived(ses *session) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if a := ses.latest; a != nil && a.received(nil) {
		_, _ = cm.commitResponses(ses, a, offsets.ByPoll)
	}
}
