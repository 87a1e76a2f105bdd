package codec

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// RecordJSON encodes a single record as a JSON object, for a response that embeds it.
var RecordJSON = core.Encoding{MediaType: JSONType, New: func(b *core.Buffer) core.Encoder { return recordEncoder{b} }}

type recordEncoder struct{ *core.Buffer }

func (recordEncoder) Cost(r *recordbatch.Record) int { return r.Bytes() + recordOverhead }

func (f recordEncoder) Append(r *core.RecordRun) int {
	f.Items = append(f.Items, len(f.Bytes))
	f.Bytes = appendRecord(f.Bytes, &r.Records[0], f.DecodedAt(0))
	return 1
}

func (f recordEncoder) Finish() (string, [][]byte) { return JSONType, [][]byte{f.Bytes} }
