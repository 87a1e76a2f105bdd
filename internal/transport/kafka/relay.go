package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Relay locates and reaches the other brokers for a listener that all brokers share one address for.
// Only Dial blocks.
type Relay interface {
	PartitionLeader(topic string, p topology.Partition) (topology.Ordinal, bool)
	GroupCoordinator(group string) (topology.Ordinal, bool)
	TxnCoordinator(id string) (topology.Ordinal, bool)
	// Dial connects to ServeRelay on a peer. The connection closes when ctx ends or the peer is down.
	Dial(ctx context.Context, to topology.Ordinal) (net.Conn, error)
}

// errReconnect ends a connection so that its client refreshes its metadata and connects again.
var errReconnect = errors.New("the connection no longer leads to the broker that the client wants")

const noBroker topology.Ordinal = -1

// router relays the requests of one client connection. Metadata lists the real brokers, all at one
// address, so a client groups its requests by broker, but cannot choose which one it reaches.
//
//  1. TLS and SASL end at the broker that accepted the connection, as do requests that any broker
//     can serve.
//  2. For the others, the first partition, group or transactional id names the target. If the
//     client's metadata is stale, the target rejects the remaining entries, and the client refreshes.
//  3. The unchanged frame goes through a tunnel, and the target serves it like a client's. ACLs,
//     quotas and memory limits apply there. Neither direction buffers a whole frame.
//  4. A connection uses one broker at a time, and changes only when no response is pending (N1).
//  5. No request is sent twice. If the tunnel ends, so does the client's connection (N2).
//
// Presenting a single virtual broker would have to split and merge Produce and Fetch requests.
// Only the connection's reader uses a router.
type router struct {
	c      *conn
	tunnel *tunnel // or nil

	produceTo topology.Ordinal // the target of every Produce request (N3)
	fetchFrom topology.Ordinal // the target of the latest request that opened a fetch or share session
	queued    bool             // the connection's writer may still have pipelined requests
	last      error            // if set, the current request is the connection's last
}

func newRouter(c *conn) *router {
	return &router{c: c, produceTo: noBroker, fetchFrom: c.s.cfg.Self}
}

// relay sends a request to another broker, or returns false once this broker may serve it. prefix is
// the start of the size bytes that follow the header.
func (r *router) relay(ctx context.Context, h header, prefix []byte, size int) (relayed bool, _ error) {
	cfg := &r.c.s.cfg
	to, expectsResponse, err := r.choose(h, prefix, size)
	if err != nil {
		return false, err
	}
	// A renewed token may have other groups than the one that opened the tunnel.
	if t := r.tunnel; t != nil && (t.to != to || t.groups != r.c.session.caller.Origin.Groups) {
		if err := t.awaitResponses(r.c.reading); err != nil {
			return false, err
		}
		if to != cfg.Self {
			r.closeTunnel()
		}
	}
	if to != cfg.Self && r.tunnel == nil {
		// Nothing was sent, so this broker can still respond that it is the wrong one. Clients retry
		// that, while franz-go takes a disconnect before the first response for a missing login.
		if r.tunnel, err = r.c.s.openTunnel(ctx, to, &r.c.session); err != nil {
			to, r.last = cfg.Self, err
		} else {
			go r.tunnel.copyResponses(r.c)
		}
	}
	if to == cfg.Self {
		r.queued = r.queued || kmsg.Key(h.key) == kmsg.Produce
		return false, nil
	}
	if r.queued {
		r.c.queue <- &exchange{finish: func() (kmsg.Response, error) { return nil, nil }}
		<-r.c.finished
		r.queued = false
	}
	if err := context.Cause(r.c.reading); err != nil {
		return false, err
	}
	return true, r.tunnel.send(r.c, h, size, expectsResponse)
}

// choose returns the broker for a request.
func (r *router) choose(h header, prefix []byte, size int) (_ topology.Ordinal, expectsResponse bool, _ error) {
	cfg := &r.c.s.cfg
	t, complete := readTarget(h, prefix)
	if !complete && len(prefix) < size {
		return 0, false, fmt.Errorf("its first %d bytes do not name a partition, group or transactional id", len(prefix))
	}
	to, known := t.broker(cfg)
	if !known || !complete { // this broker reports what is wrong
		to = cfg.Self
	}
	switch kmsg.Key(h.key) {
	case kmsg.Produce:
		if r.produceTo == noBroker {
			r.produceTo = to
		} else if known && to != r.produceTo {
			// Following the new leader could store this request before the retry of an earlier one.
			r.last = errReconnect
		}
		to = r.produceTo
	case kmsg.Fetch, kmsg.ShareFetch, kmsg.ShareAcknowledge:
		if known {
			r.fetchFrom = to
		}
		to = r.fetchFrom
	}
	if to == cfg.Self && t.kind != anyBroker && cfg.Cluster.CutOff() {
		r.last = errCutOff // the load balancer may pick a broker that knows the leaders
	}
	return to, !t.noResponse, nil
}

// awaitRequest returns when the next request begins, or a slow response has arrived.
func (r *router) awaitRequest() error {
	_, err := r.c.peek(1, idleTimeout)
	if isTimeout(err) { // a JoinGroup may take longer than idleTimeout
		return r.tunnel.awaitResponses(r.c.reading)
	}
	return err
}

// closeTunnel returns when the target has finished all requests and their responses were sent.
func (r *router) closeTunnel() {
	if r != nil && r.tunnel != nil {
		r.tunnel.finish()
		r.tunnel = nil
	}
}

// lastRequest returns why the connection must end after the current request, or nil.
func (r *router) lastRequest() error {
	if r == nil {
		return nil
	}
	return r.last
}
