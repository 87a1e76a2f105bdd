package apiclient

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
)

// SchemaChoice selects the schemas that convert produced JSON. A schema is "latest" or an id.
type SchemaChoice struct {
	Schema, KeySchema             string
	ProtoMessage, KeyProtoMessage string
}

func (s SchemaChoice) params() params {
	return params{"schema": s.Schema, "keySchema": s.KeySchema, "protoMessage": s.ProtoMessage, "keyProtoMessage": s.KeyProtoMessage}
}

// DecodedRecord is a record that the broker has decoded. Key and Value are decoded JSON only if
// they have a schema id.
type DecodedRecord struct {
	Offset         int64           `json:"offset"`
	Key            json.RawMessage `json:"key"`
	KeySchemaID    int32           `json:"keySchemaId"`
	KeyDecodeError string          `json:"keyDecodeError"`
	Value          json.RawMessage `json:"value"`
	SchemaID       int32           `json:"schemaId"`
	DecodeError    string          `json:"decodeError"`
}

// DecodedRecords reads a page of about maxBytes from an offset. Status 416 means that the offset is
// out of range.
func (c *Client) DecodedRecords(ctx context.Context, topic string, partition int32, from int64, maxBytes int) ([]DecodedRecord, error) {
	page, err := get[struct{ Records []DecodedRecord }](ctx, c,
		fmt.Sprintf("/v1/topic/%s/partitions/%d/records?decode=true&offset=%d&maxBytes=%d", url.PathEscape(topic), partition, from, maxBytes))
	return page.Records, err
}
