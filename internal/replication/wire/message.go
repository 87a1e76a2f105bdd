package wire

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Message goes from a leader to a follower (Append, Heartbeat, Begin) or back (Ack, HeartbeatAck, Ends).
type Message interface{ Kind() byte }

// Append carries record batches from the leader's incarnation (P1). Seq grows by one with each
// such message to a follower.
type Append struct {
	Gen         topology.GenerationID
	Incarnation uuid.UUID
	Seq         uint64
	Entries     []Entry
}

// Entry is a complete record batch, with its offset and version set, and the marks of its log.
type Entry struct {
	Log           topology.LogID
	Layout        topology.Layout // of the topic
	Base          topology.Offset
	HighWatermark topology.Offset // of the log
	Start         topology.Offset // of the log (P9)
	Internal      bool            // may use the disk's reserve
	Batch         []byte
}

// Ack responds to Append. Without a reason or rejections, each batch is durable, and so are the
// earlier ones of its span.
type Ack struct {
	Gen      topology.GenerationID
	Seq      uint64
	Reason   Reason // of the whole message
	Rejected []Rejection
}

// Rejection names a log whose batches were not all stored. Expected is the durable end of the span,
// and acknowledges the offsets below it (P2).
type Rejection struct {
	Log      topology.LogID
	Reason   Reason
	Expected topology.Offset
}

// Reason is why a follower rejects a message or a batch.
type Reason byte

const (
	ReasonNone         Reason = iota
	ReasonExpected            // another offset is expected
	ReasonUnknown             // the generation is not open yet: the follower needs its decision (P2)
	ReasonClosed              // the generation is sealed or closed
	ReasonIncarnation         // the generation is led by another incarnation (O15)
	ReasonNotReplica          // the generation does not name this broker with this disk (O12)
	ReasonUnknownTopic        // the topic is not known here, or was deleted (T3)
	ReasonFailed              // the write failed
	reasons
)

var reasonNames = [...]string{"none", "expected", "unknown", "closed", "run", "not replica", "unknown topic", "failed"}

// String names r for logs.
func (r Reason) String() string {
	if r >= reasons {
		return "invalid"
	}
	return reasonNames[r]
}

// Begin starts a session, by asking a follower for its Ends.
type Begin struct {
	Gen         topology.GenerationID
	Incarnation uuid.UUID
}

// Ends reports the durable ends of a follower's non-empty spans. A follower also sends it unasked,
// when it opens a generation or accepts a connection.
type Ends struct {
	Gen    topology.GenerationID
	Reason Reason
	Disk   uuid.UUID // of the follower (O12)
	Logs   []SpanEnd
}

// SpanEnd is an offset of a log.
type SpanEnd struct {
	Log topology.LogID
	End topology.Offset
}

// Heartbeat renews the lease and carries changed marks (P1). Sent is the leader's clock, in ns.
type Heartbeat struct {
	Gen         topology.GenerationID
	Incarnation uuid.UUID
	Sent        int64
	Term        time.Duration // requested lease term (P8)
	Marks       []Mark
}

// Mark is the high watermark and the start of a log (P9).
type Mark struct {
	Log                  topology.LogID
	HighWatermark, Start topology.Offset
}

// HeartbeatAck responds to Heartbeat. With ReasonNone it grants the lease (P8).
type HeartbeatAck struct {
	Gen    topology.GenerationID
	Sent   int64         // as in Heartbeat
	Term   time.Duration // granted lease term, or 0
	Reason Reason
	Full   bool // the follower has no space for produce requests (P5)
	// Depletion is the diskspace.Depletion of a full follower.
	Depletion uint8
}

// The frame kind of each message.
const (
	KindAppend byte = 1 + iota
	KindAck
	KindBegin
	KindEnds
	KindHeartbeat
	KindHeartbeatAck
)

func (*Append) Kind() byte       { return KindAppend }
func (*Ack) Kind() byte          { return KindAck }
func (*Begin) Kind() byte        { return KindBegin }
func (*Ends) Kind() byte         { return KindEnds }
func (*Heartbeat) Kind() byte    { return KindHeartbeat }
func (*HeartbeatAck) Kind() byte { return KindHeartbeatAck }
