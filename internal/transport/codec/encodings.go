package codec

import (
	"github.com/skeinmq/skein/internal/core"
)

// JSONType is the media type of PollJSON and FetchJSON.
const JSONType = "application/json"

// Encodings of polls.
var (
	PollJSON        = core.Encoding{MediaType: JSONType, New: newJSONEncoder}
	PollRecordsJSON = core.Encoding{MediaType: RecordsType, New: newRecordsEncoder}
	PollBatches     = core.Encoding{MediaType: BatchType, New: newBatchEncoder}
)

// Encodings of fetches and streams.
var (
	FetchJSON    = core.Encoding{MediaType: JSONType, New: func(b *core.Buffer) core.Encoder { return fetchJSONEncoder{b} }}
	FetchBatches = core.Encoding{MediaType: BatchType, New: func(b *core.Buffer) core.Encoder { return &fetchBatchEncoder{batchEncoder{Buffer: b}} }}
	Events       = core.Encoding{MediaType: EventsType, New: newEventEncoder}
)

// Passthrough splits a peer's response into the parts that its encoder produced, without copying.
func Passthrough(contentType string, body []byte) core.Payload {
	if contentType == BinaryType {
		return core.Payload{ContentType: contentType, Parts: splitAtFrames(body, binaryHeads(body))}
	}
	return core.Payload{ContentType: contentType, Parts: [][]byte{body}}
}

// BatchType is the media type of concatenated record batches as stored (docs/internals/formats.md).
const BatchType = "application/vnd.skein.recordbatch"
