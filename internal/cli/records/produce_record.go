package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
)

// parse appends the records in data, which is a line, a JSON document that starts at line, or a
// whole file. The records alias data. On an error nothing is appended.
func (p *producer) parse(dst []inputRecord, line inputLine, data []byte) ([]inputRecord, error) {
	out := dst
	add := func(r client.Record) {
		r.Topic, r.Partition = p.topic, p.flags.partition
		r.Headers = append(r.Headers, p.headers...)
		if !p.timestamp.IsZero() {
			r.Timestamp = p.timestamp
		}
		if len(r.Key) == 0 {
			r.Key = nil
		}
		if p.flags.nullEmpty && len(r.Value) == 0 {
			r.Value = nil
		}
		out = append(out, inputRecord{line, r})
	}
	var err error
	if p.flags.records {
		err = p.parseRecords(line, data, add)
	} else {
		err = p.parseLine(line, data, add)
	}
	if err != nil {
		return dst, fmt.Errorf("%s: %w", line.where(), err)
	}
	return out, nil
}

// parseLine parses a value, preceded by its key if there is a delimiter. A blank line is skipped
// if it cannot be a record.
func (p *producer) parseLine(line inputLine, value []byte, add func(client.Record)) error {
	key, found := []byte(p.flags.key), true
	blank := len(bytes.TrimSpace(value)) == 0
	if len(p.delimiter) > 0 {
		key, value, found = bytes.Cut(value, p.delimiter)
		if line.number == 1 && bytes.HasPrefix(key, []byte(`"`)) {
			p.Warn(line.where() + ": the key starts with a quote, which is kept; --key-delimiter does not parse CSV")
		}
	}
	switch {
	case blank && (p.flags.ndjson || p.flags.schemas.Schema != "" && !p.flags.nullEmpty && !p.flags.whole || !found):
		return nil
	case !found:
		return fmt.Errorf("key delimiter %q not found", p.delimiter)
	case p.flags.ndjson:
		if value = bytes.TrimSpace(value); !json.Valid(value) {
			return fmt.Errorf("invalid JSON: %w", json.Unmarshal(value, new(json.RawMessage)))
		}
		if !utf8.Valid(value) {
			p.WarnOnce("encoding", line.where()+" is not UTF-8; JSON consumers will receive such records as $base64")
		}
	case value == nil:
		value = []byte{}
	}
	add(client.Record{Key: key, Value: value})
	return nil
}

// parseRecords parses the JSON record format that the HTTP API accepts and consume --json prints.
func (p *producer) parseRecords(line inputLine, data []byte, add func(client.Record)) error {
	const absent = -1
	err := p.decoder.Decode(data, recordbatch.Record{Timestamp: absent}, func(in recordbatch.Record) error {
		r := client.Record{Key: in.Key, Value: in.Value}
		for _, h := range in.Headers {
			r.Headers = append(r.Headers, client.Header{Name: h.Key, Value: h.Value})
		}
		if in.Timestamp != absent && p.timestamp.IsZero() {
			r.Timestamp = time.UnixMilli(in.Timestamp)
			if warning := units.EpochWarning(in.Timestamp, time.Millisecond); warning != "" {
				p.WarnOnce("timestamp", line.where()+": timestamp "+warning)
			}
		}
		if isQuotedJSON(r.Value) {
			p.WarnOnce("quoted", line.where()+`: the value is a string that contains JSON, as rpk prints it, and is stored with its quotes; add "text":true to store the JSON itself`)
		}
		add(r)
		return nil
	})
	if p.decoder.IgnoredDestination {
		p.WarnOnce("destination", line.where()+`: the fields "topic" and "partition" are ignored; use the TOPIC argument and --partition`)
	}
	var at *recordjson.Error
	switch {
	case !errors.As(err, &at):
		return err
	case at.Line > 1:
		return fmt.Errorf("the JSON value that starts here is invalid on line %d: %w", line.number+at.Line-1, at.Err)
	}
	return fmt.Errorf("invalid record: %w", at.Err)
}

// isQuotedJSON reports whether value is a JSON string that holds an object or an array.
func isQuotedJSON(value []byte) bool {
	var inner string
	return (bytes.HasPrefix(value, []byte(`"{`)) || bytes.HasPrefix(value, []byte(`"[`))) && json.Unmarshal(value, &inner) == nil && json.Valid([]byte(inner))
}

// colonHeader matches rpk's NAME:VALUE where it cannot be meant as NAME=VALUE: without an equals sign,
// or with one in a URL.
var colonHeader = regexp.MustCompile(`^[^:=]+:([^=]*$| ?[A-Za-z]+://)`)

// parseHeaders parses NAME=VALUE and NAME:VALUE pairs.
func parseHeaders(pairs []string) ([]client.Header, error) {
	var headers []client.Header
	for _, pair := range pairs {
		name, value, found := strings.Cut(pair, "=")
		if colonHeader.MatchString(pair) {
			name, value, found = strings.Cut(pair, ":")
			value = strings.TrimPrefix(value, " ") // as in HTTP
		}
		if !found || name == "" {
			return nil, fmt.Errorf("invalid header %q: expected NAME=VALUE", pair)
		}
		if strings.HasPrefix(name, "__skein.") {
			return nil, fmt.Errorf("invalid header %q: the prefix __skein. is reserved", name)
		}
		if strings.ContainsFunc(pair, unicode.IsControl) {
			return nil, fmt.Errorf("header %q contains a control character; use --records for such headers", pair)
		}
		headers = append(headers, client.Header{Name: name, Value: []byte(value)})
	}
	return headers, nil
}
