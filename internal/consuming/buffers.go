package consuming

import (
	"context"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Buffers above these sizes are not pooled.
const (
	keepRead   = 1 << 20
	keepAnswer = 4 << 20
)

var (
	answers   = sync.Pool{New: func() any { return new(buffer) }}
	scratches = sync.Pool{New: func() any { return new(scratch) }}
)

// buffer holds the body of a response.
type buffer struct {
	b     []byte
	raw   []byte       // one record batch before compression
	heads []int        // where items begin in b
	mem   *reservation // set by begin, released by putBuffer
}

func getBuffer() *buffer {
	b := answers.Get().(*buffer)
	b.b, b.raw, b.heads = b.b[:0], b.raw[:0], b.heads[:0]
	return b
}

func putBuffer(b *buffer) {
	b.mem.release()
	b.mem = nil
	if cap(b.b) <= keepAnswer && cap(b.raw) <= keepRead && cap(b.heads) <= keepRead/8 {
		answers.Put(b)
	}
}

// begin takes ownership of mem and returns the scratch space for filling b. Both are charged to mem.
func (b *buffer) begin(mem *reservation) *scratch {
	w := getScratch()
	b.mem, w.out = mem, b
	return w
}

// trim sets the reservation to the memory that the finished body occupies. When memory is scarce, a
// short body first leaves a large pooled buffer, which a slow client would otherwise pin.
func (b *buffer) trim() {
	if b.mem.held == 0 {
		return
	}
	if m := b.mem.budget; m.used.Load() > m.limit/2 && cap(b.b)+cap(b.raw) > 2*len(b.b)+smallResponse {
		b.b, b.raw = slices.Clone(b.b), nil
	}
	b.mem.resize(cap(b.b) + cap(b.raw))
}

// scratch holds the buffers for reading and decoding record batches. Its methods reserve memory
// before they allocate it. After one has lacked memory, all do, so that a response has no holes.
type scratch struct {
	read    []byte
	decoder recordbatch.Decoder

	out          *buffer // the response being built; nil for background work, which is not charged
	readBytes    int     // charged for read
	decodedBytes int     // charged for decoder
	catchUp      bool    // the response is expected to be large
}

func getScratch() *scratch { return scratches.Get().(*scratch) }

func putScratch(w *scratch) {
	if w.out != nil {
		w.out.trim()
	}
	*w = scratch{read: w.read, decoder: w.decoder}
	if w.small() {
		scratches.Put(w)
	}
}

func (w *scratch) small() bool { return cap(w.read) <= keepRead && w.decoder.Held() <= keepRead }

// reserve reports whether the response may grow by records of the given size, which occupy at most
// encoded bytes in it.
func (w *scratch) reserve(size, encoded int) bool {
	if w.out == nil {
		return true
	}
	body := len(w.out.b) + encoded
	body += body / 4 // append over-allocates
	large := w.catchUp || len(w.out.b)+size > smallResponse
	return w.out.mem.lacked == 0 && w.out.mem.grow(w.readBytes+w.decodedBytes+body, large)
}

// Upper bounds for a record in any response encoding.
const (
	maxExpansion      = 6   // JSON writes a control character as \u00XX
	maxRecordEnvelope = 512 // field names, numbers and the topic name
	maxHeaderEnvelope = 40  // brackets and two base64 wrappers
)

// reserveRecords reports whether records may be appended to the response.
func (w *scratch) reserveRecords(records []recordbatch.Record) bool {
	size, envelopes := 0, 0
	for i := range records {
		size += records[i].Bytes()
		envelopes += maxRecordEnvelope + maxHeaderEnvelope*len(records[i].Headers)
	}
	return w.reserve(size, maxExpansion*size+envelopes)
}

// decode returns the records of c, which are valid until w is used again. Any error other than
// errNoMemory means that the batch was stored corrupt.
func (w *scratch) decode(c *data.Chunk) ([]recordbatch.Record, error) {
	w.decodedBytes = max(w.decodedBytes, recordbatch.DecodedSize(c.Header, c.Bytes))
	if !w.reserve(0, 0) {
		return nil, errNoMemory
	}
	records, err := w.decoder.Decode(c.Bytes)
	w.decodedBytes = max(w.decodedBytes, w.decoder.Held()-keepRead) // record headers are not predictable
	return records, err
}

// readInto is readLog into the buffer of w. It also fails with errNoMemory.
func (s *Service) readInto(ctx context.Context, w *scratch, t *topology.Topic, p topology.Partition, from topology.Offset, maxBytes int, turn *farTurn) (logRead, error) {
	// A read returns at least one batch, which can be as large as the topic's largest record.
	largest := s.cfg.MaxRecordBytes
	if t.Config.MaxRecordBytes != nil {
		largest = *t.Config.MaxRecordBytes
	}
	before := w.readBytes
	w.readBytes = max(before, maxBytes, min(largest, int(s.memory.limit/5)))
	if !w.reserve(0, 0) {
		return logRead{}, errNoMemory
	}
	r, buf, err := s.readLog(ctx, t, p, from, maxBytes, w.read, turn)
	w.read, w.readBytes = buf, max(before, len(buf), cap(buf)-keepRead)
	return r, err
}
