package producing

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// defaultLimits are the Topics of a broker with a max-record-bytes of 1,000.
type defaultLimits struct{ Topics }

func (defaultLimits) EffectiveMaxRecordBytes(topology.Topic) int { return 1000 }
func (defaultLimits) MaxBatchBytes(t topology.Topic) int         { return t.Config.MaxBatchBytes(1000) }

// The limits do not depend on the stored Topic.KafkaLimits.
func TestKafkaLimitsApplyToEveryTopic(t *testing.T) {
	type records = []recordbatch.Record
	p := &Producer{cfg: ProducerConfig{
		Coalescer: &Coalescer{cfg: CoalescerConfig{Now: time.Now}}, Topics: defaultLimits{}, MaxRequestBytes: 1 << 20,
	}}
	for _, c := range []struct {
		name    string
		codec   recordbatch.Codec
		records records
		want    error
	}{
		{"large batch", recordbatch.Uncompressed, slices.Repeat(records{{Value: make([]byte, 1000)}}, 2), topology.ErrTooLarge},
		{"large record", recordbatch.Uncompressed, records{{Value: make([]byte, 1001)}}, topology.ErrTooLarge},
		{"large record that compresses", recordbatch.LZ4, records{{Value: make([]byte, 5000)}}, nil},
		{"tomorrow", recordbatch.Gzip, records{{Timestamp: time.Now().Add(24 * time.Hour).UnixMilli()}}, recordbatch.ErrTimestamp},
	} {
		var b recordbatch.Builder
		b.Reset(0)
		b.SetCodec(c.codec)
		for i := range c.records {
			b.Append(&c.records[i])
		}
		_, err := new(recordbatch.Decoder).Import(nil, b.Seal(nil), p.kafkaLimits(&topology.Topic{}), recordbatch.AnyCodec)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestRejectionsNameTheirRule(t *testing.T) {
	for want, r := range map[string]recordbatch.Record{
		"the highest of 16 MiB":          {Key: make([]byte, 17<<20)},
		"message.timestamp.after.max.ms": {Timestamp: math.MaxInt64},
		"reserved for the broker":        {Headers: []recordbatch.RecordHeader{{Key: recordbatch.HiddenPrefix}}},
	} {
		p := &Producer{cfg: ProducerConfig{
			Coalescer: &Coalescer{cfg: CoalescerConfig{Now: time.Now}}, Topics: defaultLimits{},
		}}
		p.cfg.Coalescer.workspace.Limit = minWorkspace
		var b recordbatch.Builder
		b.Reset(0)
		b.SetCodec(recordbatch.Zstd)
		b.Append(&r)
		limits := p.kafkaLimits(&topology.Topic{})
		limits.Batch = maxWriteBytes
		_, err := new(recordbatch.Decoder).Import(nil, b.Seal(nil), limits, recordbatch.AnyCodec)
		if err == nil || errors.Is(err, recordbatch.ErrCorrupt) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that mentions %q", err, want)
		}
	}
}
