package codec

import (
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ReceiveJSON encodes the records that a queue has leased as a JSON array:
//
//	[{"receipt":"…","topic":"t","partition":0,"deliveries":1,"id":"…","offset":7,…}]
var ReceiveJSON = core.Encoding{MediaType: JSONType, New: func(b *core.Buffer) core.Encoder {
	b.Bytes = append(b.Bytes, '[')
	return receiveEncoder{b}
}}

type receiveEncoder struct{ *core.Buffer }

// leaseOverhead estimates the bytes that the receipt, the id and the location add to a record.
const leaseOverhead = 192

func (receiveEncoder) Cost(r *recordbatch.Record) int {
	return r.Bytes() + recordOverhead + leaseOverhead
}

func (f receiveEncoder) Append(r *core.RecordRun) int {
	b := f.Bytes
	if !f.Empty() {
		b = append(b, ',')
	}
	f.Items = append(f.Items, len(b))
	b = append(append(b, `{"receipt":"`...), r.Receipt...) // none of these needs escaping
	b = append(append(b, `","topic":"`...), r.Topic.Name...)
	b = strconv.AppendInt(append(b, `","partition":`...), int64(r.Partition), 10)
	b = strconv.AppendInt(append(b, `,"deliveries":`...), int64(r.Deliveries), 10)
	id := topology.NewJobID(r.Topic.Name, r.Partition, r.Records[0].Offset, r.Records[0].Timestamp)
	b = append(b, `,"id":"`...)
	b = append(id.Append(b), '"')
	f.Bytes = appendRecord(b, &r.Records[0], f.DecodedAt(0))
	f.Bytes[len(b)] = ',' // replaces the record's opening brace
	return 1
}

func (f receiveEncoder) Finish() (string, [][]byte) {
	f.Bytes = append(f.Bytes, "]\n"...)
	return JSONType, [][]byte{f.Bytes}
}
