package apply

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

// parseRecord reads the value, the key and the headers of a schedule into d.
func parseRecord(m *mapping, d *core.ScheduleDefinition) {
	if m.has("value") {
		var err error
		d.Value, err = encodeValue(m.get("value"))
		m.check("value", err)
	} else {
		m.check("", errors.New("value is required"))
	}
	if key := m.text("key"); key != "" {
		d.Key = []byte(key)
	}
	m.each("headers", func(headers *mapping, name string) {
		h := core.ScheduleHeader{Name: name, Value: []byte(headers.text(name))}
		headers.check(name, checkHeader(h))
		d.Headers = append(d.Headers, h)
	})
	if len(d.Headers) > recordjson.MaxHeaders {
		m.check("headers", fmt.Errorf("a record may have at most %d", recordjson.MaxHeaders))
	}
	if size := d.RecordBytes(); size > core.MaxScheduleRecordBytes {
		m.check("value", fmt.Errorf("the record has %d bytes; a schedule may have %d", size, core.MaxScheduleRecordBytes))
	}
}

func checkHeader(h core.ScheduleHeader) error {
	switch h.Name {
	case topology.HeaderScheduledAt:
		return errors.New("each tick sets this header")
	case topology.HeaderDelay:
		_, err := units.ParseDurationOrMillis(string(h.Value))
		return err
	case topology.HeaderDeliverAt:
		if topology.DelayEnd(h.Name, h.Value, 0) == 0 {
			return errors.New("must be an RFC 3339 time or Unix milliseconds")
		}
	}
	return recordjson.CheckHeaderName(h.Name)
}

// encodeValue returns a scalar as it is written, and a mapping or list as JSON with sorted keys.
func encodeValue(node *yaml.Node) ([]byte, error) {
	if node.Kind == yaml.ScalarNode {
		return []byte(node.Value), nil
	}
	value, err := jsonValue(node)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(value)
	return bytes.TrimSpace(out.Bytes()), err
}

// jsonValue converts YAML for the JSON encoder. The YAML library's own conversion would round long
// numbers, read 0123 as octal, and add a time to a date.
func jsonValue(node *yaml.Node) (_ any, err error) {
	node = resolve(node)
	switch node.ShortTag() {
	case "!!map":
		var fields map[string]yaml.Node
		if err := node.Decode(&fields); err != nil {
			return nil, err
		}
		converted := map[string]any{}
		for key, field := range fields {
			converted[key], err = jsonValue(&field)
			if err != nil {
				return nil, err
			}
		}
		return converted, nil
	case "!!seq":
		converted := make([]any, len(node.Content))
		for i, item := range node.Content {
			converted[i], err = jsonValue(item)
			if err != nil {
				return nil, err
			}
		}
		return converted, nil
	case "!!int", "!!float":
		if !json.Valid([]byte(node.Value)) {
			return nil, fmt.Errorf("%s on line %d is not a JSON number; quote it to keep it as text", node.Value, node.Line)
		}
		return json.Number(withoutExponent(node.Value)), nil
	case "!!bool":
		return units.ParseBool(node.Value)
	case "!!null":
		return nil, nil
	}
	return node.Value, nil
}
