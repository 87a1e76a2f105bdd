package apply

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

var errRecordLimit = fmt.Errorf("a schedule may have a record of %d bytes", core.MaxScheduleRecordBytes)

// parseRecord reads the value, the key and the headers of a schedule into d.
func parseRecord(m *yamlfile.Mapping, d *core.ScheduleDefinition) {
	if value := m.Data("value"); value != nil && !yamlfile.IsNull(value) {
		var err error
		d.Value, err = encodeValue(value)
		m.Check("value", err)
	} else {
		m.Check("", errors.New("value is required"))
	}
	key := m.Data("key")
	if key != nil && !m.AcceptEmptyText("key", "no key") {
		d.Key = []byte(m.Scalar("key", key))
	}
	if !m.AcceptNoEntries("headers") {
		m.Each("headers", func(headers *yamlfile.Mapping, name string) {
			value := headers.Scalar(name, headers.Data(name))
			h := core.ScheduleHeader{Name: name, Value: []byte(value)}
			headers.Check(name, checkHeader(h))
			d.Headers = append(d.Headers, h)
		})
	}
	if len(d.Headers) > recordjson.MaxHeaders {
		m.Check("headers", fmt.Errorf("a record may have at most %d", recordjson.MaxHeaders))
	}
	if size := d.RecordBytes(); size > core.MaxScheduleRecordBytes {
		m.Check("value", fmt.Errorf("the record has %d bytes; a schedule may have %d", size, core.MaxScheduleRecordBytes))
	}
}

func checkHeader(h core.ScheduleHeader) error {
	if h.Name == topology.HeaderScheduledAt {
		return errors.New("each tick sets this header")
	}
	if err := topology.CheckDelayHeader(h.Name, h.Value); err != nil {
		return err
	}
	return recordjson.CheckHeaderName(h.Name)
}

// encodeValue returns a scalar as it is written, and a mapping or list as JSON with sorted keys.
func encodeValue(node *yaml.Node) ([]byte, error) {
	if node.Kind == yaml.ScalarNode {
		return []byte(node.Value), nil
	}
	value, err := new(jsonConverter).convert(node)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(value)
	return bytes.TrimSpace(out.Bytes()), err
}

// jsonConverter converts YAML for the JSON encoder. The YAML library's own conversion would round long
// numbers, read 0123 as octal, and add a time to a date.
type jsonConverter struct {
	minBytes int // a lower bound of the encoded size so far, which stops aliases from expanding further
}

func (c *jsonConverter) convert(node *yaml.Node) (any, error) {
	node = yamlfile.Resolve(node)
	c.minBytes++
	if node.ShortTag() == "!!str" {
		c.minBytes += len(node.Value)
	}
	if c.minBytes > core.MaxScheduleRecordBytes {
		return nil, fmt.Errorf("the record is too large; %w", errRecordLimit)
	}
	switch node.Kind {
	case yaml.MappingNode:
		return c.convertMapping(node)
	case yaml.SequenceNode:
		return c.convertList(node)
	}
	return jsonScalar(node)
}

func (c *jsonConverter) convertMapping(node *yaml.Node) (_ map[string]any, err error) {
	converted := map[string]any{}
	for _, field := range yamlfile.Fields(node) {
		if yamlfile.IsMissing(field.Value) {
			return nil, fmt.Errorf("%.60q on line %d %w", field.Key, field.Line, yamlfile.NoValue(field.Key))
		}
		c.minBytes += len(field.Key)
		converted[field.Key], err = c.convert(field.Value)
		if err != nil {
			return nil, err
		}
	}
	return converted, nil
}

func (c *jsonConverter) convertList(node *yaml.Node) (_ []any, err error) {
	converted := make([]any, len(node.Content))
	for i, item := range node.Content {
		if yamlfile.IsMissing(yamlfile.Resolve(item)) {
			return nil, fmt.Errorf("the entry on line %d has no value; write one, or remove the entry", item.Line)
		}
		converted[i], err = c.convert(item)
		if err != nil {
			return nil, err
		}
	}
	return converted, nil
}

func jsonScalar(node *yaml.Node) (any, error) {
	switch node.ShortTag() {
	case "!!int", "!!float":
		if !json.Valid([]byte(node.Value)) {
			return nil, fmt.Errorf("%.60s on line %d is not a JSON number; quote it to keep it as text", node.Value, node.Line)
		}
		return json.Number(yamlfile.WithoutExponent(node.Value)), nil
	case "!!bool":
		return units.ParseBool(node.Value)
	case "!!null":
		return nil, nil
	}
	return node.Value, nil
}
