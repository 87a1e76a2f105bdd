package interbroker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Frame kinds of a forwarding connection. Both payloads start with a big-endian request id.
const (
	kindRequest = 1
	kindReply   = 2

	requestIDBytes = 8
)

// ErrNotSent means that a request did not leave this broker, because there is no connection or its
// queue is full.
var ErrNotSent = errors.New("not sent")

// errLostReply means that the connection broke after the request was sent. The outcome is unknown.
var errLostReply = errors.New("connection lost before the response arrived")

// Reply sends the response to a request. Call it at most once, from any goroutine. The pieces must
// not change until release, which may be nil, has been called.
type Reply func(pieces [][]byte, release func())

// ReroutingListener receives forwarded writes, in order for each peer. It must not block, and may
// reply later. request is valid only during the call.
type ReroutingListener func(from topology.Ordinal, request []byte, reply Reply)

// rerouter is the DataHandler of forwarding connections.
type rerouter struct {
	*pendingRequests[[]byte]
	listener ReroutingListener
}

func (g *gossiper) RegisterReroutedMessageListener(maxQueuedBytes int64, l ReroutingListener) {
	g.rerouter = &rerouter{newPendingRequests[[]byte](), l}
	g.HandleData(Forwarding, maxQueuedBytes, g.rerouter)
}

func (g *gossiper) SendToLeader(ctx context.Context, to topology.Ordinal, pieces [][]byte, release func()) ([]byte, error) {
	r := g.rerouter
	defer g.peers.beginCall(to)()
	c, ok := g.peers.dataConnection(ctx, to, Forwarding)
	if !ok {
		if release != nil {
			release()
		}
		return nil, fmt.Errorf("forward to broker %d: %w: no connection", to, ErrNotSent)
	}
	replies := make(chan []byte, 1)
	id, ok := r.await(c, replies)
	if !ok {
		if release != nil {
			release()
		}
		return nil, fmt.Errorf("forward to broker %d: %w: connection lost", to, ErrNotSent)
	}
	defer r.forget(c, id)
	head := binary.BigEndian.AppendUint64(make([]byte, 0, requestIDBytes), id)
	if err := c.Queue(kindRequest, append([][]byte{head}, pieces...), release); err != nil {
		return nil, fmt.Errorf("forward to broker %d: %w: %w", to, ErrNotSent, err)
	}
	c.Flush()
	select {
	case reply, ok := <-replies:
		if !ok {
			return nil, fmt.Errorf("forward to broker %d: %w", to, errLostReply)
		}
		return reply, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("forward to broker %d: %w", to, ctx.Err())
	}
}

// Frame implements DataHandler. A malformed frame closes the connection.
func (r *rerouter) Frame(c Conn, kind byte, payload []byte) {
	if len(payload) < requestIDBytes || kind != kindRequest && kind != kindReply {
		c.Close()
		return
	}
	id := binary.BigEndian.Uint64(payload)
	if kind == kindReply {
		r.deliver(c, id, append([]byte(nil), payload[requestIDBytes:]...))
		return
	}
	head := binary.BigEndian.AppendUint64(nil, id)
	r.listener(c.Peer(), payload[requestIDBytes:], func(pieces [][]byte, release func()) {
		if err := c.Queue(kindReply, append([][]byte{head}, pieces...), release); err != nil {
			c.Close() // so that the sender learns that there will be no reply
			return
		}
		c.Flush()
	})
}
