package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"mime"
	"slices"
)

// itemsMedia is the media type of poll responses, whose items hold record batches as stored. See
// "Items of a poll" in docs/internals/formats.md.
const itemsMedia = "application/vnd.skein.recordbatch"

// itemsType is the content type as brokers spell it.
const itemsType = itemsMedia + "; framing=items"

// item holds consecutive records of one partition in a poll response.
type item struct {
	topic      []byte
	partition  int32
	generation uint32
	first      int64 // records outside [first, next) are not delivered
	next       int64
	deliveries int
	excluded   []byte   // offsets in [first, next) that are not delivered; ascending, 8 bytes each
	batches    []byte   // complete record batches
	decoded    []Record // replaces batches in a response with ConsumerConfig.Decode
}

var errItem = errors.New("client: malformed poll response")

const (
	itemFixed    = 4 + 4 + 8 + 8 + 2 + 2
	maxPartition = 1 << 20
)

// parseItem reads the item at the front of b, which it aliases, and returns what follows it.
func parseItem(b []byte) (it item, rest []byte, err error) {
	name := 0
	if len(b) > 0 {
		name = int(b[0])
	}
	if len(b) < 1+name+itemFixed {
		return it, nil, fmt.Errorf("%w: truncated item header of %d bytes", errItem, len(b))
	}
	it.topic, b = b[1:1+name], b[1+name:]
	partition := binary.BigEndian.Uint32(b)
	it.partition = int32(partition)
	it.generation = binary.BigEndian.Uint32(b[4:])
	it.first = int64(binary.BigEndian.Uint64(b[8:]))
	it.next = int64(binary.BigEndian.Uint64(b[16:]))
	it.deliveries = int(binary.BigEndian.Uint16(b[24:]))
	excluded := 8 * int(binary.BigEndian.Uint16(b[26:]))
	b = b[itemFixed:]
	if len(b) < excluded+4 {
		return it, nil, fmt.Errorf("%w: truncated item", errItem)
	}
	it.excluded, b = b[:excluded], b[excluded:]
	length := binary.BigEndian.Uint32(b)
	b = b[4:]
	switch {
	case len(it.topic) == 0 || partition >= maxPartition || it.first < 0 || it.next <= it.first || it.deliveries < 1:
		return it, nil, fmt.Errorf("%w: %q/%d, offsets %d to %d, delivery %d", errItem, it.topic, partition, it.first, it.next, it.deliveries)
	case uint64(length) > uint64(len(b)):
		return it, nil, fmt.Errorf("%w: item truncated to %d of %d bytes", errItem, len(b), length)
	}
	it.batches = b[:length:length]
	return it, b[length:], nil
}

// parseItems returns the items of a poll response.
func parseItems(body []byte) (items []item, _ error) {
	for len(body) > 0 {
		it, rest, err := parseItem(body)
		if err != nil {
			return nil, err
		}
		items = append(items, it)
		body = rest
	}
	return items, nil
}

// verifyItems verifies all batches of a poll response in place of the broker.
func verifyItems(body []byte) error {
	for len(body) > 0 {
		it, rest, err := parseItem(body)
		if err != nil {
			return err
		}
		if err := it.verify(); err != nil {
			return fmt.Errorf("%s/%d: %w", it.topic, it.partition, err)
		}
		body = rest
	}
	return nil
}

// verify checks the checksums, and the fields that they do not cover: the batches must have the
// item's generation, and consecutive offsets that include [first, next).
func (it *item) verify() error {
	next := it.first
	for b := it.batches; len(b) > 0; {
		h, err := parseBatch(b)
		if err != nil {
			return err
		}
		// The first batch may start early. If damage made it so, the offsets end too early as well.
		early := len(b) == len(it.batches) && h.base < next && next < h.base+int64(h.count)
		if h.base != next && !early || h.generation != it.generation {
			return fmt.Errorf("%w: offset %d and generation %d instead of %d and %d", errCorrupt, h.base, h.generation, next, it.generation)
		}
		next, b = h.base+int64(h.count), b[h.size:]
	}
	if next < it.next {
		return fmt.Errorf("%w: batches end at offset %d instead of %d", errCorrupt, next, it.next)
	}
	return nil
}

// excludes reports whether offset is in it.excluded.
func (it *item) excludes(offset int64) bool {
	for b := it.excluded; len(b) > 0; b = b[8:] {
		if int64(binary.BigEndian.Uint64(b)) == offset {
			return true
		}
	}
	return false
}

// filter returns the records of one of the item's batches that are delivered. It reuses the slice.
func (it *item) filter(records []Record) []Record {
	records = trim(records, it.first, it.next)
	if len(it.excluded) == 0 {
		return records
	}
	return slices.DeleteFunc(records, func(r Record) bool { return it.excludes(r.Offset) })
}

// trim returns the records of a batch whose offsets are in [first, next).
func trim(records []Record, first, next int64) []Record {
	for len(records) > 0 && records[0].Offset < first {
		records = records[1:]
	}
	for len(records) > 0 && records[len(records)-1].Offset >= next {
		records = records[:len(records)-1]
	}
	return records
}

// isItems reports whether a response with this content type holds items.
func isItems(contentType string) bool {
	if contentType == itemsType {
		return true
	}
	media, params, err := mime.ParseMediaType(contentType)
	return err == nil && media == itemsMedia && params["framing"] == "items"
}
