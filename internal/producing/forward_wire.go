package producing

import (
	"encoding/binary"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// Produce frames between brokers. Integers are big-endian, and the first byte is the kind:
//
//	batches: 1:1 | version:4 | topics:4 | topics × (id:16 | layout:2 | length of name:1 | name) |
//	        batches:4 | batches × (topic index:4 | partition:2 | flags:1 | record bytes:4 | size:4) | the batches, one after the other
//	results: 2:1 | batches:4 | batches × (code:1 | base offset:8 | version:4)
//
// Each batch carries a producer ID, epoch and sequence, except client batches that have none. The
// name lets the leader fetch an unknown topic (T2). version is the addressed generation. Flag 1
// means that an earlier attempt may have written the batch. Flag 2 means that an earlier frame was
// in flight. Flag 4 means that the size is followed by the partition count:2 by which the batch was placed.
// Other flags are ignored. Record bytes count keys, values and headers.
const (
	frameBatches            = 1
	frameResults            = 2
	frameIdempotent         = 3
	frameIdempotentResult   = 4
	frameIdempotentV2       = 5
	frameSharedKey          = 6
	frameJoint              = 7
	frameResultsOverlapping = 8 // frameResults from a leader that overlaps its commits

	flagAgain   = 1
	flagFollows = 2
	flagPlaced  = 4

	topicHead   = 16 + 2 + 1
	batchHead   = 4 + 2 + 1 + 4 + 4
	resultBytes = 1 + 8 + 4
)

// encodeForward returns a frame as a header followed by the batches, which are not copied.
func encodeForward(batches []*batch, version topology.Version) [][]byte {
	pieces := make([][]byte, 1, len(batches)+1)
	var topics []*destination
	index := make([]uint32, len(batches))
	size := 1 + 4 + 4 + 4 + len(batches)*batchHead
next:
	for i, rb := range batches {
		pieces = append(pieces, rb.sealed.Bytes)
		for j := len(topics) - 1; j >= 0; j-- {
			if topics[j].log.Topic == rb.dest.log.Topic {
				index[i] = uint32(j)
				continue next
			}
		}
		index[i] = uint32(len(topics))
		topics = append(topics, rb.dest)
		size += topicHead + len(rb.dest.name)
	}
	b := append(make([]byte, 0, size), frameBatches)
	b = binary.BigEndian.AppendUint32(b, uint32(version))
	b = binary.BigEndian.AppendUint32(b, uint32(len(topics)))
	for _, t := range topics {
		b = append(b, t.log.Topic[:]...)
		b = binary.BigEndian.AppendUint16(b, uint16(t.layout))
		b = append(b, byte(len(t.name)))
		b = append(b, t.name...)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(batches)))
	for i, rb := range batches {
		b = binary.BigEndian.AppendUint32(b, index[i])
		b = binary.BigEndian.AppendUint16(b, uint16(rb.dest.log.Partition))
		flags := byte(0)
		if rb.inDoubt {
			flags |= flagAgain
		}
		if rb.follows {
			flags |= flagFollows
		}
		if rb.placedWith > 0 {
			flags |= flagPlaced
		}
		b = append(b, flags)
		b = binary.BigEndian.AppendUint32(b, uint32(rb.bytes))
		b = binary.BigEndian.AppendUint32(b, uint32(len(rb.sealed.Bytes)))
		if rb.placedWith > 0 {
			b = binary.BigEndian.AppendUint16(b, uint16(rb.placedWith))
		}
	}
	pieces[0] = b
	return pieces
}

// readTopic reads a topic's ID, partition count and name.
func readTopic(r *binread.BigEndian) (destination, error) {
	id := r.Bytes(16)
	layout, name := topology.Layout(r.Uint16()), ""
	name = string(r.Bytes(int(r.Uint8())))
	if r.Failed {
		return destination{}, fmt.Errorf("%w: truncated topic", errFrame)
	}
	if !layout.Valid() {
		return destination{}, fmt.Errorf("%w: topic layout %d", errFrame, layout)
	}
	if err := topology.CheckTopicName(name, false); err != nil {
		return destination{}, fmt.Errorf("%w: %w", errFrame, err)
	}
	return destination{log: topology.LogID{Topic: uuid.UUID(id)}, name: name, layout: layout}, nil
}

