package bench

import (
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/binread"
)

// maxBatch bounds the uncompressed size of one item of a poll, in bytes.
const maxBatch = 64 << 20

// errPoll means a poll answer that does not follow docs/internals/wire.md 5.2.1.
var errPoll = errors.New("a poll answer that this client does not understand")

// delivery is a run of records of one partition.
type delivery struct {
	partition string
	first     int64
	values    [][]byte // alias the decoder's buffer until its next use
}

// pollDecoder decodes binary poll answers; its buffers are used again. Not safe for concurrent use.
type pollDecoder struct {
	zstd   *zstd.Decoder
	plain  []byte
	values [][]byte
}

func newPollDecoder() (*pollDecoder, error) {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBatch))
	if err != nil {
		return nil, fmt.Errorf("zstd: %w", err)
	}
	return &pollDecoder{zstd: d}, nil
}

func (d *pollDecoder) close() { d.zstd.Close() }

// decode calls each for the items of an answer in turn. Integers are big-endian:
//
//	items:2 | per item: token:8 | range:1 | version:4 | topic length:1 | topic | offset:8 | payload length:4 | payload
func (d *pollDecoder) decode(b []byte, each func(delivery)) error {
	if len(b) == 0 {
		return nil
	}
	r := binread.BigEndian{Rest: b}
	items := r.Uint16()
	if r.Failed {
		return fmt.Errorf("%w: it has %d bytes", errPoll, len(b))
	}
	for range items {
		token := int64(r.Uint64())
		r.Bytes(1 + 4) // range and version
		topic := string(r.Bytes(int(r.Uint8())))
		first, length := int64(r.Uint64()), r.Uint32()
		if r.Failed {
			return fmt.Errorf("%w: it ends within an item", errPoll)
		}
		payload := r.Bytes(int(length))
		if r.Failed {
			return fmt.Errorf("%w: it ends within a payload", errPoll)
		}
		if err := d.records(payload); err != nil {
			return fmt.Errorf("%s token %d offset %d: %w", topic, token, first, err)
		}
		each(delivery{partition: fmt.Sprintf("%s token %d", topic, token), first: first, values: d.values})
	}
	if len(r.Rest) != 0 {
		return fmt.Errorf("%w: %d bytes follow the last item", errPoll, len(r.Rest))
	}
	return nil
}

// records decodes a payload: timestamp:8 | length:4 | body, again and again.
func (d *pollDecoder) records(payload []byte) error {
	plain, err := d.zstd.DecodeAll(payload, d.plain[:0])
	if err != nil {
		return fmt.Errorf("%w: %w", errPoll, err)
	}
	d.plain = plain
	d.values = d.values[:0]
	for r := (binread.BigEndian{Rest: plain}); len(r.Rest) > 0; {
		r.Uint64() // timestamp
		d.values = append(d.values, r.Bytes(int(r.Uint32())))
		if r.Failed {
			return fmt.Errorf("%w: a payload ends within a record", errPoll)
		}
	}
	return nil
}

// deliveries gives the batches of a records answer in the same form. Records of a batch are dense here or cut into runs
// that are.
func deliveries(batches []apiclient.Batch, each func(delivery)) error {
	for _, b := range batches {
		var run delivery
		for _, r := range b.Records {
			value, err := r.Bytes()
			if err != nil {
				return fmt.Errorf("%s partition %d offset %d: %w", b.Topic, b.Partition, r.Offset, err)
			}
			if len(run.values) > 0 && r.Offset != run.first+int64(len(run.values)) {
				each(run)
				run = delivery{}
			}
			if len(run.values) == 0 {
				run = delivery{partition: fmt.Sprintf("%s partition %d", b.Topic, b.Partition), first: r.Offset}
			}
			run.values = append(run.values, value)
		}
		if len(run.values) > 0 {
			each(run)
		}
	}
	return nil
}
