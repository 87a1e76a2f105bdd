package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The layout of an object is in docs/internals/formats.md, "Archive".
const (
	blockBytes  = 1 << 20 // a block ends with the batch that reaches this size
	maxBlocks   = 16
	entryBytes  = 16
	footerBytes = 12
	footerMagic = "SKA1"
	// maxIndexBytes is the largest size of an index with its footer.
	maxIndexBytes = maxBlocks*entryBytes + footerBytes

	nameFormat = "%020d-%020d-%d-%08x-%d-%d"
	baseFormat = "base-%020d/"
)

// ErrDamaged means that an object's contents do not match their checksums or its name.
var ErrDamaged = errors.New("archived object is damaged")

// Object describes the batches [First, Next) of a log. Its key holds every field but Size.
type Object struct {
	First, Next topology.Offset
	// Version and CRC are those of the last batch in the log. CRC is 0 if it had no records (A8).
	Version topology.Version
	CRC     uint32
	// Upper bounds of the append times and of the records' own timestamps, in ms. Neither is negative.
	MaxAppendTime, MaxTimestamp int64
	// Base is the end of the base that the object is a part of (A10), or 0.
	Base topology.Offset
	Size int64
}

func topicPrefix(topic uuid.UUID) string { return "topics/" + topic.String() + "/" }

// LogPrefix returns the prefix of the keys of a log.
func LogPrefix(log topology.LogID) string { return "topics/" + log.String() + "/" }

// Key returns the key of o in the store.
func (o Object) Key(log topology.LogID) string { return LogPrefix(log) + o.name() }

func (o Object) name() string {
	name := fmt.Sprintf(nameFormat, o.First, o.Next, o.Version, o.CRC, o.MaxAppendTime, o.MaxTimestamp)
	if o.Base > 0 {
		return fmt.Sprintf(baseFormat, o.Base) + name
	}
	return name
}

// parseName is the inverse of Object.name. It reports false for any other string.
func parseName(name string) (o Object, ok bool) {
	rest := name
	if dir, file, nested := strings.Cut(name, "/"); nested {
		_, _ = fmt.Sscanf(dir, "base-%d", &o.Base) // the comparison below rejects a failure
		rest = file
	}
	_, err := fmt.Sscanf(rest, "%d-%d-%d-%x-%d-%d", &o.First, &o.Next, &o.Version, &o.CRC, &o.MaxAppendTime, &o.MaxTimestamp)
	return o, err == nil && 0 <= o.First && o.First < o.Next && o.name() == name
}

// A block is a run of whole batches in an object, and the unit of reading.
type block struct {
	first, next topology.Offset
	pos, size   int64
}

// builder assembles an object from contiguous batches.
type builder struct {
	Object
	buf    []byte
	blocks []block
}

// full reports whether the object can take no further batch.
func (b *builder) full() bool {
	return len(b.buf) >= maxBlocks*blockBytes // so it has at most maxBlocks, some of which may be larger
}

// added indexes the batch that was just appended to b.buf. maxTimestamp bounds its records.
func (b *builder) added(h recordbatch.Header, maxTimestamp int64) {
	if len(b.blocks) == 0 {
		b.First = h.BaseOffset
	}
	if n := len(b.blocks); n == 0 || b.blocks[n-1].size >= blockBytes {
		b.blocks = append(b.blocks, block{first: h.BaseOffset, pos: int64(len(b.buf) - h.Size())})
	}
	last := &b.blocks[len(b.blocks)-1]
	last.next, last.size = h.Next(), last.size+int64(h.Size())
	b.Next, b.Version = h.Next(), max(b.Version, h.Version)
	b.MaxAppendTime, b.MaxTimestamp = max(b.MaxAppendTime, h.AppendTime()), max(b.MaxTimestamp, maxTimestamp)
}

