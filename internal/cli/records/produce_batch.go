package records

import (
	"context"
	"strconv"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
)

// batch is a request being built from the records of lines first to last.
type batch struct {
	p           *producer
	body        []byte
	count       int
	first, last inputLine
	lines       []inputLine   // of each record, if the broker converts them
	pending     []inputRecord // received, but not yet in a batch
}

// fill starts a new batch and adds records until it is full, the input pauses or ends, or ctx ends
// and all records already read are added. It reports whether more may follow. With
// --idempotency-key a pause does not close the batch, so that a rerun builds the same batches.
func (b *batch) fill(ctx context.Context, lines <-chan []inputRecord) (more bool) {
	b.body, b.lines, b.count = b.body[:0], b.lines[:0], 0
	var pause <-chan time.Time
	for open := true; open; {
		for ; len(b.pending) > 0 && !b.full(); b.pending = b.pending[1:] {
			b.add(&b.pending[0])
		}
		if b.full() {
			return true
		}
		if pause == nil && b.count > 0 && b.p.flags.idempotencyKey == "" {
			pause = time.After(produceLinger)
		}
		select {
		case b.pending, open = <-lines:
		case <-pause:
			return true
		case <-ctx.Done():
			if open = len(lines) > 0; open {
				b.pending = <-lines
			}
		}
	}
	return false
}

func (b *batch) full() bool {
	return b.count >= b.p.flags.batch || len(b.body) >= maxBatchBytes || (b.count > 0 && b.p.flags.whole)
}

func (b *batch) add(in *inputRecord) {
	if b.p.flags.whole && !b.p.flags.conditional {
		b.body = append(b.body, in.record.Value...)
	} else {
		b.encode(&in.record)
	}
	if b.count == 0 {
		b.first = in.line
	}
	if b.p.hasSchemas() {
		b.lines = append(b.lines, in.line)
	}
	b.last = in.line
	b.count++
}

// encode appends r as one line of the JSON record format.
func (b *batch) encode(r *client.Record) {
	b.body = append(b.body, '{')
	if r.Key != nil {
		b.body = append(b.body, `"key":`...)
		if b.p.flags.records && b.p.hasSchemas() {
			b.body = append(b.body, r.Key...) // see recordjson.Decoder.Schemas
		} else {
			b.body = apiclient.AppendKey(b.body, r.Key)
		}
		b.body = append(b.body, ',')
	}
	b.body = append(b.body, `"value":`...)
	b.body = apiclient.AppendText(b.body, r.Value)
	b.body = appendHeadersField(b.body, r.Headers)
	if !r.Timestamp.IsZero() {
		b.body = append(b.body, `,"timestamp":`...)
		b.body = strconv.AppendInt(b.body, r.Timestamp.UnixMilli(), 10)
	}
	b.body = append(b.body, "}\n"...)
}

// request returns the produce request for the batch.
func (b *batch) request(idempotencyKey string) apiclient.ProduceRequest {
	f := &b.p.flags
	r := apiclient.ProduceRequest{
		Topic: b.p.topic, Body: b.body, ContentType: apiclient.TypeRecords, IdempotencyKey: idempotencyKey,
		Receipts: b.p.wantsReceipts(), Schemas: f.schemas, Delay: f.delay,
	}
	if f.compression != "none" {
		r.Compression = f.compression
	}
	if f.partitionSet {
		r.Partition = new(int(f.partition))
	}
	if f.conditional {
		r.ExpectedOffset = &f.expectedOffset
	}
	if f.whole && !f.conditional {
		r.ContentType, r.Key = apiclient.TypeOpaque, f.key
		for _, h := range b.p.headers {
			r.Headers = append(r.Headers, apiclient.Header{Key: h.Name, Value: string(h.Value)})
		}
		if !b.p.timestamp.IsZero() {
			r.Timestamp = new(b.p.timestamp.UnixMilli())
		}
	}
	return r
}
