package codec

import (
	"fmt"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
)

// fetchJSONEncoder encodes the records of a fetch as the JSON that follows FetchHeader.
type fetchJSONEncoder struct{ *core.Buffer }

func (fetchJSONEncoder) Cost(r *recordbatch.Record) int { return r.Bytes() + recordOverhead }

func (f fetchJSONEncoder) Append(r *core.RecordRun) int {
	for i := range r.Records {
		if len(f.Bytes) > 0 {
			f.Bytes = append(f.Bytes, ',')
		}
		f.Bytes = appendRecord(f.Bytes, &r.Records[i], f.DecodedAt(i))
	}
	return len(r.Records)
}

func (f fetchJSONEncoder) Finish() (string, [][]byte) {
	f.Bytes = append(f.Bytes, "]}\n"...)
	return JSONType, [][]byte{f.Bytes}
}

// FetchHeader returns the start of a JSON fetch response, up to its first record.
func FetchHeader(r *core.FetchRequest, p *core.FetchResult) []byte {
	h := make([]byte, 0, 256)
	h = append(h, `{"topic":`...)
	h = recordjson.AppendString(h, []byte(r.Topic.Name))
	h = strconv.AppendInt(append(h, `,"partition":`...), int64(r.Partition), 10)
	h = strconv.AppendInt(append(h, `,"start":`...), int64(p.LogStart), 10)
	h = strconv.AppendInt(append(h, `,"highWatermark":`...), int64(p.HighWatermark), 10)
	h = strconv.AppendInt(append(h, `,"next":`...), int64(p.Next), 10)
	if p.Withheld > 0 {
		h = fmt.Appendf(h, `,"withheld":%d`, p.Withheld)
	}
	h = append(h, `,"damaged":[`...)
	for i, d := range p.Damaged {
		if i > 0 {
			h = append(h, ',')
		}
		h = fmt.Appendf(h, `{"from":%d,"to":%d}`, d.From, d.To)
	}
	return append(h, `],"records":[`...)
}

// fetchBatchEncoder concatenates record batches as they are stored.
type fetchBatchEncoder struct{ batchEncoder }

func (f *fetchBatchEncoder) AppendBatch(r *core.BatchRun) bool {
	f.AddBatch(r)
	return true
}

func (f *fetchBatchEncoder) Finish() (string, [][]byte) { return BatchType, [][]byte{f.Bytes} }
