package producing

import (
	"context"
	"fmt"
	"math"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file applies a topic's size limits, timestamp limits and compression.type to every protocol.

// codecOf returns the codec that a topic requires, or AnyCodec.
func codecOf(t *topology.Topic) recordbatch.Codec {
	return recordbatch.CodecNamed(t.Config.Rules().CompressionType())
}

// codecAt is codecOf for the batches that this broker builds.
func (c *Coalescer) codecAt(at *destination) recordbatch.Codec {
	p := c.producer.Load()
	if p == nil || at.internal {
		return recordbatch.AnyCodec
	}
	t, _ := p.cfg.Topics.Lookup(at.name)
	return codecOf(&t)
}

// kafkaLimits returns the limits on a Kafka client's batch.
//
// As in Kafka, the topic limits the batch as sent. Kafka has no limit on its expansion, but here
// brokers and native clients decompress whole batches. JSON may enlarge a key or header sixfold, so
// those have a lower limit.
func (p *Producer) kafkaLimits(t *topology.Topic) recordbatch.Limits {
	rules, maxBatch, maxRecord := t.Config.Rules(), p.cfg.Topics.MaxBatchBytes(*t), p.cfg.Topics.EffectiveMaxRecordBytes(*t)
	lowest, highest := p.timestampRange(rules, true)
	limits := recordbatch.Limits{
		Batch:            min(maxBatch, maxWriteBytes),
		Unpacked:         int(min(maxWriteBytes, max(maxReservation(&p.cfg.Coalescer.workspace), p.cfg.MaxRequestBytes))),
		KeyAndHeaders:    max(maxRecord, int(p.cfg.MaxRequestBytes), minRecordExpansion),
		RecordSource:     "the highest of 16 MiB, max-request-bytes and max.message.bytes",
		CompressedRecord: rules.MaxDecompressedRecordBytes(),
		MinTimestamp:     max(lowest, -recordjson.MaxTimestamp), Timestamp: min(highest, recordjson.MaxTimestamp),
		Keyed: t.Config.Compacts(), CheckHeader: checkKafkaHeader,
	}
	if limits.Unpacked < maxWriteBytes {
		limits.UnpackedSource = "memory-budget"
	}
	return limits
}

// minRecordExpansion is the size to which the key and headers of a Kafka client's record may always decompress.
const minRecordExpansion = 16 << 20

// nativeTimestamps returns the timestamp range for native clients, as in recordbatch.Limits.
func (p *Producer) nativeTimestamps(t *topology.Topic) (lowest, highest int64) {
	lowest, highest = p.timestampRange(t.Config.Rules(), false)
	return max(lowest, 0), highest
}

// timestampRange returns the timestamps that this broker's clock or that of its peers allows. A wrong
// clock would otherwise reject the records of every producer whose own is right.
func (p *Producer) timestampRange(rules topology.TopicRules, kafkaClient bool) (lowest, highest int64) {
	now := p.cfg.Coalescer.now()
	lowest, highest = rules.TimestampRange(now, kafkaClient)
	if p.cfg.ClockOffset == nil {
		return lowest, highest
	}
	peersLowest, peersHighest := rules.TimestampRange(now-p.cfg.ClockOffset().Milliseconds(), kafkaClient)
	return min(lowest, peersLowest), max(highest, peersHighest)
}

// checkTimestamps applies the topic's timestamp limits to the decoded records of req.
func (p *Producer) checkTimestamps(req *request) error {
	if req.topic.Config.Kafka == nil {
		return nil
	}
	lowest, highest := p.nativeTimestamps(&req.topic)
	if lowest == 0 && highest == math.MaxInt64 {
		return nil
	}
	for i := range req.records {
		if ms := req.records[i].Timestamp; ms != core.NoTimestamp && (ms < lowest || ms > highest) {
			return core.Invalid("record %d: timestamp %d: must be %d to %d (the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms)",
				i, ms, lowest, min(highest, recordjson.MaxTimestamp))
		}
	}
	return nil
}

// recodeBatches returns a body with the validated batches of req in the given codec, and points
// req.batches at it. Its memory is reserved until req is freed.
func (p *Producer) recodeBatches(ctx context.Context, req *request, to recordbatch.Codec) (*memory.Buffer, error) {
	size := 0
	for i := range req.batches {
		b := &req.batches[i]
		size += b.to - b.from + recordbatch.DecodedSize(b.head, req.encoded.Batches[b.from:b.to])
	}
	if err := req.reserve(ctx, 3*int64(min(size, p.maxUnpacked()))); err != nil {
		return nil, err
	}
	d := inspectors.Get().(*recordbatch.Decoder)
	defer freeInspector(d)
	body := memory.NewBuffer()
	body.Bytes = body.Bytes[:0]
	for i := range req.batches {
		b, from := &req.batches[i], len(body.Bytes)
		var err error
		body.Bytes, b.head, err = d.Recode(body.Bytes, b.head, req.encoded.Batches[b.from:b.to], to)
		if b.from, b.to = from, len(body.Bytes); err == nil && b.to > p.maxUnpacked() {
			err = fmt.Errorf("the batches exceed %d bytes (max-request-bytes) in the topic's compression.type: %w", p.maxUnpacked(), topology.ErrTooLarge)
		}
		if err != nil {
			body.Release()
			return nil, err
		}
	}
	return body, nil
}
