package records

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

const (
	decodePageBytes   = 128 << 10
	maxDecodePages    = 512
	maxDecodeAttempts = 8
)

// decode applies --decode to a record that names a schema: it sets r.decoded, and returns a copy with
// the key and value as JSON. It warns about the first record that cannot be decoded.
//
// The record is read a second time, decoded by the broker. That needs no access to the registry,
// which may be external or closed to the user.
func (r *consumer) decode(ctx context.Context, record *client.Record) (*client.Record, error) {
	if !r.flags.decode {
		return record, nil
	}
	r.decoded = core.DecodedRecord{}
	key, value := namesSchema(record, record.Key, schema.KeyHeader), namesSchema(record, record.Value, schema.ValueHeader)
	if !key && !value {
		return record, nil
	}
	found, err := r.findDecoded(ctx, client.TopicPartition{Topic: record.Topic, Partition: record.Partition}, record.Offset)
	if err != nil {
		return nil, fmt.Errorf("decode %s/%d at offset %d: %w", record.Topic, record.Partition, record.Offset, err)
	}
	const removed = "the record has just been removed from the log"
	decoded := *record
	if found.KeySchemaID != 0 {
		decoded.Key, r.decoded.Key.SchemaID = found.Key, found.KeySchemaID
	} else if key {
		r.decoded.Key.Error = cmp.Or(found.KeyDecodeError, removed)
	}
	if found.SchemaID != 0 {
		decoded.Value, r.decoded.Value.SchemaID = found.Value, found.SchemaID
	} else if value {
		r.decoded.Value.Error = cmp.Or(found.DecodeError, removed)
	}
	if reason := cmp.Or(r.decoded.Value.Error, r.decoded.Key.Error); reason != "" {
		r.WarnOnce("decode", fmt.Sprintf("%s/%d at offset %d cannot be decoded (%q); such records are printed as stored, and --json gives each reason",
			record.Topic, record.Partition, record.Offset, reason))
	}
	return &decoded, nil
}

// namesSchema reports whether data, the key or the value of r, names a schema itself or in a header.
func namesSchema(r *client.Record, data []byte, headerName string) bool {
	var header []byte
	for _, h := range r.Headers {
		if h.Name == headerName {
			header = h.Value
		}
	}
	_, ok := schema.ParseFrame(data, header)
	return ok
}

// findDecoded returns the record at an offset, or the zero value if it no longer exists.
func (r *consumer) findDecoded(ctx context.Context, p client.TopicPartition, offset int64) (none apiclient.DecodedRecord, err error) {
	page := r.pages[p]
	for len(page) > 0 && page[0].Offset < offset {
		page = page[1:]
	}
	if len(page) == 0 || page[0].Offset != offset {
		if page, err = r.readDecoded(ctx, p, offset); len(page) == 0 || page[0].Offset != offset {
			return none, err
		}
	}
	if r.pages == nil || len(r.pages) > maxDecodePages {
		r.pages = map[client.TopicPartition][]apiclient.DecodedRecord{}
	}
	if r.pages[p] = page[1:]; len(page) == 1 {
		delete(r.pages, p)
	}
	return page[0], nil
}

func (r *consumer) readDecoded(ctx context.Context, p client.TopicPartition, offset int64) ([]apiclient.DecodedRecord, error) {
	pause := wait.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}
	for attempt := 1; ; attempt++ {
		// A signal lets the current poll be printed and committed.
		page, err := r.client.DecodedRecords(context.WithoutCancel(ctx), p.Topic, p.Partition, offset, decodePageBytes)
		switch {
		case apiclient.StatusOf(err) == http.StatusRequestedRangeNotSatisfiable:
			return nil, nil
		case err == nil, apiclient.OutcomeOf(err) == apiclient.Rejected, attempt == maxDecodeAttempts, !wait.Sleep(ctx, pause.Next(retryAfter(err))):
			return page, err
		}
	}
}
