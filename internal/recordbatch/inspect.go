package recordbatch

import (
	"bytes"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/topology"
)

// Limits bound what Inspect lets pass. A field that is 0 leaves the bounds of the format alone.
type Limits struct {
	Unpacked   int // records of a batch once unpacked, in bytes
	Record     int // key, value and headers of a record, in bytes
	Headers    int // of a record
	HeaderName int // in bytes

	Timestamp int64 // highest timestamp of a record
	Keyed     bool  // null keys are rejected

	// CheckKey, if set, is called with each non-empty key. Inspect returns its error.
	CheckKey func(key []byte) error

	// Reserve, if set, is called with the size of the decompression buffer before the buffer is used.
	// Inspect returns its error.
	Reserve func(bytes int) error

	kafka bool // the rules of Import apply
}

// Errors for well-formed records that may not be stored.
var (
	ErrNullKey   = errors.New("a compacted topic requires a key")
	ErrTimestamp = fmt.Errorf("%w: timestamp", ErrCorrupt)
)

// over tells whether n is beyond a limit.
func over(n int64, limit int) bool { return limit > 0 && n > int64(limit) }

// Inspect validates the untrusted batch at the front of b so that it can be stored unchanged: its
// checksum, structure and highest timestamp, and the absence of attributes and hidden headers that
// only brokers may write. It returns the header and the sum of Record.Bytes. It allocates only a
// decompression buffer, which d keeps.
//
// Errors: ErrShort, ErrCorrupt, ErrNullKey and topology.ErrTooLarge.
func (d *Decoder) Inspect(b []byte, limits Limits) (h Header, size int64, err error) {
	h, _, all, err := d.inspect(b, limits)
	if err == nil && all.timestamp != h.MaxTimestamp {
		err = fmt.Errorf("%w: the highest timestamp is %d, the header declares %d", ErrCorrupt, all.timestamp, h.MaxTimestamp)
	}
	return h, all.size, err
}

// inspect validates a batch, and returns its decompressed records and their summary.
func (d *Decoder) inspect(b []byte, limits Limits) (h Header, raw []byte, all inspected, err error) {
	switch h, err = Check(b); {
	case err != nil:
	case h.Attributes&^codecMask != 0:
		err = fmt.Errorf("%w: attributes %#04x; only the codec may be set", ErrCorrupt, uint16(h.Attributes))
	case h.LastOffsetDelta != h.Records-1:
		err = fmt.Errorf("%w: record count and last offset delta do not match", ErrCorrupt)
	default:
		raw, err = d.unpackWithin(h, b[HeaderSize:h.Size()], limits)
	}
	if err == nil {
		all, err = inspectRecords(&h, raw, &limits)
	}
	return h, raw, all, err
}

func inspectRecords(h *Header, raw []byte, limits *Limits) (inspected, error) {
	all := inspected{timestamp: -1}
	if over(int64(len(raw)), limits.Unpacked) {
		return all, fmt.Errorf("the records are %d bytes uncompressed, and the limit is %d: %w", len(raw), limits.Unpacked, topology.ErrTooLarge)
	}
	c := cursor{b: raw}
	for i := range int(h.Records) {
		r, err := c.inspect(h, i, limits)
		if all.headers += r.headers; err == nil && all.headers > maxHeaders {
			err = fmt.Errorf("%w: the batch has more than %d headers", ErrCorrupt, maxHeaders)
		}
		if err != nil {
			return all, fmt.Errorf("record %d of %d: %w", i, h.Records, err)
		}
		all.size += r.size
		all.timestamp = max(all.timestamp, r.timestamp)
	}
	if c.pos != len(raw) {
		return all, fmt.Errorf("%w: %d bytes after the last record", ErrCorrupt, len(raw)-c.pos)
	}
	return all, nil
}

// wrong is a field of a record that is wrong.
func wrong(field string) error { return fmt.Errorf("%w: %w", ErrCorrupt, errField(field)) }

// inspected is a summary of one record, or of all records of a batch.
type inspected struct {
	size      int64 // as limits speak of it
	timestamp int64 // >= -1
	headers   int64
}

// inspect passes over record i of a batch.
func (c *cursor) inspect(h *Header, i int, limits *Limits) (r inspected, err error) {
	length := c.varint()
	end := int64(c.pos) + length
	if c.bad || length < minRecordSize-1 || length > int64(len(c.b)) || end > int64(len(c.b)) {
		return r, wrong("length")
	}
	c.skip(1) // attributes, unused
	r.timestamp = h.BaseTimestamp + c.varint()
	if delta := c.varint(); c.bad || delta != int64(i) {
		return r, wrong("offset delta")
	}
	if r.timestamp < 0 && (r.timestamp != -1 || !limits.kafka) {
		return r, fmt.Errorf("%w %d must not be negative", ErrTimestamp, r.timestamp)
	}
	if limits.Timestamp > 0 && r.timestamp > limits.Timestamp {
		return r, fmt.Errorf("%w %d must not exceed %d", ErrTimestamp, r.timestamp, limits.Timestamp)
	}
	key := c.bytes(end)
	value := c.bytes(end)
	if c.bad {
		return r, wrong("key or value")
	}
	if key == nil && limits.Keyed {
		return r, ErrNullKey
	}
	if limits.CheckKey != nil && len(key) > 0 {
		if err := limits.CheckKey(key); err != nil {
			return r, err
		}
	}
	r.size = int64(len(key) + len(value))
	r.headers = c.varint()
	if c.bad || r.headers < 0 || r.headers > (end-int64(c.pos))/minRecordHeaderLen {
		return r, wrong("headers")
	}
	if over(r.headers, limits.Headers) {
		return r, fmt.Errorf("%w: %d headers exceed the limit of %d", ErrCorrupt, r.headers, limits.Headers)
	}
	for range r.headers {
		n, err := c.inspectHeader(end, limits)
		if err != nil {
			return r, err
		}
		r.size += n
	}
	if int64(c.pos) != end {
		return r, wrong("length")
	}
	if over(r.size, limits.Record) {
		return r, fmt.Errorf("%d bytes exceed the limit of %d: %w", r.size, limits.Record, topology.ErrTooLarge)
	}
	return r, nil
}

var hiddenPrefix = []byte(HiddenPrefix)

// inspectHeader passes over a header that ends at or before end.
func (c *cursor) inspectHeader(end int64, limits *Limits) (size int64, err error) {
	name := c.bytes(end)
	value := c.bytes(end)
	switch {
	case c.bad || name == nil:
		return 0, wrong("headers")
	case !limits.kafka && (len(name) == 0 || over(int64(len(name)), limits.HeaderName) || !utf8.Valid(name) || bytes.ContainsFunc(name, unicode.IsControl)):
		return 0, fmt.Errorf("%w: header name %.100q must be 1 to %d bytes of UTF-8 without control characters", ErrCorrupt, name, limits.HeaderName)
	case bytes.HasPrefix(name, hiddenPrefix):
		return 0, fmt.Errorf("%w: header %.100q: the prefix %q is reserved for the broker", ErrCorrupt, name, HiddenPrefix)
	}
	return int64(len(name) + len(value)), nil
}
