package fetch

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// oneRead is a log that fits in one read.
type oneRead struct {
	Logs
	result data.ReadResult
}

func (l oneRead) Info(topology.LogID) data.LogInfo { return data.LogInfo{HighWatermark: l.result.Next} }

func (l oneRead) Read(_ topology.LogID, _ topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	return l.result, buf, nil
}

func TestTimeSearchDecodesNoBatchAfterItsMatch(t *testing.T) {
	var b recordbatch.Builder
	b.Reset(1000)
	b.Append(&recordbatch.Record{Timestamp: 1000})
	batch := data.Batch{Bytes: b.Seal(nil)}
	logs := oneRead{result: data.ReadResult{Batches: []data.Batch{batch, batch, batch}, Next: 3}}
	s := timeSearch{rd: NewReader(Config{Logs: logs, Memory: 64 << 20}), topic: &topology.Topic{Partitions: 1}}
	decoded := 0
	_, err := s.read(t.Context(), 0, func(*data.Batch, []recordbatch.Record) bool {
		decoded++
		return decoded < 2
	})
	if err != nil || decoded != 2 {
		t.Errorf("decoded %d batches, want 2: %v", decoded, err)
	}
}
