package interbroker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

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

// rerouter matches replies to requests on the forwarding connections.
type rerouter struct {
	listener ReroutingListener

	mu      sync.Mutex
	last    uint64
	waiting map[Conn]map[uint64]chan<- []byte // under mu: of connections that this broker dialed
}

func (g *gossiper) RegisterReroutedMessageListener(maxQueuedBytes int64, l ReroutingListener) {
	g.rerouter = &rerouter{listener: l, waiting: map[Conn]map[uint64]chan<- []byte{}}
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

// await registers a request and returns its id, or false if c is closed.
func (r *rerouter) await(c Conn, replies chan<- []byte) (uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, ok := r.waiting[c]
	if !ok {
		return 0, false
	}
	r.last++
	m[r.last] = replies
	return r.last, true
}

func (r *rerouter) forget(c Conn, id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting[c], id)
}

// Connected implements DataHandler.
func (r *rerouter) Connected(c Conn) {
	if !c.Dialed() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting[c] = map[uint64]chan<- []byte{}
}

// Disconnected implements DataHandler. It fails the pending requests.
func (r *rerouter) Disconnected(c Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, replies := range r.waiting[c] {
		close(replies)
	}
	delete(r.waiting, c)
}

// Frame implements DataHandler. A malformed frame closes the connection.
func (r *rerouter) Frame(c Conn, kind byte, payload []byte) {
	if len(payload) < requestIDBytes || kind != kindRequest && kind != kindReply {
		c.Close()
		return
	}
	id := binary.BigEndian.Uint64(payload)
	if kind == kindReply {
		r.deliver(c, id, payload[requestIDBytes:])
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

// deliver passes a reply to its sender, if that is still waiting.
func (r *rerouter) deliver(c Conn, id uint64, reply []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if replies, ok := r.waiting[c][id]; ok {
		delete(r.waiting[c], id)
		replies <- append([]byte(nil), reply...)
	}
}
