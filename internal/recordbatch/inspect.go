package recordbatch

import (
	"bytes"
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

	// Reserve, if set along with Unpacked, is called with the size of the decompression buffer before
	// the buffer is used. Inspect returns its error.
	Reserve func(bytes int) error
}

// over tells whether n is beyond a limit.
func over(n int64, limit int) bool { return limit > 0 && n > int64(limit) }

// Inspect checks the batch at the front of b as one that a stranger made, before it is stored as it is: the checksum, the
// whole structure, the highest timestamp, and that it is none that only brokers may write (attributes other than the
// codec, hidden headers). It returns the header and the bytes of all records that limits speak of (Record.Bytes). It
// builds no records, so it allocates nothing but room to unpack, which d keeps.
//
// Errors: ErrShort if b ends before the batch does, ErrCorrupt, and topology.ErrTooLarge, which names the record.
func (d *Decoder) Inspect(b []byte, limits Limits) (h Header, size int64, err error) {
	if h, err = Check(b); err != nil {
		return h, 0, err
	}
	if other := h.Attributes &^ codecMask; other != 0 {
		return h, 0, fmt.Errorf("%w: attributes %#04x; only the codec may be set: 0 (none) or 4 (zstd)", ErrCorrupt, uint16(h.Attributes))
	}
	raw, err := d.unpackWithin(h, b[HeaderSize:h.Size()], limits)
	if err != nil {
		return h, 0, err
	}
	if over(int64(len(raw)), limits.Unpacked) {
		return h, 0, fmt.Errorf("the records are %d bytes uncompressed, and the limit is %d: %w", len(raw), limits.Unpacked, topology.ErrTooLarge)
	}
	c := cursor{b: raw}
	var highest, headers int64
	for i := range int(h.Records) {
		r, err := c.inspect(h, i, limits)
		if headers += r.headers; err == nil && headers > maxHeaders {
			err = fmt.Errorf("%w: the batch has more than %d headers", ErrCorrupt, maxHeaders)
		}
		if err != nil {
			return h, 0, fmt.Errorf("record %d of %d: %w", i, h.Records, err)
		}
		size += r.size
		highest = max(highest, r.timestamp)
	}
	switch {
	case c.pos != len(raw):
		return h, 0, fmt.Errorf("%w: %d bytes after the last record", ErrCorrupt, len(raw)-c.pos)
	case highest != h.MaxTimestamp:
		return h, 0, fmt.Errorf("%w: the highest timestamp is %d, the header declares %d", ErrCorrupt, highest, h.MaxTimestamp)
	}
	return h, size, nil
}

// wrong is a field of a record that is wrong.
func wrong(field string) error { return fmt.Errorf("%w: %w", ErrCorrupt, errField(field)) }

// inspected is what Inspect knows of a record.
type inspected struct {
	size      int64 // as limits speak of it
	timestamp int64 // >= 0
	headers   int64
}

// inspect passes over record i of a batch.
func (c *cursor) inspect(h Header, i int, limits Limits) (r inspected, err error) {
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
	if r.timestamp < 0 {
		return r, fmt.Errorf("%w: timestamp %d must not be negative", ErrCorrupt, r.timestamp)
	}
	key := c.bytes(end)
	value := c.bytes(end)
	if c.bad {
		return r, wrong("key or value")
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
func (c *cursor) inspectHeader(end int64, limits Limits) (size int64, err error) {
	name := c.bytes(end)
	value := c.bytes(end)
	switch {
	case c.bad || name == nil:
		return 0, wrong("headers")
	case len(name) == 0 || over(int64(len(name)), limits.HeaderName) || !utf8.Valid(name) || bytes.ContainsFunc(name, unicode.IsControl):
		return 0, fmt.Errorf("%w: header name %.100q must be 1 to %d bytes of UTF-8 without control characters", ErrCorrupt, name, limits.HeaderName)
	case bytes.HasPrefix(name, hiddenPrefix):
		return 0, fmt.Errorf("%w: header %.100q: the prefix %q is reserved for the broker", ErrCorrupt, name, HiddenPrefix)
	}
	return int64(len(name) + len(value)), nil
}
