package client

import (
	"context"
	"net/url"
	"strings"
)

// Schemas selects schemas of the cluster's registry. Brokers validate the JSON text of each key or value
// against its schema, and store it as Avro, Protobuf or JSON in Confluent's framing. A nil key or value
// stays null. If any record does not match, nothing is written, and the error matches [ErrInvalid].
type Schemas struct {
	// Value and Key are an id of the subject TOPIC-value or TOPIC-key, or "latest". If one is empty, that
	// part of a record is stored as it is. In a transaction, a prefix limits a field to one topic, as in
	// "orders:1".
	Value, Key string
	// ValueMessage and KeyMessage select a Protobuf message other than the schema's first.
	ValueMessage, KeyMessage string
}

func (s Schemas) query() url.Values {
	return queryOf(map[string]string{"schema": s.Value, "keySchema": s.Key, "protoMessage": s.ValueMessage, "keyProtoMessage": s.KeyMessage})
}

// convertsKey reports whether the keys of a topic have a schema.
func (s Schemas) convertsKey(topic string) bool {
	only, _, limited := strings.Cut(s.Key, ":")
	if limited {
		return only == topic
	}
	return s.Key != ""
}

// SendJSON has the brokers convert records of one topic with their schemas, and stores them with one
// request. They are routed by key. Unlike in [Client.TransactJSON], a failure other than a mismatch can
// leave the records of some partitions written.
//
// It retries transient failures without duplicates until ctx is done or [Config.RequestTimeout] has
// passed. Every error matches [ErrNotWritten] or [ErrOutcomeUnknown].
func (c *Client) SendJSON(ctx context.Context, schemas Schemas, records ...Record) ([]Receipt, error) {
	if len(records) == 0 {
		return nil, &notSentError{invalid("SendJSON: no records")}
	}
	topic := records[0].Topic
	for i := range records {
		if records[i].Topic != topic {
			return nil, &notSentError{invalid("SendJSON: the records have the topics %q and %q; use one, or TransactJSON", topic, records[i].Topic)}
		}
	}
	positions, err := c.post(ctx, records, schemas, newIdempotencyKey())
	if err != nil {
		return nil, err
	}
	receipts := make([]Receipt, len(positions))
	for i, at := range positions {
		receipts[i] = Receipt{Topic: topic, Partition: at.Partition, Offset: at.Offset}
	}
	return receipts, nil
}

// TransactJSON is [Client.Transact] for records that the brokers convert with their schemas.
func (c *Client) TransactJSON(ctx context.Context, schemas Schemas, records ...Record) (TransactionResult, error) {
	if len(records) == 0 {
		return TransactionResult{}, &notSentError{invalid("TransactJSON: no records")}
	}
	return c.transact(ctx, nil, schemas, records)
}
