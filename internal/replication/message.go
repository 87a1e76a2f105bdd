package replication

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Message goes from a leader to a follower (AppendChunks, Heartbeat, Begin) or back (Ack, HeartbeatAck, Ends).
type Message interface{ kind() byte }

// AppendChunks carries chunks of a generation from the run that leads it (P1). Seq grows by one with each such message to
// a follower.
type AppendChunks struct {
	Gen    topology.GenerationID
	Run    uuid.UUID
	Seq    uint64
	Chunks []WireChunk

	ref *Ref // of the batches of a message that was received
}

// WireChunk is one chunk of a message. Batch is a whole batch, with offset and version.
type WireChunk struct {
	Log           topology.LogID
	Layout        topology.Layout // of the topic
	Base          topology.Offset
	HighWatermark topology.Offset // of the log
	Start         topology.Offset // of the log (P9)
	Internal      bool            // positions and topics: may use the room that produce must leave
	Batch         []byte
}

// Ack answers AppendChunks. With Why ReasonNone and no Refused all chunks are durable, and all before them in the stretch.
type Ack struct {
	Gen     topology.GenerationID
	Seq     uint64
	Why     Reason // of the whole message
	Refused []Refusal
}

// Refusal tells of a log of the message whose chunks were not all stored. Expected is the durable end of the stretch: it
// acknowledges what lies below (P2).
type Refusal struct {
	Log      topology.LogID
	Why      Reason
	Expected topology.Offset
}

// Reason tells why something was not done.
type Reason byte

const (
	ReasonNone         Reason = iota
	ReasonExpected            // another offset is expected
	ReasonUnknown             // the generation is not known, or not open yet: its decision is needed (P2)
	ReasonClosed              // the generation is sealed or closed
	ReasonRun                 // the generation is led by another run (O15)
	ReasonNotReplica          // the generation does not name this broker with this disk (O12)
	ReasonUnknownTopic        // the topic is not known here, or was deleted (T3)
	ReasonFailed              // the disk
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

// Begin asks a follower what it holds of a generation; Ends answers. Chunks follow from there.
type Begin struct {
	Gen     topology.GenerationID
	Run     uuid.UUID
	Session uint64 // given back in Ends
}

// Ends tells what a follower holds of a generation: the durable ends of the stretches that hold something. It comes unasked,
// with Session 0, when the follower has opened the generation.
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

// Heartbeat tells that the leader is there, and what has changed (P1). Sent is when, by its clock, in ns.
type Heartbeat struct {
	Gen   topology.GenerationID
	Run   uuid.UUID
	Sent  int64
	Term  time.Duration // requested lease term (P8); 0 below feature level 3
	Marks []Mark
}

// HeartbeatAck answers Heartbeat, and grants the lease with Why ReasonNone (P8).
type HeartbeatAck struct {
	Gen  topology.GenerationID
	Sent int64         // as in Heartbeat
	Term time.Duration // granted lease term, or 0
	Why  Reason
	Full bool // the disk has no room for produce (P5)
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

// Clone is a copy of m that shares nothing with it.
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
		c := *m
		return &c
	case *Ends:
		c := *m
		c.Logs = slices.Clone(m.Logs)
		return &c
	case *Heartbeat:
		c := *m
		c.Marks = slices.Clone(m.Marks)
		return &c
	case *HeartbeatAck:
		c := *m
		return &c
	}
	panic("replication: unknown message kind")
}