// finish appends the index and the footer to b.buf.
func (b *builder) finish() {
	at := len(b.buf)
	for _, k := range b.blocks {
		b.buf = binary.BigEndian.AppendUint64(b.buf, uint64(k.first))
		b.buf = binary.BigEndian.AppendUint64(b.buf, uint64(k.size))
	}
	b.buf = binary.BigEndian.AppendUint32(b.buf, crc32c.Checksum(b.buf[at:]))
	b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(len(b.blocks)))
	b.buf = append(b.buf, footerMagic...)
	b.Size = int64(len(b.buf))
}

// parseIndex returns the blocks of o. tail is at least its last maxIndexBytes, or all of it.
func parseIndex(o Object, tail []byte) ([]block, error) {
	end := len(tail) - footerBytes
	if end < 0 || string(tail[end+8:]) != footerMagic {
		return nil, fmt.Errorf("%w: no footer", ErrDamaged)
	}
	n := int(binary.BigEndian.Uint32(tail[end+4:]))
	if n < 1 || n > min(maxBlocks, end/entryBytes) || crc32c.Checksum(tail[end-n*entryBytes:end]) != binary.BigEndian.Uint32(tail[end:]) {
		return nil, fmt.Errorf("%w: the index does not match its checksum", ErrDamaged)
	}
	blocks := make([]block, n)
	next, pos := o.Next, o.Size-int64(n*entryBytes+footerBytes)
	for i := n - 1; i >= 0; i-- {
		entry := tail[end-(n-i)*entryBytes:]
		first, size := topology.Offset(binary.BigEndian.Uint64(entry)), int64(binary.BigEndian.Uint64(entry[8:]))
		if first >= next || size < recordbatch.HeaderSize || size > min(pos, blockBytes+recordbatch.MaxSize) {
			return nil, fmt.Errorf("%w: invalid index entry %d", ErrDamaged, i)
		}
		blocks[i] = block{first: first, next: next, pos: pos - size, size: size}
		next, pos = first, pos-size
	}
	if next != o.First || pos != 0 {
		return nil, fmt.Errorf("%w: the index does not match the name and size", ErrDamaged)
	}
	return blocks, nil
}

// verify checks the bytes of a block of o, including the header fields that a batch's checksum
// omits, and visits each batch.
func (k block) verify(o Object, bytes []byte, visit func(recordbatch.Header, []byte) error) error {
	at := k.first
	for len(bytes) > 0 {
		h, err := recordbatch.Check(bytes)
		if err != nil {
			return fmt.Errorf("%w at offset %d: %w", ErrDamaged, at, err)
		}
		if h.BaseOffset != at || h.Version > o.Version || h.Transactional() {
			return fmt.Errorf("%w: unexpected batch at offset %d", ErrDamaged, at)
		}
		if err := visit(h, bytes[:h.Size():h.Size()]); err != nil {
			return err
		}
		at, bytes = h.Next(), bytes[h.Size():]
	}
	if at != k.next {
		return fmt.Errorf("%w: a block ends at offset %d instead of %d", ErrDamaged, at, k.next)
	}
	return nil
}

// readBlocks downloads o and visits its verified batches in order, skipping the blocks that end by
// from. The error is the first of visit, or matches ErrDamaged. The offset is where o may be intact
// again after the error, which is o.Next if nothing is left.
func readBlocks(ctx context.Context, store objectstore.Store, log topology.LogID, o Object, from topology.Offset, visit func(recordbatch.Header, []byte) error) (topology.Offset, error) {
	bytes, err := store.Get(ctx, o.Key(log), 0, o.Size)
	if err != nil {
		return o.Next, err
	}
	next := o.Next
	blocks, err := parseIndex(o, bytes)
	for i := 0; err == nil && i < len(blocks); i++ {
		if k := blocks[i]; k.next > from {
			next, err = k.next, k.verify(o, bytes[k.pos:][:k.size], visit)
		}
	}
	if errors.Is(err, ErrDamaged) {
		err = fmt.Errorf("%s: %w", o.Key(log), err)
	}
	return next, err
}
