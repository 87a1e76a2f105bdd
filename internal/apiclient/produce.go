package apiclient

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Content types of produce requests.
const (
	TypeRecords = "application/vnd.skein.records+json" // one JSON object per line: key, value, headers, timestamp
	TypeOpaque  = "application/octet-stream"           // the body is one record
)

// Header is a header of a record.
type Header struct{ Key, Value string }

// ProduceRequest is one request to store records.
type ProduceRequest struct {
	Topic          string
	TopicID        string // if set, the request fails unless the topic has this id; see IsTopicGone
	Partition      *int   // nil partitions by key
	ExpectedOffset *int64 // of the first record; optional
	ContentType    string
	Body           []byte
	Key            string   // partition key of all records; optional
	Timestamp      *int64   // of all records, ms since the epoch; nil means now
	Headers        []Header // of all records
	IdempotencyKey string   // optional
	Compression    string   // content encoding: "", "gzip" or "zstd"
	Receipts       bool
	Schemas        SchemaChoice
	Delay          time.Duration // of the delivery to queues; optional
}

// Receipt is the location of a stored record.
type Receipt struct {
	Topic      string `json:"topic"`
	Partition  int    `json:"partition"`
	Offset     int64  `json:"offset"`
	Generation int64  `json:"generation"`
	Timestamp  int64  `json:"timestamp"` // ms since the epoch
}

// ProduceResult holds the receipts, if requested, in record order. Duplicate means that an earlier
// request with the same idempotency key stored the records.
type ProduceResult struct {
	Receipts  []Receipt
	Duplicate bool
}

// Produce stores records. Use OutcomeOf to classify its error.
func (c *Client) Produce(ctx context.Context, r ProduceRequest) (ProduceResult, error) {
	q := r.Schemas.params()
	q["partitionKey"] = r.Key
	q["topicId"] = r.TopicID
	if r.Partition != nil {
		q["partition"] = strconv.Itoa(*r.Partition)
	}
	if r.ExpectedOffset != nil {
		q["expectedOffset"] = strconv.FormatInt(*r.ExpectedOffset, 10)
	}
	if r.Timestamp != nil {
		q["timestamp"] = strconv.FormatInt(*r.Timestamp*1000, 10)
	}
	if r.Delay > 0 {
		q["delay"] = r.Delay.String()
	}
	h := http.Header{"Content-Type": {r.ContentType}}
	for _, header := range r.Headers {
		h.Add("Skein-Header", header.Key+"="+header.Value)
	}
	if r.IdempotencyKey != "" {
		h.Set("Idempotency-Key", r.IdempotencyKey)
	}
	body, err := compress(r.Compression, r.Body)
	if err != nil {
		return ProduceResult{}, err
	}
	if r.Compression != "" {
		h.Set("Content-Encoding", r.Compression)
	}
	req := request{
		method: http.MethodPost, path: "/v1/topic/" + url.PathEscape(r.Topic) + "/messages",
		query: q.values(), header: h, body: body, idempotent: r.IdempotencyKey != "",
	}
	var receipts []Receipt
	if r.Receipts {
		req.accept, req.out = "application/json", &receipts
	}
	resp, err := c.do(ctx, req)
	if err != nil {
		return ProduceResult{}, err
	}
	return ProduceResult{Receipts: receipts, Duplicate: resp.header.Get("Skein-Duplicate") == "true"}, nil
}

func compress(encoding string, body []byte) ([]byte, error) {
	switch encoding {
	case "":
		return body, nil
	case "gzip":
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := w.Write(body)
		if err := cmp.Or(err, w.Close()); err != nil {
			return nil, fmt.Errorf("gzip: %w", err)
		}
		return b.Bytes(), nil
	case "zstd":
		enc, err := zstdEncoder()
		if err != nil {
			return nil, fmt.Errorf("zstd: %w", err)
		}
		return enc.EncodeAll(body, nil), nil
	}
	return nil, fmt.Errorf("unknown compression %q", encoding)
}

// zstdEncoder is created lazily and shared, because its tables are large.
var zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
})
