package fetch

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// expandingLog has one record of zeros at each offset, in lz4.
type expandingLog struct {
	Logs
	batch []byte
}

func newExpandingLog(valueBytes int) expandingLog {
	var b recordbatch.Builder
	b.Reset(0)
	b.SetCodec(recordbatch.LZ4)
	b.Append(&recordbatch.Record{Value: make([]byte, valueBytes)})
	return expandingLog{batch: b.Seal(nil)}
}

func (expandingLog) Info(topology.LogID) data.LogInfo { return data.LogInfo{HighWatermark: 100} }

func (l expandingLog) Read(_ topology.LogID, from topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	buf = append(buf[:0], l.batch...)
	recordbatch.SetPosition(buf, from, 1)
	h, err := recordbatch.ParseHeader(buf)
	return data.ReadResult{Batches: []data.Batch{{Header: h, Bytes: buf}}, Bytes: buf, Next: from + 1}, buf, err
}

type discardingEncoder struct{ core.Encoder }

func (discardingEncoder) AppendBatch(*core.BatchRun) bool { return true }
func (discardingEncoder) Finish() (string, [][]byte)      { return "", nil }

func TestPageEndsAfterConvertingItsShare(t *testing.T) {
	const perPage = 8
	rd := NewReader(Config{Logs: newExpandingLog(maxExpanded / perPage), Memory: 64 << 20})
	q := &core.FetchRequest{Topic: topology.Topic{Partitions: 1}}
	q.MaxBytes, q.MaxRecords = 2<<20, 100
	q.Encoding.New = func(*core.Buffer) core.Encoder { return discardingEncoder{} }
	res, body, err := rd.ReadPage(t.Context(), q, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Release()
	if res.Next != perPage {
		t.Errorf("the page has %d batches, want %d", res.Next, perPage)
	}
}

func TestCopyRecordWaitsForMemory(t *testing.T) {
	const size = 1 << 20
	l, topic := newExpandingLog(size), &topology.Topic{Partitions: 1}
	synctest.Test(t, func(t *testing.T) {
		rd := NewReader(Config{Logs: l, Memory: 4 * size})
		other := &Reservation{budget: rd.Memory}
		other.Resize(4 * size)
		if _, err := rd.CopyRecord(t.Context(), topic, 0, 7); !errors.Is(err, ErrNoMemory) {
			t.Fatalf("with a full budget: %v", err)
		}
		other.Release()
		r, err := rd.CopyRecord(t.Context(), topic, 0, 7)
		if err != nil || r.Offset != 7 || len(r.Value) != size || rd.Memory.Used() != 0 {
			t.Errorf("got offset %d with %d bytes, and %d bytes stay reserved: %v", r.Offset, len(r.Value), rd.Memory.Used(), err)
		}
	})
}
