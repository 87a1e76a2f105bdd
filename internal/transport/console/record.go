package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Limits on what a page shows of one record.
const (
	maxValueBytes = 16 << 10
	maxFieldBytes = 1 << 10 // a key, a header name or value, or a binary value
	maxHeaders    = 64
)

// record is a record prepared for display.
type record struct {
	Topic       string
	Partition   topology.Partition
	Offset      topology.Offset
	Timestamp   int64
	Key, Value  content
	Headers     []header
	MoreHeaders int
	Letter      *deadLetter // nil for an ordinary record
}

type header struct {
	Name  string
	Value content
}

func (r record) URL() string { return recordURL(r.Topic, r.Partition, r.Offset) }

func (r record) Time() time.Time { return time.UnixMilli(r.Timestamp) }

func recordURL(topic string, p topology.Partition, offset topology.Offset) string {
	return link("/ui/topic", "topic", topic, "partition", p, "from", "offset", "offset", offset)
}

func newRecord(topic string, p topology.Partition, rec *decodedRecord) record {
	r := record{
		Topic: topic, Partition: p, Offset: rec.Offset, Timestamp: rec.Timestamp,
		Key: newContent(rec.Key, maxFieldBytes), Value: newContent(rec.Value, maxValueBytes),
		MoreHeaders: max(0, len(rec.Headers)-maxHeaders),
	}
	if origin, isLetter := deadletter.Parse(&rec.Record); isLetter {
		topic = origin.Job.Topic
		r.Letter = &deadLetter{origin}
	}
	r.Key.describe(rec.key, topic+"-key")
	r.Value.describe(rec.value, topic+"-value")
	for _, h := range rec.Headers[:len(rec.Headers)-r.MoreHeaders] {
		r.Headers = append(r.Headers, header{shorten(h.Key), newContent(h.Value, maxFieldBytes)})
	}
	return r
}

// shorten limits text from a header to maxFieldBytes.
func shorten(text string) string {
	if len(text) <= maxFieldBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxFieldBytes], "") + "…"
}

// content is the start of a key or value.
type content struct {
	Kind      string // null, binary, JSON or text
	Size      int64  // as stored
	Truncated bool
	head      []byte

	// Schema names the schema of decoded content, and DecodeError says why framed content is not decoded.
	Schema, SchemaURL, DecodeError string
}

func newContent(b []byte, limit int) content {
	kind := "text"
	switch {
	case b == nil:
		kind = "null"
	case search.IsBinary(b):
		kind, limit = "binary", maxFieldBytes
	case json.Valid(b):
		kind = "JSON"
	}
	return content{Kind: kind, Size: int64(len(b)), Truncated: len(b) > limit, head: bytes.Clone(b[:min(len(b), limit)])}
}

// describe adds the outcome of decoding. subject is where serializers register the schema by default.
func (c *content) describe(d decoding, subject string) {
	c.Size = int64(d.storedBytes)
	if d.Err != nil {
		c.DecodeError = shorten(d.Err.Error())
	} else if d.SchemaID != 0 {
		c.Schema = fmt.Sprintf("%s, schema %d", formatName(d.Format), d.SchemaID)
		c.SchemaURL = link("/ui/schema", "schema", subject, "id", d.SchemaID)
	}
}

// String returns the text, or hexadecimal for binary content.
func (c content) String() string {
	text := strings.ToValidUTF8(string(c.head), "")
	switch c.Kind {
	case "null":
		return "null"
	case "binary":
		text = fmt.Sprintf("% x", c.head)
	}
	if c.Truncated {
		text += "…"
	}
	return text
}

// Formatted returns indented JSON, a hex dump or the text.
func (c content) Formatted() string {
	if c.Kind == "binary" {
		return hex.Dump(c.head)
	}
	// Indentation is quadratic in the nesting depth, which the number of brackets bounds.
	const maxBrackets = 500
	var out bytes.Buffer
	brackets := bytes.Count(c.head, []byte("[")) + bytes.Count(c.head, []byte("{"))
	if brackets <= maxBrackets && json.Indent(&out, c.head, "", "  ") == nil && out.Len() <= 4*maxValueBytes {
		return out.String()
	}
	return c.String()
}
