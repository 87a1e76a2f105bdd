package producing

import (
	"encoding/binary"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// What brokers send each other about produce. All integers are big-endian. A frame begins with its kind:
//
//	chunks: 1:1 | version:4 | topics:4 | topics × (id:16 | partitions:2 | length of name:1 | name) |
//	        chunks:4 | chunks × (topic index:4 | partition:2 | flags:1 | record bytes:4 | size:4) | the batches, one after the other
//	answer: 2:1 | chunks:4 | chunks × (code:1 | base offset:8 | version:4)
//
// Each batch carries producer id, epoch and sequence, but for stored batches of clients that have none. The name lets a leader find out about a topic that it does not know
// (T2). version is that of the generation that the frame is sent for. flags: 1 = an earlier attempt may have written it. Record bytes are those of keys,
// values and headers.
const (
	frameChunks      = 1
	frameAnswer      = 2
	frameKeyed       = 3
	frameKeyedAnswer = 4

	flagAgain = 1

	topicHead   = 16 + 2 + 1
	chunkHead   = 4 + 2 + 1 + 4 + 4
	resultBytes = 1 + 8 + 4
)

// encodeForward is a frame with chunks for a generation in pieces: the head, then the batches themselves.
func encodeForward(chunks []*chunk, version topology.Version) [][]byte {
	pieces := make([][]byte, 1, len(chunks)+1)
	var topics []*place
	index := make([]uint32, len(chunks))
	size := 1 + 4 + 4 + 4 + len(chunks)*chunkHead
next:
	for i, ch := range chunks {
		pieces = append(pieces, ch.sealed.Bytes)
		for j := len(topics) - 1; j >= 0; j-- {
			if topics[j].log.Topic == ch.place.log.Topic {
				index[i] = uint32(j)
				continue next
			}
		}
		index[i] = uint32(len(topics))
		topics = append(topics, ch.place)
		size += topicHead + len(ch.place.name)
	}
	b := append(make([]byte, 0, size), frameChunks)
	b = binary.BigEndian.AppendUint32(b, uint32(version))
	b = binary.BigEndian.AppendUint32(b, uint32(len(topics)))
	for _, t := range topics {
		b = append(b, t.log.Topic[:]...)
		b = binary.BigEndian.AppendUint16(b, uint16(t.partitions))
		b = append(b, byte(len(t.name)))
		b = append(b, t.name...)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(chunks)))
	for i, ch := range chunks {
		b = binary.BigEndian.AppendUint32(b, index[i])
		b = binary.BigEndian.AppendUint16(b, uint16(ch.place.log.Partition))
		flags := byte(0)
		if ch.doubt {
			flags |= flagAgain
		}
		b = append(b, flags)
		b = binary.BigEndian.AppendUint32(b, uint32(ch.bytes))
		b = binary.BigEndian.AppendUint32(b, uint32(len(ch.sealed.Bytes)))
	}
	pieces[0] = b
	return pieces
}

// receivedChunk is one chunk of a frame.
type receivedChunk struct {
	place *place
	again bool
	bytes uint32 // of its records
	batch []byte // aliases the frame
	head  recordbatch.Header
}

// frameReader takes a frame apart. Its methods give zero values once the frame has ended too early.
type frameReader struct {
	b      []byte
	failed bool
}

