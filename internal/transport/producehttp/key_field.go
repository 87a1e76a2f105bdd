package producehttp

import (
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

const keyFieldParam = "keyField"

const warningNoKey = "keyField: record %d has no key, because field %.60q is not a string, number or boolean of up to %d bytes; " +
	"check the field's name, which is case-sensitive and has the form host or host.name; " +
	"if only some records lack it, add partitionKey as their key"

const warningLongKey = "keyField: record %d has partitionKey as its key, because field %.60q has more than %d bytes"

func (r *request) setKeyField(path string) error {
	if err := topology.CheckName(keyFieldParam, path); err != nil {
		return err
	}
	r.keyField = strings.Clone(path) // the fast path reuses the memory of the query
	return nil
}

// fieldKeys is a core.RecordSink that gives each record without a key the one in its keyField.
//
// A record whose field is missing or too long for a key gets fallback, which may be nil.
// Rejecting it would make a shipper drop the whole batch.
type fieldKeys struct {
	core.RecordSink
	req      *request
	fallback []byte
	limit    int // of a record with its key
	records  int
	warned   bool
}

// Add implements core.RecordSink.
func (f *fieldKeys) Add(rec recordbatch.Record) error {
	f.records++
	if rec.Key != nil {
		return f.RecordSink.Add(rec)
	}
	path := f.req.keyField
	key := recordjson.KeyField(rec.Value, path)
	isTooLong := len(key) > maxKeyBytes
	if isTooLong {
		key = nil
	}
	rec.Key = f.req.keyAsJSON(key)
	if key == nil {
		rec.Key = f.fallback
	}
	if rec.Key == nil {
		f.warnOnce(warningNoKey)
	} else if isTooLong {
		f.warnOnce(warningLongKey)
	}
	if size := rec.Bytes(); size > f.limit {
		return fmt.Errorf("record %d: %w", f.records, core.RecordTooLarge(size, f.limit))
	}
	return f.RecordSink.Add(rec)
}

func (f *fieldKeys) warnOnce(format string) {
	if !f.warned {
		f.warned = true
		f.req.warnOperator(fmt.Sprintf(format, f.records, f.req.keyField, maxKeyBytes))
	}
}
