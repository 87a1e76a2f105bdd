package console

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
)

// LatestSchemas looks up schemas without checking permissions. As in the HTTP API, a client that may write
// to a topic may use its subjects.
type LatestSchemas interface {
	Latest(ctx context.Context, subject string) (core.SchemaVersion, *schema.Schema, error)
}

// produceView has the topic's latest schemas. One that is absent is nil.
type produceView struct {
	Key, Value *schema.Schema
	TopicID    uuid.UUID
	Warning    error // why a schema is unknown

	// KeyAs and ValueAs are the selected encodings. KeyAs is empty if there is no choice.
	KeyAs, ValueAs string
}

// HasProtobuf reports whether the form needs a field for the message name.
func (v produceView) HasProtobuf() bool { return v.Value != nil && v.Value.Format() == schema.Protobuf }

// OffersSchema reports whether the value can be sent with a schema. A form keeps that choice when the schema
// is unknown or gone, because as text it would store its JSON unencoded.
func (v produceView) OffersSchema() bool {
	return v.Value != nil || v.Warning != nil || v.ValueAs == "schema"
}

// Label names the choice of a schema, which may be nil.
func (produceView) Label(s *schema.Schema) string {
	if s == nil {
		return "The topic's schema (enter JSON)"
	}
	return formatName(s.Format()) + " (enter JSON)"
}

func showProduce(r *request) (any, error) {
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	if err := r.authorize(core.OpWrite, core.ResourceTopic, r.Get("topic")); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.ctx, schemaWait)
	defer cancel()
	v := produceView{TopicID: t.ID}
	latest := func(part string) *schema.Schema {
		_, s, err := r.Schemas.Latest(ctx, r.Get("topic")+"-"+part)
		if err != nil && !errors.Is(err, topology.ErrNotFound) {
			v.Warning = err
		}
		return s
	}
	v.Key, v.Value = latest("key"), latest("value")
	v.KeyAs = r.Get("keyAs")
	v.ValueAs = r.Get("as")
	if v.KeyAs == "" && (v.Key != nil || v.Warning != nil) {
		v.KeyAs = "schema"
		if r.isPost() { // the form had no such field, so its key is text
			v.KeyAs = "text"
		}
	}
	return v, nil
}

// encode converts the JSON of the key or the value by the topic's latest schema for that part.
func encode(r *request, part, message string, document []byte) ([]byte, error) {
	if err := r.authorize(core.OpWrite, core.ResourceTopic, r.Get("topic")); err != nil {
		return nil, err
	}
	v, s, err := r.Schemas.Latest(r.ctx, r.Get("topic")+"-"+part)
	if err != nil {
		return nil, fmt.Errorf("schema of the %s: %w", part, err)
	}
	var framed []byte
	encoder, err := s.Encoder(v.ID, message)
	if err == nil {
		framed, err = encoder.Encode(nil, document, serde.MaxDecodedBytes)
	}
	if err != nil && s.Stale() != nil {
		return nil, fmt.Errorf("%s: %v; a newer version may exist: %w", part, err, s.Stale())
	}
	if err != nil {
		return nil, core.Invalid("%s: %v", part, err)
	}
	return framed, nil
}

func produce(r *request) (string, error) {
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, r.Get("topic"))
	if err != nil {
		return "", err
	}
	if err := r.checkShown(t.ID); err != nil {
		return "", err
	}
	rec, err := readRecord(r)
	if err == nil && r.Get("keyAs") == "schema" && rec.Key != nil {
		rec.Key, err = encode(r, "key", "", rec.Key)
		rec.DropHeader(schema.KeyHeader) // it would override the id before the data
	}
	if err == nil && r.Get("as") == "schema" {
		rec.Value, err = encode(r, "value", r.typed("message"), rec.Value)
		rec.DropHeader(schema.ValueHeader)
	}
	if err != nil {
		return "", err
	}
	for _, h := range rec.Headers {
		if err := topology.CheckDelayHeader(h.Key, h.Value); err != nil {
			return "", core.Invalid("header %s: %w", h.Key, err)
		}
	}
	req := &core.AppendRequest{
		Topic: t.Name, TopicID: t.ID, Records: core.Records{rec}, IdempotencyKey: r.idempotencyKey(), SpreadKeyless: true, WantReceipts: true,
	}
	if p, err := r.partition(); err != nil {
		return "", err
	} else if p != nil {
		req.Partition, req.HasPartition = *p, true
	}
	res, err := r.Broker.Appender.Append(r.ctx, r.Caller, req)
	if err != nil {
		return "", err
	}
	defer res.Receipts.Release()
	at := res.Receipts.At(0)
	next := recordURL(t.Name, at.Partition, at.Offset)
	if !r.permits(core.OpRead, core.ResourceTopic, t.Name) {
		next = ""
	}
	return r.finish(nil, next, fmt.Sprintf("Record produced at offset %d of partition %d.", at.Offset, at.Partition))
}

func readRecord(r *request) (recordbatch.Record, error) {
	// Browsers submit every line break as CRLF.
	rec := recordbatch.Record{Timestamp: core.NoTimestamp, Value: []byte(strings.ReplaceAll(r.Get("value"), "\r\n", "\n"))}
	if key := r.Get("key"); key != "" {
		rec.Key = []byte(key)
	}
	if r.Get("as") == "tombstone" {
		if rec.Value = nil; rec.Key == nil {
			return rec, core.Invalid("tombstone: needs the key that it deletes")
		}
	}
	for line := range strings.Lines(r.Get("headers")) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, ":")
		if !ok || strings.HasPrefix(name, recordbatch.HiddenPrefix) {
			return rec, core.Invalid("header %.60q: must be NAME: VALUE, and not start with %s", line, recordbatch.HiddenPrefix)
		}
		if err := topology.CheckName("header name", name); err != nil {
			return rec, err
		}
		rec.Headers = append(rec.Headers, recordbatch.RecordHeader{Key: strings.TrimSpace(name), Value: []byte(strings.TrimSpace(value))})
	}
	return rec, nil
}