// at returns the destination of partition p of t's topic.
func (t *destination) at(p int) (*destination, error) {
	if !t.layout.Places(topology.Partition(p)) {
		return nil, fmt.Errorf("%w: partition %d", errFrame, p)
	}
	c := *t
	c.log.Partition = topology.Partition(p)
	c.start = t.layout.Token(topology.Partition(p))
	return &c, nil
}

// decodeForward parses a frame into batches and their encodings, which alias the frame. It validates
// batch headers and leaves checksums to the store. Errors wrap errFrame.
func decodeForward(frame []byte) (batches []*batch, encodings [][]byte, _ error) {
	r := &binread.BigEndian{Rest: frame}
	if kind := r.Uint8(); kind != frameBatches {
		return nil, nil, fmt.Errorf("%w: kind %d", errFrame, kind)
	}
	version := topology.Version(r.Uint32())
	topics := make([]destination, r.Count(topicHead))
	for i := range topics {
		t, err := readTopic(r)
		if err != nil {
			return nil, nil, err
		}
		topics[i] = t
	}
	batches = make([]*batch, r.Count(batchHead+recordbatch.HeaderSize))
	sizes := make([]uint32, len(batches))
	var last *destination
	for i := range batches {
		topic, partition, flags, size := r.Uint32(), int(r.Uint16()), r.Uint8(), r.Uint32()
		sizes[i] = r.Uint32()
		if r.Failed || uint64(topic) >= uint64(len(topics)) {
			return nil, nil, fmt.Errorf("%w: batch %d has no topic", errFrame, i)
		}
		t := &topics[topic]
		if last == nil || last.log != (topology.LogID{Topic: t.log.Topic, Partition: topology.Partition(partition)}) {
			at, err := t.at(partition)
			if err != nil {
				return nil, nil, err
			}
			last = at
		}
		batches[i] = &batch{dest: last, inDoubt: flags&flagAgain != 0, follows: flags&flagFollows != 0, bytes: int64(size), sentFor: version}
		if flags&flagPlaced != 0 {
			batches[i].placedWith = int(r.Uint16())
		}
	}
	encodings = make([][]byte, len(batches))
	for i, rb := range batches {
		encodings[i] = r.Bytes(int(sizes[i]))
		if r.Failed {
			return nil, nil, fmt.Errorf("%w: truncated batch %d", errFrame, i)
		}
		h, err := recordbatch.ParseHeader(encodings[i])
		if err != nil || h.Size() != len(encodings[i]) || h.ProducerID != noProducer && (h.ProducerID <= 0 || h.ProducerEpoch < 0 || h.BaseSequence < 0) {
			return nil, nil, fmt.Errorf("%w: invalid batch %d", errFrame, i)
		}
		rb.records = int(h.Records)
		rb.sequenced = h.ProducerID != noProducer
		if rb.placedWith == 0 && rb.sequenced && dedup.IsBrokerID(h.ProducerID) {
			rb.placedWith = placedInitially
		}
	}
	if len(r.Rest) > 0 || r.Failed {
		return nil, nil, fmt.Errorf("%w: trailing data after the last batch", errFrame)
	}
	return batches, encodings, nil
}

// encodeResults encodes the response to a frame of batches.
func encodeResults(results []batchResult) []byte {
	b := append(make([]byte, 0, 5+len(results)*resultBytes), frameResults)
	b = binary.BigEndian.AppendUint32(b, uint32(len(results)))
	for i := range results {
		r := &results[i]
		b = append(b, byte(r.code))
		b = binary.BigEndian.AppendUint64(b, uint64(r.base))
		b = binary.BigEndian.AppendUint32(b, uint32(r.version))
	}
	return b
}

// decodeResults parses the response to a frame of batches. Errors wrap errFrame.
func decodeResults(response []byte) ([]batchResult, error) {
	r := &binread.BigEndian{Rest: response}
	if kind := r.Uint8(); kind != frameResults && kind != frameResultsOverlapping {
		return nil, fmt.Errorf("%w: response of kind %d", errFrame, kind)
	}
	results := make([]batchResult, r.Count(resultBytes))
	for i := range results {
		results[i] = batchResult{code: resultCode(r.Uint8()), base: topology.Offset(r.Uint64()), version: topology.Version(r.Uint32())}
		if results[i].base < 0 {
			return nil, fmt.Errorf("%w: a negative offset", errFrame)
		}
	}
	if len(r.Rest) > 0 || r.Failed {
		return nil, fmt.Errorf("%w: invalid response length", errFrame)
	}
	return results, nil
}
