package interbroker

import (
	"errors"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Purpose names what a data connection is for. Each has connections of its own.
type Purpose byte

const (
	Replication Purpose = 1 + iota // frames of package replication
	Forwarding                     // batches that another broker leads
	Streaming                      // parts of logs; served by this package
)

const purposes = 3

var purposeNames = [...]string{Replication: "replication", Forwarding: "forwarding", Streaming: "streaming"}

// String is the name in logs and metrics.
func (p Purpose) String() string {
	if !p.valid() {
		return "unknown"
	}
	return purposeNames[p]
}

func (p Purpose) valid() bool { return p >= Replication && p <= Streaming }

// Conn is a data connection to one run of a peer. Methods may be called from any goroutine.
type Conn interface {
	Peer() topology.Ordinal
	Dialed() bool // by this broker; else accepted

	// Send queues one frame and never blocks. All that is queued goes out in one write. kind is 1 to 255. bufs and what they
	// hold must stay unchanged until release is called, which happens exactly once, from any goroutine, also when Send fails;
	// then from within Send. A nil release is fine. Errors: ErrQueueFull, ErrConnClosed, or topology.ErrTooLarge; nothing is
	// sent then. No error does not mean that the frame arrives.
	Send(kind byte, bufs [][]byte, release func()) error

	// Queue is Send for who calls Flush soon after: until somebody does, the frame may stay where it is. Flush sends what is
	// queued from the calling goroutine as far as the connection takes it without a wait, and leaves the rest to a goroutine
	// of the connection. So a frame costs no change of goroutines, and Flush never waits.
	Queue(kind byte, bufs [][]byte, release func()) error
	Flush()

	// KeepPayload keeps the payload of the current Frame call valid until release is called. It
	// returns nil for a small payload, which the handler must copy. Call it only from Frame.
	KeepPayload() (release func())

	// Close cuts the connection. What was queued may be lost. It waits for nothing.
	Close()
}

// DataHandler is given the connections of one purpose. The calls for one connection come one after the other, Connected
// first and Disconnected last; those of different connections overlap. A new connection of a peer in the same direction is
// announced only after the one before it is gone.
type DataHandler interface {
	Connected(c Conn)
	Frame(c Conn, kind byte, payload []byte) // payload is valid during the call
	Disconnected(c Conn)
}

var (
	// ErrQueueFull means that the peer does not take frames as fast as they come: the bound of bytes is reached.
	ErrQueueFull = errors.New("send queue is full")
	// ErrConnClosed means that the connection is gone.
	ErrConnClosed = errors.New("connection is closed")
)