func (r *frameReader) bytes(n int) []byte {
	if r.failed || n < 0 || n > len(r.b) {
		r.failed = true
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *frameReader) u8() byte {
	if b := r.bytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *frameReader) u16() uint16 {
	if b := r.bytes(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (r *frameReader) u32() uint32 {
	if b := r.bytes(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *frameReader) u64() uint64 {
	if b := r.bytes(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// count reads how many things of at least so many bytes follow, and fails when the frame is too short for them: nothing
// is allocated from an unchecked length.
func (r *frameReader) count(atLeast int) int {
	n := r.u32()
	if uint64(n)*uint64(atLeast) > uint64(len(r.b)) {
		r.failed = true
		return 0
	}
	return int(n)
}

// topic reads id, partitions and name of a topic.
func (r *frameReader) topic() (place, error) {
	id := r.bytes(16)
	partitions, name := int(r.u16()), ""
	name = string(r.bytes(int(r.u8())))
	if r.failed {
		return place{}, fmt.Errorf("%w: truncated topic", errFrame)
	}
	if !token.ValidSize(partitions) {
		return place{}, fmt.Errorf("%w: a topic of %d partitions", errFrame, partitions)
	}
	if err := topology.CheckTopicName(name, false); err != nil {
		return place{}, fmt.Errorf("%w: %w", errFrame, err)
	}
	return place{log: topology.LogID{Topic: uuid.UUID(id)}, name: name, partitions: partitions}, nil
}

// at is the place of a partition of t.
func (t *place) at(p int) (*place, error) {
	if p >= t.partitions {
		return nil, fmt.Errorf("%w: partition %d of %d", errFrame, p, t.partitions)
	}
	c := *t
	c.log.Partition = topology.Partition(p)
	c.start = token.At(t.partitions, p)
	return &c, nil
}

// decodeForward reads a frame with chunks, and for which generation it was sent. Of each batch the header is checked; the
// checksum is left to the store. Errors: errFrame.
func decodeForward(frame []byte) ([]receivedChunk, topology.Version, error) {
	r := &frameReader{b: frame}
	if kind := r.u8(); kind != frameChunks {
		return nil, 0, fmt.Errorf("%w: kind %d", errFrame, kind)
	}
	version := topology.Version(r.u32())
	topics := make([]place, r.count(topicHead))
	for i := range topics {
		t, err := r.topic()
		if err != nil {
			return nil, 0, err
		}
		topics[i] = t
	}
	chunks := make([]receivedChunk, r.count(chunkHead+recordbatch.HeaderSize))
	sizes := make([]uint32, len(chunks))
	var last *place
	for i := range chunks {
		topic, partition, flags, size := r.u32(), int(r.u16()), r.u8(), r.u32()
		sizes[i] = r.u32()
		if r.failed || uint64(topic) >= uint64(len(topics)) {
			return nil, 0, fmt.Errorf("%w: batch %d has no topic", errFrame, i)
		}
		t := &topics[topic]
		if last == nil || last.log != (topology.LogID{Topic: t.log.Topic, Partition: topology.Partition(partition)}) {
			at, err := t.at(partition)
			if err != nil {
				return nil, 0, err
			}
			last = at
		}
		chunks[i] = receivedChunk{place: last, again: flags&flagAgain != 0, bytes: size}
	}
	for i := range chunks {
		c := &chunks[i]
		c.batch = r.bytes(int(sizes[i]))
		if r.failed {
			return nil, 0, fmt.Errorf("%w: truncated batch %d", errFrame, i)
		}
		h, err := recordbatch.ParseHeader(c.batch)
		if err != nil || h.Size() != len(c.batch) || h.ProducerID != noProducer && (h.ProducerID <= 0 || h.ProducerEpoch < 0 || h.BaseSequence < 0) {
			return nil, 0, fmt.Errorf("%w: invalid batch %d", errFrame, i)
		}
		c.head = h
	}
	if len(r.b) > 0 || r.failed {
		return nil, 0, fmt.Errorf("%w: trailing data after the last batch", errFrame)
	}
	return chunks, version, nil
}

// encodeAnswer is the answer to a frame with chunks.
func encodeAnswer(results []chunkResult) []byte {
	b := append(make([]byte, 0, 5+len(results)*resultBytes), frameAnswer)
	b = binary.BigEndian.AppendUint32(b, uint32(len(results)))
	for i := range results {
		r := &results[i]
		b = append(b, byte(r.code))
		b = binary.BigEndian.AppendUint64(b, uint64(r.base))
		b = binary.BigEndian.AppendUint32(b, uint32(r.version))
	}
	return b
}

// decodeAnswer reads an answer. Errors: errFrame.
func decodeAnswer(answer []byte) ([]chunkResult, error) {
	r := &frameReader{b: answer}
	if kind := r.u8(); kind != frameAnswer {
		return nil, fmt.Errorf("%w: response of kind %d", errFrame, kind)
	}
	results := make([]chunkResult, r.count(resultBytes))
	for i := range results {
		results[i] = chunkResult{code: resultCode(r.u8()), base: topology.Offset(r.u64()), version: topology.Version(r.u32())}
		if results[i].base < 0 {
			return nil, fmt.Errorf("%w: a negative offset", errFrame)
		}
	}
	if len(r.b) > 0 || r.failed {
		return nil, fmt.Errorf("%w: invalid response length", errFrame)
	}
	return results, nil
}
