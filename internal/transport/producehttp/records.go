package producehttp

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// Limits of a record besides its size.
const maxKeyBytes = 255

// Decode makes one pass over the body.
func (r *request) Decode(to core.RecordSink, limit int) error {
	like := recordbatch.Record{Timestamp: r.timestamp, Key: r.key, Headers: r.headers}
	if len(r.headers) == 0 {
		like.Headers = nil
	}
	if c := r.converter; c != nil {
		c.RecordSink, c.limit, c.records, c.kept = to, limit, 0, 0
		to, limit = c, math.MaxInt // the limits apply to the converted records
		r.decoder.Schemas, like.Key = true, r.keyAsJSON(like.Key)
	}
	if r.keyField != "" {
		to = &fieldKeys{RecordSink: to, req: r, fallback: like.Key, limit: limit}
		like.Key = nil
	}
	addValue := func(value []byte) error {
		rec := like
		rec.Value = value
		if r.kind.hasKeys() && rec.Key == nil {
			if key := recordjson.StringField(value, "partitionkey"); len(key) > 0 {
				rec.Key = r.keyAsJSON(key)
			}
		}
		return r.addChecked(to, &rec, limit)
	}
	switch r.kind {
	case bodyLines, bodyTextLines:
		return decodeLines(to, r.body, like, limit, r.kind == bodyLines && r.split != splitLines)
	case bodyFrames:
		return ingest.DecodeMessages(to, r.body, like, limit, "body")
	case bodyBatches:
		return r.checkBatchOptions()
	case bodyRecords:
		return r.decodeJSONRecords(to, like, limit)
	case bodyArray, bodyEvents:
		return recordjson.Elements(r.body, addValue)
	case bodyValues:
		return recordjson.Values(r.body, addValue)
	case bodyProxyJSON, bodyProxyBinary:
		return r.decodeProxyRecords(to, like, limit)
	default:
		return addValue(r.body)
	}
}

func (r *request) decodeJSONRecords(to core.RecordSink, like recordbatch.Record, limit int) error {
	warned := false
	err := r.decoder.Decode(r.body, like, func(rec recordbatch.Record) error {
		if !warned && rec.Timestamp != like.Timestamp {
			warned = r.checkTimestamp(rec.Timestamp, time.Millisecond)
		}
		r.preferOwnTrace(&rec)
		if err := checkDelayHeaders(rec.Headers); err != nil {
			return err
		}
		err := r.addChecked(to, &rec, limit)
		if r.decoded++; to.Discarding() {
			r.decoder.Reset()
		}
		return err
	})
	if r.decoder.IgnoredDestination {
		r.warn(`the "topic" and "partition" fields of records are ignored; use the path and ?partition=`)
	}
	return err
}

// preferOwnTrace removes the request's trace context from a record that has its own.
func (r *request) preferOwnTrace(rec *recordbatch.Record) {
	if r.traceHeaders > 0 && hasHeader(rec.Headers[r.traceHeaders:], "traceparent") {
		rec.Headers = rec.Headers[r.traceHeaders:]
	}
}

func (r *request) addChecked(to core.RecordSink, rec *recordbatch.Record, limit int) error {
	if r.kind.hasKeys() && r.converter == nil && len(rec.Key) > maxKeyBytes {
		return fmt.Errorf("key: %d bytes; the limit is %d", len(rec.Key), maxKeyBytes)
	}
	if size := rec.Bytes(); size > limit {
		return core.RecordTooLarge(size, limit)
	}
	return to.Add(*rec)
}

// warn records a warning for the response.
func (r *request) warn(text string) { r.warnings = append(r.warnings, text) }

// checkTimestamp warns about a timestamp that is probably in another unit, and reports whether it did.
func (r *request) checkTimestamp(n int64, unit time.Duration) bool {
	warning := units.EpochWarning(n, unit)
	if warning != "" {
		r.warn("timestamp " + warning)
	}
	return warning != ""
}

func hasHeader(headers []recordbatch.RecordHeader, name string) bool {
	return slices.ContainsFunc(headers, func(h recordbatch.RecordHeader) bool { return h.Key == name })
}

// checkBatchOptions rejects options that do not go with encoded batches.
func (r *request) checkBatchOptions() error {
	switch {
	case r.Delay != nil:
		return core.Invalid("delay: not allowed with %s; give each record the header skein-delay", typeBatches)
	case !r.HasPartition && r.encoded.BatchPartitions == nil:
		return core.Invalid("query: %s requires the partition parameter", typeBatches)
	case r.key != nil || r.timestamp != core.NoTimestamp || len(r.headers) > 0 || r.keepHeaders != nil:
		return core.Invalid("request: %s carries the key, timestamp and headers in each record; partitionKey, timestamp, keepHeaders and Skein-Header are not allowed", typeBatches)
	case r.ExpectedOffset != nil:
		return core.Invalid("expectedOffset: not supported with record batches; send the records as JSON")
	}
	return nil
}

// Fingerprint implements core.RecordSource. Derived headers are left out, because a retry has a new
// traceparent.
func (r *request) Fingerprint() (int, []recordbatch.Record) {
	kind := r.kind
	if kind == bodyEvent {
		kind = bodyOpaque // stored fingerprints do not tell the two apart
	}
	r.fingerprint[0] = recordbatch.Record{Timestamp: r.timestamp, Key: r.key, Headers: r.headers[r.derivedHeaders:], Value: r.body}
	content := r.fingerprint[:]
	if r.keyField != "" {
		content = append(content, recordbatch.Record{Key: []byte(keyFieldParam), Value: []byte(r.keyField)})
	}
	if r.converter != nil { // the JSON counts, so that a retry matches after the latest schema has changed
		schemas := recordbatch.Record{Value: r.schemas.appendTo(nil)}
		// Under another key schema, a partition may get as many records as before, but different ones.
		if key := r.converter.encoder.key; key.Encoder != nil && !r.SameKey && !r.HasPartition {
			schemas.Key = strconv.AppendInt(nil, int64(key.id), 10)
		}
		content = append(content, schemas)
	}
	return int(kind), content
}
