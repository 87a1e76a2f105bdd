package recordbatch

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Limits bound what Inspect lets pass. A field that is 0 leaves the bounds of the format alone.
type Limits struct {
	Batch            int // the batch as sent and as stored, in bytes; only for Import
	Unpacked         int // records of a batch once unpacked, in bytes
	CompressedRecord int // a record of a compressed batch, in bytes; ErrNotAllowed beyond it
	Record           int // key, value and headers of a record, in bytes
	KeyAndHeaders    int // of a record, in bytes
	Headers          int // of a record
	HeaderName       int // in bytes

	// These say in errors which setting a limit comes from. RecordSource also covers KeyAndHeaders.
	UnpackedSource, RecordSource string

	MinTimestamp, Timestamp int64 // lowest and highest timestamp of a record; Import also accepts -1
	Keyed                   bool  // null keys are rejected
	Transactional           bool  // Import accepts transactional batches
	RecordErrors            int   // most entries of a RecordErrors, beyond the first

	// CheckKey, if set, is called with each non-empty key. Inspect returns its error.
	CheckKey func(key []byte) error
	// CheckHeader, if set, is called with each record header. Inspect returns its error.
	CheckHeader func(name, value []byte) error

	// Reserve, if set, is called with the size of the decompression buffer before the buffer is used.
	// Inspect returns its error.
	Reserve func(bytes int) error

	kafka    bool // the rules of Import apply
	rewrites bool // the records will be copied twice
}

func (l *Limits) reserve(bytes int) error {
	if l.Reserve == nil {
		return nil
	}
	if l.rewrites {
		bytes *= 3
	}
	return l.Reserve(bytes)
}

// Errors for well-formed records that may not be stored.
var (
	ErrNullKey    = errors.New("a compacted topic requires a key (cleanup.policy)")
	ErrTimestamp  = errors.New("timestamp")
	ErrNotAllowed = errors.New("not allowed") // by any other rule
)

// RecordErrors lists the well-formed records for which Import rejected a batch (KIP-467).
type RecordErrors []RecordError

// RecordError is the reason that a record may not be stored.
type RecordError struct {
	Index int // in its batch
	Err   error
}

func (e RecordErrors) Error() string {
	return fmt.Sprintf("record %d of the batch is invalid: %v", e[0].Index, e[0].Err)
}

// Is reports whether the error of any record matches.
func (e RecordErrors) Is(target error) bool {
	return slices.ContainsFunc(e, func(r RecordError) bool { return errors.Is(r.Err, target) })
}

// over tells whether n is beyond a limit.
func over(n int64, limit int) bool { return limit > 0 && n > int64(limit) }

// Inspect validates the untrusted batch at the front of b so that it can be stored unchanged: its
// checksum, structure and highest timestamp, and the absence of attributes and hidden headers that
// only brokers may write. It returns the header and the sum of Record.Bytes. It allocates only a
// decompression buffer, which d keeps.
//
// Errors: ErrShort, ErrCorrupt, ErrNullKey, ErrTimestamp, ErrNotAllowed and topology.ErrTooLarge.
func (d *Decoder) Inspect(b []byte, limits Limits) (h Header, size int64, err error) {
	var raw []byte
	var all inspected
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
	if err == nil && all.timestamp != h.MaxTimestamp {
		err = fmt.Errorf("%w: the highest timestamp is %d, the header declares %d", ErrCorrupt, all.timestamp, h.MaxTimestamp)
	}
	return h, all.size, err
}

