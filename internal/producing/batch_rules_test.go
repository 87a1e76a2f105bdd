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

func TestOlderTopicsAcceptWhatTheyDid(t *testing.T) {
	type records = []recordbatch.Record
	for _, c := range []struct {
		name         string
		codec        recordbatch.Codec
		records      records
		older, newer error
	}{
		{"large batch", recordbatch.Uncompressed, slices.Repeat(records{{Value: make([]byte, 1000)}}, 2), nil, topology.ErrTooLarge},
		{"large record", recordbatch.Uncompressed, records{{Value: make([]byte, 1001)}}, topology.ErrTooLarge, topology.ErrTooLarge},
		{"large record that compresses", recordbatch.LZ4, records{{Value: make([]byte, 5000)}}, nil, nil},
		{"tomorrow", recordbatch.Gzip, records{{Timestamp: time.Now().Add(24 * time.Hour).UnixMilli()}}, nil, recordbatch.ErrTimestamp},
	} {
		for _, at := range []struct {
			level       topology.FeatureLevel
			kafkaLimits bool
			want        error
		}{{topology.Level3, false, c.older}, {topology.Level4, false, c.older}, {topology.Level4, true, c.newer}} {
			p := &Producer{cfg: ProducerConfig{
				Coalescer: &Coalescer{cfg: CoalescerConfig{Now: time.Now}}, Topics: defaultLimits{}, MaxRequestBytes: 1 << 20,
				FeatureLevel: func() topology.FeatureLevel { return at.level },
			}}
			var b recordbatch.Builder
			b.Reset(0)
			b.SetCodec(c.codec)
			for i := range c.records {
				b.Append(&c.records[i])
			}
			topic, batch := &topology.Topic{KafkaLimits: at.kafkaLimits}, b.Seal(nil)
			in, err := new(recordbatch.Decoder).Import(nil, batch, p.kafkaLimits(topic, len(batch)), p.kafkaCodec(topic))
			if !errors.Is(err, at.want) || at.level < topology.Level4 && !in.Header.Native() {
				t.Errorf("%s, %+v: stored with codec %d, %v", c.name, at, in.Header.Codec(), err)
			}
		}
	}
}

func TestRejectionsNameTheirRule(t *testing.T) {
	for want, r := range map[string]recordbatch.Record{
		"the highest of 16 MiB":          {Value: make([]byte, 17<<20)}, // older brokers would escape it in JSON
		"message.timestamp.after.max.ms": {Timestamp: math.MaxInt64},
		"reserved for the broker":        {Headers: []recordbatch.RecordHeader{{Key: recordbatch.HiddenPrefix}}},
	} {
		p := &Producer{cfg: ProducerConfig{
			Coalescer: &Coalescer{cfg: CoalescerConfig{Now: time.Now}}, Topics: defaultLimits{},
			FeatureLevel: func() topology.FeatureLevel { return topology.Level3 },
		}}
		p.cfg.Coalescer.workspace.Limit = minWorkspace
		var b recordbatch.Builder
		b.Reset(0)
		b.SetCodec(recordbatch.Zstd)
		b.Append(&r)
		_, err := new(recordbatch.Decoder).Import(nil, b.Seal(nil), p.kafkaLimits(&topology.Topic{}, 0), recordbatch.AnyCodec)
		if err == nil || errors.Is(err, recordbatch.ErrCorrupt) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that mentions %q", err, want)
		}
	}
}
