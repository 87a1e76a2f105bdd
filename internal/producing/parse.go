package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/recordjson"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/units"
)

// Limits of a record besides its size.
const (
	maxKeyBytes        = 255
	maxHeaderNameBytes = 255
	maxRecordHeaders   = recordjson.MaxHeaders
	maxTimestamp       = recordjson.MaxTimestamp
)

// parse reserves memory for the records of the body and reads them. limit is the largest record.
// Records without a timestamp are untimed.
func (r *request) parse(ctx context.Context, limit int) error {
	r.copied = r.kind.hasKeys() || r.idempotencyKey != ""
	var extra int64
	if r.receipts {
		extra = int64(len(r.body)) // the body outlives its round while the receipts are sent
	}
	err := r.fill(ctx, extra, func() error { return r.addRecords(limit) })
	switch {
	case err == nil && len(r.records) == 0:
		return invalid("body: no records")
	case err == nil, errors.Is(err, topology.ErrTooLarge), errors.Is(err, topology.ErrBusy), errors.Is(err, topology.ErrInvalid):
		return err
	default:
		return invalid("%w", err)
	}
}

// addRecords makes one pass over the body.
func (r *request) addRecords(limit int) error {
	like := recordbatch.Record{Timestamp: r.timestamp, Key: r.key, Headers: r.headers}
	if len(r.headers) == 0 {
		like.Headers = nil
	}
	addValue := func(value []byte) error {
		rec := like
		rec.Value = value
		if r.kind.hasKeys() && rec.Key == nil {
			if key := recordjson.StringField(value, "partitionkey"); len(key) > 0 {
				rec.Key = key
			}
		}
		return r.addChecked(&rec, limit)
	}
	switch r.kind {
	case bodyLines, bodyTextLines:
		return r.addLines(r.body, like, limit, r.kind == bodyLines)
	case bodyFrames:
		return r.addMessages(r.body, like, limit, "body")
	case bodyRecords:
		return r.addJSONRecords(like, limit)
	case bodyArray, bodyEvents:
		return recordjson.Elements(r.body, addValue)
	default:
		return addValue(r.body)
	}
}

func (r *request) addJSONRecords(like recordbatch.Record, limit int) error {
	warned := false
	err := r.decoder.Decode(r.body, like, func(rec recordbatch.Record) error {
		if !warned && rec.Timestamp != like.Timestamp {
			warned = r.checkTimestamp(rec.Timestamp, time.Millisecond)
		}
		if r.traceHeaders > 0 && hasHeader(rec.Headers[r.traceHeaders:], "traceparent") {
			rec.Headers = rec.Headers[r.traceHeaders:] // the record's own trace context wins
		}
		err := r.addChecked(&rec, limit)
		if r.counting {
			r.decoder.Reset()
		}
		return err
	})
	if r.decoder.IgnoredDestination {
		r.warn(`the "topic" and "partition" fields of records are ignored; use the path and ?partition=`)
	}
	return err
}

func (r *request) addChecked(rec *recordbatch.Record, limit int) error {
	if r.kind.hasKeys() && len(rec.Key) > maxKeyBytes {
		return fmt.Errorf("key: %d bytes; the limit is %d", len(rec.Key), maxKeyBytes)
	}
	if size := rec.Bytes(); size > limit {
		return tooLarge(size, limit)
	}
	return r.add(rec)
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
