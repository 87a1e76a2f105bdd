package records

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

const (
	decodePageBytes   = 128 << 10
	maxDecodePages    = 512
	maxDecodeAttempts = 8
)

// recordDecoder serves --decode. It reads records that name a schema a second time, decoded by the
// broker. That needs no access to the registry, which may be external or closed to the user.
type recordDecoder struct {
	client *apiclient.Client
	pages  map[client.TopicPartition][]apiclient.DecodedRecord // read ahead, in offset order
}

// decode returns a copy of r with its key and value as JSON, or r if they name no schema.
func (d *recordDecoder) decode(ctx context.Context, r *client.Record) (_ *client.Record, outcome core.DecodedRecord, _ error) {
	key, value := namesSchema(r, r.Key, schema.KeyHeader), namesSchema(r, r.Value, schema.ValueHeader)
	if !key && !value {
		return r, outcome, nil
	}
	found, err := d.find(ctx, client.TopicPartition{Topic: r.Topic, Partition: r.Partition}, r.Offset)
	if err != nil {
		return nil, outcome, fmt.Errorf("decode %s/%d at offset %d: %w", r.Topic, r.Partition, r.Offset, err)
	}
	const removed = "the record has just been removed from the log"
	decoded := *r
	if found.KeySchemaID != 0 {
		decoded.Key, outcome.Key.SchemaID = found.Key, found.KeySchemaID
	} else if key {
		outcome.Key.Error = cmp.Or(found.KeyDecodeError, removed)
	}
	if found.SchemaID != 0 {
		decoded.Value, outcome.Value.SchemaID = found.Value, found.SchemaID
	} else if value {
		outcome.Value.Error = cmp.Or(found.DecodeError, removed)
	}
	return &decoded, outcome, nil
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

// find returns the record at an offset, or the zero value if it no longer exists.
func (d *recordDecoder) find(ctx context.Context, p client.TopicPartition, offset int64) (none apiclient.DecodedRecord, err error) {
	page := d.pages[p]
	for len(page) > 0 && page[0].Offset < offset {
		page = page[1:]
	}
	if len(page) == 0 || page[0].Offset != offset {
		if page, err = d.read(ctx, p, offset); len(page) == 0 || page[0].Offset != offset {
			return none, err
		}
	}
	if d.pages == nil || len(d.pages) > maxDecodePages {
		d.pages = map[client.TopicPartition][]apiclient.DecodedRecord{}
	}
	if d.pages[p] = page[1:]; len(page) == 1 {
		delete(d.pages, p)
	}
	return page[0], nil
}

func (d *recordDecoder) read(ctx context.Context, p client.TopicPartition, offset int64) ([]apiclient.DecodedRecord, error) {
	pause := wait.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}
	for attempt := 1; ; attempt++ {
		// A signal lets the current poll be printed and committed.
		page, err := d.client.DecodedRecords(context.WithoutCancel(ctx), p.Topic, p.Partition, offset, decodePageBytes)
		switch {
		case apiclient.StatusOf(err) == http.StatusRequestedRangeNotSatisfiable:
			return nil, nil
		case err == nil, apiclient.OutcomeOf(err) == apiclient.Rejected, attempt == maxDecodeAttempts, !wait.Sleep(ctx, pause.Next(retryAfter(err))):
			return page, err
		}
	}
}

// decode applies --decode to a record, and warns about the first that cannot be decoded.
func (r *consumer) decode(ctx context.Context, record *client.Record) (_ *client.Record, err error) {
	if !r.flags.decode {
		return record, nil
	}
	r.decoder.client = r.client
	if record, r.decoded, err = r.decoder.decode(ctx, record); err != nil {
		return nil, err
	}
	if reason := cmp.Or(r.decoded.Value.Error, r.decoded.Key.Error); reason != "" {
		r.WarnOnce("decode", fmt.Sprintf("%s/%d at offset %d cannot be decoded (%q); such records are printed as stored, and --json gives each reason",
			record.Topic, record.Partition, record.Offset, reason))
	}
	return record, nil
}
