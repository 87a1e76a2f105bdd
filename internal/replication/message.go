package replication

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Message goes from a leader to a follower (AppendChunks, Heartbeat, Begin) or back (Ack, HeartbeatAck, Ends).
type Message interface{ kind() byte }

// AppendChunks carries record batches from the leader's incarnation (P1). Seq grows by one with each
// such message to a follower.
type AppendChunks struct {
	Gen    topology.GenerationID
	Run    uuid.UUID
	Seq    uint64
	Chunks []WireChunk
}

// WireChunk is a complete record batch, with its offset and version set, and the marks of its log.
type WireChunk struct {
	Log           topology.LogID
	Layout        topology.Layout // of the topic
	Base          topology.Offset
	HighWatermark topology.Offset // of the log
	Start         topology.Offset // of the log (P9)
	Internal      bool            // may use the disk's reserve
	Batch         []byte
}

// Ack responds to AppendChunks. Without a reason or rejections, each batch is durable, and so are the
// earlier ones of its span.
type Ack struct {
	Gen     topology.GenerationID
	Seq     uint64
	Why     Reason // of the whole message
	Refused []Refusal
}

// Refusal names a log whose batches were not all stored. Expected is the durable end of the span,
// and acknowledges the offsets below it (P2).
type Refusal struct {
	Log      topology.LogID
	Why      Reason
	Expected topology.Offset
}

// Reason is why a follower rejects a message or a batch.
type Reason byte

const (
	ReasonNone         Reason = iota
	ReasonExpected            // another offset is expected
	ReasonUnknown             // the generation is not open yet: the follower needs its decision (P2)
	ReasonClosed              // the generation is sealed or closed
	ReasonRun                 // the generation is led by another incarnation (O15)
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
	Gen     topology.GenerationID
	Run     uuid.UUID
	Session uint64 // echoed in Ends
}

// Ends reports the durable ends of a follower's non-empty spans. A follower also sends it unasked,
// with Session 0, when it opens a generation or accepts a connection.
type Ends struct {
	Gen     topology.GenerationID
	Session uint64
	Why     Reason
	Disk    uuid.UUID // of the follower (O12)
	Logs    []LogMark
}

// LogMark is an offset of a log.
type LogMark struct {
	Log topology.LogID
	End topology.Offset
}

// Heartbeat renews the lease and carries changed marks (P1). Sent is the leader's clock, in ns.
type Heartbeat struct {
	Gen   topology.GenerationID
	Run   uuid.UUID
	Sent  int64
	Term  time.Duration // requested lease term (P8); 0 below feature level 3
	Marks []Mark
}

// HeartbeatAck responds to Heartbeat. With ReasonNone it grants the lease (P8).
type HeartbeatAck struct {
	Gen  topology.GenerationID
	Sent int64         // as in Heartbeat
	Term time.Duration // granted lease term, or 0
	Why  Reason
	Full bool // the write failed has no space for produce requests (P5)
}

const (
	kindAppend byte = 1 + iota
	kindAck
	kindBegin
	kindEnds
	kindHeartbeat
	kindHeartbeatAck
)

func (*AppendChunks) kind() byte { return kindAppend }
func (*Ack) kind() byte          { return kindAck }
func (*Begin) kind() byte        { return kindBegin }
func (*Ends) kind() byte         { return kindEnds }
func (*Heartbeat) kind() byte    { return kindHeartbeat }
func (*HeartbeatAck) kind() byte { return kindHeartbeatAck }

// Clone returns a deep copy of m.
func Clone(m Message) Message {
	switch m := m.(type) {
	case *AppendChunks:
		c := &AppendChunks{Gen: m.Gen, Run: m.Run, Seq: m.Seq, Chunks: slices.Clone(m.Chunks)}
		for i := range c.Chunks {
			c.Chunks[i].Batch = slices.Clone(c.Chunks[i].Batch)
		}
		return c
	case *Ack:
		c := *m
		c.Refused = slices.Clone(m.Refused)
		return &c
	case *Begin:
		return new(*m)
	case *Ends:
		c := *m
		c.Logs = slices.Clone(m.Logs)
		return &c
	case *Heartbeat:
		c := *m
		c.Marks = slices.Clone(m.Marks)
		return &c
	case *HeartbeatAck:
		return new(*m)
	}
	panic("replication: unknown message kind")
}
