package core

import (
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Encoding is a response format that a transport defines. The service reads records and runs the
// encoder, so a response is encoded once, in memory that the service accounts for.
type Encoding struct {
	// MediaType names the encoding when a request is proxied to another broker.
	MediaType string
	// New starts a response in an empty buffer.
	New func(*Buffer) Encoder
	// NewDecoder, if set, returns the decoder for a response. It excludes a BatchEncoder.
	NewDecoder func() RecordDecoder
	// Raw makes a JSON encoding write values as text or base64, so that their exact bytes survive a
	// client's JSON parser.
	Raw bool
	// Filter is the query that selects the records which New's encoder keeps, or empty. A service only
	// passes it on, with a proxied request.
	Filter string
	// Keys, if set, lets a service leave out the records that match none of them as a search.Query.Key.
	// The caller must still filter, because the service may keep any record.
	Keys []string
	// SendFile allows the response of a BatchEncoder to have Payload.Files.
	SendFile bool
	// ClientVerifies allows those files to be unverified, and a BatchRun to span several batches.
	// The client checks their checksums, offsets and versions, and after a mismatch asks again
	// without this option. It requires a BatchEncoder.
	ClientVerifies bool
}

// Encoder writes the records of one response to a Buffer.
type Encoder interface {
	// Append encodes a non-empty run, without retaining it, and returns how many records it consumed.
	// Records that the encoding cannot represent count as consumed. A short count ends the response.
	Append(r *RecordRun) int
	// Cost estimates the encoded size of r.
	Cost(r *recordbatch.Record) int
	// Finish completes the response. The parts alias the Buffer.
	Finish() (contentType string, parts [][]byte)
}

// RecordRun is a run of records of one partition and generation, with consecutive offsets.
type RecordRun struct {
	Topic     *topology.Topic
	Partition topology.Partition
	Version   topology.Version
	Records   []recordbatch.Record

	Deliveries int    // delivery count including this one for a retry or a queue; otherwise 0
	Receipt    string // of the only record, if a queue has leased it
}

// Mark is a position in a Buffer.
type Mark struct {
	Bytes int // including file ranges
	Items int
	files int
}

// BatchEncoder is an Encoder that takes record batches as stored. Its Append is never called.
type BatchEncoder interface {
	Encoder
	// AppendBatch adds r without retaining it. If r exceeds the limits of the encoding, it adds
	// nothing and returns false, and the next response starts with r.
	AppendBatch(r *BatchRun) bool
}

// BatchRun selects the records in [First, Next) of one stored batch, except the excluded ones.
type BatchRun struct {
	Topic       *topology.Topic
	Partition   topology.Partition
	Version     topology.Version
	First, Next topology.Offset
	Deliveries  int               // delivery count including this one; above 1 only for a retry
	Excluded    []topology.Offset // offsets in [First, Next) to skip, ascending
	Batch       []byte            // one whole record batch; nil for unverified batches
	Stored      FileRange         // the location of Batch, if File is not nil
}

// Size returns the size of the batch in bytes.
func (r *BatchRun) Size() int { return max(len(r.Batch), r.Stored.Len) }

// Buffer is the memory of a response under construction.
type Buffer struct {
	Bytes   []byte
	Scratch []byte // for the encoder's own use
	Items   []int  // index in Bytes of each item written so far
	Files   FileRanges
	Decoded []DecodedRecord // for the run that is being appended; empty without Encoding.NewDecoder
	Raw     bool            // see Encoding.Raw
}

// Len returns the size of the response so far.
func (b *Buffer) Len() int { return len(b.Bytes) + b.Files.Len() }

// AddBatch appends the batch of r, by reference if possible.
func (b *Buffer) AddBatch(r *BatchRun) {
	if stored := r.Stored; stored.File != nil {
		stored.At = len(b.Bytes)
		b.Files.Add(stored)
	} else {
		b.Bytes = append(b.Bytes, r.Batch...)
	}
}

// Empty reports whether no item has been written.
func (b *Buffer) Empty() bool { return len(b.Items) == 0 }

// Mark returns the current end of the response.
func (b *Buffer) Mark() Mark { return Mark{b.Len(), len(b.Items), len(b.Files)} }

// Truncate discards everything written after m, which must lie between two items.
func (b *Buffer) Truncate(m Mark) {
	b.Files, b.Items = b.Files[:m.files], b.Items[:m.Items]
	b.Bytes = b.Bytes[:m.Bytes-b.Files.Len()]
}

// Payload is an encoded response. Each part must be sent with a separate write.
type Payload struct {
	ContentType string
	Parts       [][]byte
	Files       FileRanges // to be inserted into the only part; see Encoding.SendFile
}

// Len returns the size of p in bytes.
func (p Payload) Len() (n int) {
	for _, part := range p.Parts {
		n += len(part)
	}
	return n + p.Files.Len()
}

// Responder sends a result to the client and returns the size of the body. An error means that
// the client may not have all of it. The result is valid only during the call.
type Responder[T any] func(*T) (bytes int, err error)
