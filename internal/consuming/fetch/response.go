package fetch

import (
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Buffers above these sizes are not pooled.
const (
	maxPooledRead     = 1 << 20
	maxPooledResponse = 4 << 20
)

var (
	responses = sync.Pool{New: func() any { return new(Response) }}
	scratches = sync.Pool{New: func() any { return new(Scratch) }}
)

// Response is a pooled response: its bytes, its encoder and the memory reserved for it.
type Response struct {
	core.Buffer
	core.Encoder
	mem    *Reservation   // set by Begin
	single core.RecordRun // reused by appendOne
	Run    core.BatchRun  // reusable argument of AppendBatch

	newDecoder               func() core.RecordDecoder
	sendFile, clientVerifies bool
	pins                     data.Pins
}

// NewResponse starts a response in the given encoding. The caller must release it.
func NewResponse(e core.Encoding) *Response {
	b := responses.Get().(*Response)
	b.Bytes, b.Scratch, b.Items = b.Bytes[:0], b.Scratch[:0], b.Items[:0]
	b.Encoder, b.sendFile, b.clientVerifies = e.New(&b.Buffer), e.SendFile, e.ClientVerifies
	b.newDecoder, b.Raw = e.NewDecoder, e.Raw
	return b
}

// Pin returns the location of c, valid until Release, or zero if the response must copy c.
func (b *Response) Pin(c *data.Batch) core.FileRange {
	if !b.sendFile {
		return core.FileRange{}
	}
	return pin(&b.pins, c)
}

func pin(pins *data.Pins, c *data.Batch) core.FileRange {
	file, pos := pins.Add(c)
	if file == nil {
		return core.FileRange{}
	}
	return core.FileRange{File: file, Pos: pos, Len: c.Header.Size(), Base: c.Header.BaseOffset}
}

// appendOne encodes a run of one record without allocating.
func (b *Response) appendOne(t *topology.Topic, p topology.Partition, v topology.Version, record []recordbatch.Record) {
	b.single = core.RecordRun{Topic: t, Partition: p, Version: v, Records: record}
	b.Append(&b.single)
}

// Payload completes the response. The result is valid until Release.
func (b *Response) Payload() (p core.Payload) {
	p.ContentType, p.Parts = b.Finish()
	p.Files = b.Files
	return p
}

// Release frees the memory of b.
func (b *Response) Release() {
	b.mem.Release()
	b.pins.Release()
	b.newDecoder, b.Decoded = nil, nil
	b.mem, b.Encoder, b.Files, b.single, b.Run = nil, nil, nil, core.RecordRun{}, core.BatchRun{}
	if cap(b.Bytes) <= maxPooledResponse && cap(b.Scratch) <= maxPooledRead && cap(b.Items) <= maxPooledRead/8 {
		responses.Put(b)
	}
}

// Begin takes ownership of mem and returns the scratch space for filling b. Both are charged to mem.
func (b *Response) Begin(mem *Reservation) *Scratch {
	w := scratches.Get().(*Scratch)
	b.mem, w.out = mem, b
	return w
}

// trim sets the reservation to the memory that the finished body occupies. When memory is scarce, a
// short body first leaves a large pooled buffer, which a slow client would otherwise pin.
func (b *Response) trim() {
	if b.mem.held == 0 {
		return
	}
	if m := b.mem.budget; m.used.Load() > m.Limit/2 && cap(b.Bytes)+cap(b.Scratch) > 2*len(b.Bytes)+SmallResponse {
		b.Bytes, b.Scratch = slices.Clone(b.Bytes), nil
	}
	b.mem.Resize(cap(b.Bytes) + cap(b.Scratch) + b.Files.Len())
}

// Scratch holds the buffers for reading and decoding record batches. Its methods reserve memory
// before they allocate it. After one has lacked memory, all do, so that a response has no holes.
type Scratch struct {
	read    []byte
	decoder recordbatch.Decoder
	native  []byte // the last batch that was converted for a native client
	json    []byte // the decoded keys and values of the current run

	out          *Response // the response being built
	readBytes    int       // charged for read
	decodedBytes int       // charged for decoder
	copiedBytes  int       // charged for batches that Dense builds
	jsonBytes    int       // charged for json, and for the work of decoding
	undecoded    int       // the work spent on records that failed to decode, which the response's size hides
	expanded     int       // bytes decoded, or read and filtered out, so far
	CatchUp      bool      // the response is expected to be large
}

// maxExpanded is how many bytes a response decompresses or skips before it ends. Its size does not
// bound that work: a converted batch is compressed again, a redelivery decodes a batch for one
// record, and an aborted batch adds nothing.
const maxExpanded = 64 << 20

// Exhausted reports whether a response that has records should take no further batch.
func (w *Scratch) Exhausted() bool { return w.expanded >= maxExpanded }

// Release returns w to the pool and shrinks the reservation to the size of the response.
func (w *Scratch) Release() {
	w.out.trim()
	*w = Scratch{read: w.read, decoder: w.decoder, native: w.native}
	if w.small() {
		scratches.Put(w)
	}
}

func (w *Scratch) small() bool {
	return max(cap(w.read), cap(w.native)) <= maxPooledRead && w.decoder.Held() <= maxPooledRead
}

// Reserve reports whether the response may grow by records of the given size, which occupy at most
// encoded bytes in it.
func (w *Scratch) Reserve(size, encoded int) bool {
	body := w.out.Len() + encoded
	body += body / 4 // append over-allocates
	large := w.CatchUp || w.out.Len()+size > SmallResponse
	return w.out.mem.lacked == 0 && w.out.mem.Grow(w.readBytes+w.decodedBytes+w.copiedBytes+w.jsonBytes+body, large)
}

// Upper bounds for a record in any response encoding.
const (
	maxExpansion       = 6   // JSON writes a control character as \u00XX
	MaxRecordEnvelope  = 512 // field names, numbers and the topic name
	maxHeaderEnvelope  = 40  // brackets and two base64 wrappers
	maxDecodedEnvelope = 100 // schema ids, and the names of the error fields
)

// ReserveRecords reports whether records may be appended to the response.
func (w *Scratch) ReserveRecords(records []recordbatch.Record) bool {
	size, envelopes := 0, 0
	for i := range records {
		size += records[i].Bytes()
		envelopes += MaxRecordEnvelope + maxHeaderEnvelope*len(records[i].Headers)
	}
	for _, d := range w.out.Decoded {
		envelopes += maxDecodedEnvelope + maxExpansion*(len(d.Key.Error)+len(d.Value.Error))
	}
	return w.Reserve(size, maxExpansion*size+envelopes)
}

// Decode returns the records of c, which are valid until w is used again. Any error other than
// ErrNoMemory means that the batch was stored corrupt.
func (w *Scratch) Decode(c *data.Batch) ([]recordbatch.Record, error) {
	size := recordbatch.DecodedSize(c.Header, c.Bytes)
	w.decodedBytes, w.expanded = max(w.decodedBytes, size), w.expanded+size
	if !w.Reserve(0, 0) {
		return nil, ErrNoMemory
	}
	records, err := w.decoder.Decode(c.Bytes)
	w.decodedBytes = max(w.decodedBytes, w.decoder.Held()-maxPooledRead) // record headers are not predictable
	return records, err
}
