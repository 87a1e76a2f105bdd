package console

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
)

// schemaWait is how long after its start a request still waits for the schema registry.
const schemaWait = 5 * time.Second

// decodedRecord is a record as the console shows and searches it: a key or value that has a schema is
// replaced by its JSON.
type decodedRecord struct {
	recordbatch.Record
	key, value decoding
}

type decoding struct {
	serde.Decoded
	storedBytes int
}

// decoder decodes the records of one request.
type decoder struct {
	*serde.Decoder
	deadline    time.Time
	unavailable bool // a record was left as stored because the registry did not respond
}

// decodeAll passes each record to visit, until that returns false.
func (d *decoder) decodeAll(ctx context.Context, topic string, records []recordbatch.Record, visit func(*decodedRecord) bool) {
	ctx, cancel := context.WithDeadline(ctx, d.deadline)
	defer cancel()
	var r decodedRecord
	scopes := serde.ScopesOf(topic)
	for i := range records {
		r.Record = records[i]
		r.Key, r.key = d.decode(ctx, scopes, &records[i], core.RecordKey)
		r.Value, r.value = d.decode(ctx, scopes, &records[i], core.RecordValue)
		if !visit(&r) {
			return
		}
	}
}

// decode returns a part of r as JSON, or else as stored.
func (d *decoder) decode(ctx context.Context, scopes serde.Scopes, r *recordbatch.Record, part core.RecordPart) ([]byte, decoding) {
	data := part.Of(r)
	result := decoding{d.Decode(ctx, nil, scopes, r, part), len(data)}
	if result.JSON != nil {
		data = result.JSON
	}
	d.unavailable = d.unavailable || errors.Is(result.Err, topology.ErrUnavailable)
	return data, result
}