func inspectRecords(h *Header, raw []byte, limits *Limits) (inspected, error) {
	all := inspected{timestamp: -1}
	if over(int64(len(raw)), limits.Unpacked) {
		return all, limits.errUnpacked()
	}
	c := cursor{b: raw}
	var rejected RecordErrors
	for i := range int(h.Records) {
		r, err := c.inspect(h, i, limits)
		if all.headers += r.headers; err == nil && all.headers > maxHeaders {
			err = fmt.Errorf("%w: the batch has more than %d headers (a fixed limit)", ErrNotAllowed, maxHeaders)
		}
		if err == nil && !limits.kafka {
			err = r.rejection
		}
		if err != nil {
			return all, fmt.Errorf("record %d of %d: %w", i, h.Records, err)
		}
		if r.rejection != nil {
			if rejected = append(rejected, RecordError{i, r.rejection}); len(rejected) > limits.RecordErrors {
				break
			}
		}
		all.misnumbered = all.misnumbered || r.misnumbered
		all.size += r.size
		all.timestamp = max(all.timestamp, r.timestamp)
	}
	if rejected != nil {
		return all, rejected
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
	size        int64 // as limits speak of it
	timestamp   int64 // of all records: the highest, and at least -1
	headers     int64
	misnumbered bool  // an offset delta is not the record's index
	rejection   error // of one record that is well-formed, but may not be stored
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
	if r.misnumbered = c.varint() != int64(i); c.bad || r.misnumbered && !limits.kafka {
		return r, wrong("offset delta")
	}
	switch {
	case r.timestamp == -1 && limits.kafka:
	case r.timestamp < 0 && limits.MinTimestamp == 0:
		r.rejection = fmt.Errorf("%w %d must not be negative", ErrTimestamp, r.timestamp)
	case r.timestamp < limits.MinTimestamp:
		r.rejection = fmt.Errorf("%w %d must be at least %d (message.timestamp.before.max.ms)", ErrTimestamp, r.timestamp, limits.MinTimestamp)
	case limits.Timestamp > 0 && r.timestamp > limits.Timestamp:
		r.rejection = fmt.Errorf("%w %d must not exceed %d (message.timestamp.after.max.ms)", ErrTimestamp, r.timestamp, limits.Timestamp)
	}
	key := c.bytes(end)
	value := c.bytes(end)
	if c.bad {
		return r, wrong("key or value")
	}
	if key == nil && limits.Keyed {
		r.rejection = ErrNullKey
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
		return r, fmt.Errorf("%w: %d headers exceed the fixed limit of %d", ErrNotAllowed, r.headers, limits.Headers)
	}
	for range r.headers {
		if err := c.inspectHeader(&r, end, limits); err != nil {
			return r, err
		}
	}
	if int64(c.pos) != end {
		return r, wrong("length")
	}
	if h.Compressed() && over(length, limits.CompressedRecord) {
		r.rejection = fmt.Errorf("%w: %d bytes exceed max.decompressed.message.bytes, which is %d", ErrNotAllowed, length, limits.CompressedRecord)
	}
	if over(r.size, limits.Record) {
		return r, fmt.Errorf("%d bytes exceed the limit of %d (%s): %w", r.size, limits.Record, limits.RecordSource, topology.ErrTooLarge)
	}
	if n := r.size - int64(len(value)); over(n, limits.KeyAndHeaders) {
		return r, fmt.Errorf("%d bytes of key and headers exceed the limit of %d (%s): %w", n, limits.KeyAndHeaders, limits.RecordSource, topology.ErrTooLarge)
	}
	return r, nil
}

var hiddenPrefix = []byte(HiddenPrefix)

// inspectHeader passes over a header that ends at or before end.
func (c *cursor) inspectHeader(r *inspected, end int64, limits *Limits) error {
	name := c.bytes(end)
	value := c.bytes(end)
	switch {
	case c.bad || name == nil:
		return wrong("headers")
	case !limits.kafka && (len(name) == 0 || over(int64(len(name)), limits.HeaderName) || !utf8.Valid(name) || bytes.ContainsFunc(name, unicode.IsControl)):
		return fmt.Errorf("%w: header name %.100q must be 1 to %d bytes of UTF-8 without control characters", ErrNotAllowed, name, limits.HeaderName)
	case bytes.HasPrefix(name, hiddenPrefix):
		r.rejection = fmt.Errorf("%w: header %.100q: the prefix %q is reserved for the broker", ErrNotAllowed, name, HiddenPrefix)
	}
	r.size += int64(len(name) + len(value))
	if limits.CheckHeader != nil {
		return limits.CheckHeader(name, value)
	}
	return nil
}
