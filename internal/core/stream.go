package core

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Streams pushes the records of a topic to a client.
type Streams interface {
	// Stream writes to sink until the client leaves or the broker ends the stream. It returns an
	// error only if it has not opened the sink. It may modify r, which is a pointer because a copy in
	// each layer would double the stack that an idle stream holds.
	Stream(ctx context.Context, c Caller, r *StreamRequest, sink StreamSink) error
	// FetchEvents reads local partitions for a stream that another broker serves. It either calls
	// respond once, with an empty payload if the wait expires, or returns an error.
	FetchEvents(ctx context.Context, c Caller, r EventsRequest, respond Responder[Payload]) error
}

// EventsRequest reads several partitions as a sequence of events.
type EventsRequest struct {
	FetchLimits
	Topic      topology.Topic
	Partitions []PartitionPosition
	Encoding   Encoding // must produce events
}

// StreamSink sends events to one client. Calls do not overlap, and any error ends the stream.
type StreamSink interface {
	// Open starts the response. appendID appends the id of the current event, and the sink reports
	// the bytes that it sends to wrote. resumed means that the client's last id is still valid.
	Open(appendID func([]byte) []byte, wrote func(bytes int), resumed bool) error
	// Record buffers an encoded record.
	Record(data []byte) error
	// Skipped buffers a notice that records cannot be delivered.
	Skipped(r LostRange, reason string) error
	// Flush sends the buffered events.
	Flush() error
	// Comment sends text that is not an event. An empty text is a heartbeat.
	Comment(text string) error
}

// RecordFilter selects records by their key and headers. It is not safe for concurrent use.
type RecordFilter interface {
	Match(r *recordbatch.Record) bool
	// Terms returns at least one term that each matching record has; see search.RecordTerms.
	Terms() []string
}

// StreamRequest opens a stream.
type StreamRequest struct {
	Topic     topology.Topic
	Encoding  Encoding      // must produce events
	Heartbeat time.Duration // 0 means the broker's default

	// Without a group.
	Partitions []topology.Partition // ascending
	Resume     *StreamPosition      // where an earlier stream stopped, or nil
	Start      Start                // for the partitions that Resume does not cover
	// AllPartitions extends the stream to added partitions, which it reads from their start.
	AllPartitions bool
	// Filter is the filter that Encoding applies, or nil. Unfiltered is Encoding without it. Streams
	// that share a reader read with the one, and then select their records with the other.
	Filter     RecordFilter
	Unfiltered Encoding
	// MaySend, unless nil, has the last word on each encoded record, whichever broker has filtered it.
	MaySend func(data []byte) bool

	// With a group.
	Group      string
	Consumer   string
	Policy     ResetPolicy
	MaxUnacked int // per source broker; 0 means the default
}
