package topics

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"go.yaml.in/yaml/v3"
)

// Definition is a validated entry of a topics file. The keys of config are API fields; a nil value
// selects the broker's default.
type Definition struct {
	name       string
	partitions int
	config     map[string]any
}

// topicsDocument is one YAML document of a topics file.
type topicsDocument struct {
	Topics []topicEntry `yaml:"topics"`
}

type topicEntry struct {
	Name       string               `yaml:"name"`
	Partitions partitionCount       `yaml:"partitions"`
	Config     map[string]yaml.Node `yaml:"config"`
}

// partitionCount is an integer that may be quoted. Decoding into an int would truncate 3.7 to 3.
type partitionCount int32

func (c *partitionCount) UnmarshalYAML(node *yaml.Node) error {
	n, err := strconv.ParseFloat(strings.TrimSpace(node.Value), 64)
	if err != nil {
		err = node.Decode(&n) // YAML's other number forms, such as 1_536
	}
	if *c = partitionCount(n); err != nil || float64(*c) != n {
		return fmt.Errorf("line %d: invalid partitions %q: must be an integer", node.Line, node.Value)
	}
	return nil
}

func (a commands) readTopicsFile(name string) ([]Definition, error) {
	text, err := a.ReadFile(name, "topics file")
	if err != nil {
		return nil, err
	}
	topics, err := parseTopics(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", command.InputName(name), err)
	}
	return topics, nil
}

// yamlTerms replaces the Go types in the YAML library's errors.
var yamlTerms = strings.NewReplacer(
	" in type topics.topicsDocument", `; expected "topics"`, " in type topics.topicEntry", "; expected name, partitions or config",
	"topics.topicsDocument", `a mapping with a "topics" list`, "[]topics.topicEntry", "a list of topics",
	"topics.topicEntry", `a mapping with a "name"`, "map[string]yaml.Node", "a mapping of settings",
	"cannot unmarshal !!", "cannot convert ", "yaml: unmarshal errors:\n  ", "", "\n  ", "; ",
)

// parseTopics parses JSON, or all documents of a YAML stream.
func parseTopics(text []byte) ([]Definition, error) {
	text, err := units.DecodeText(text)
	if err != nil {
		return nil, err
	}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	var topics []Definition
	seen := map[string]bool{}
	for first := true; ; first = false {
		var doc topicsDocument
		switch err := decoder.Decode(&doc); {
		case err == io.EOF && first:
			return nil, errors.New("topics file is empty")
		case err == io.EOF:
			return topics, nil
		case err != nil:
			return nil, fmt.Errorf("invalid topics file (see 'broker topics apply --help'): %s%s", yamlTerms.Replace(err.Error()), command.PasteHint(text))
		}
		for _, entry := range doc.Topics {
			if err := topology.CheckTopicName(entry.Name, false); err != nil {
				return nil, fmt.Errorf("topic %d: %w", len(topics)+1, err)
			}
			if seen[entry.Name] {
				return nil, fmt.Errorf("topic %s is defined twice", entry.Name)
			}
			seen[entry.Name] = true
			w, err := entry.validate()
			if err != nil {
				return nil, fmt.Errorf("topic %s: %w", entry.Name, err)
			}
			topics = append(topics, w)
		}
	}
}

// Define returns a topic without settings. With 0 partitions, it does not specify their number.
func Define(name string, partitions int) (Definition, error) {
	w := Definition{name: name, partitions: partitions, config: map[string]any{}}
	if partitions == 0 {
		return w, nil
	}
	return w, topology.CheckPartitions(partitions)
}

func (e topicEntry) validate() (Definition, error) {
	w, err := Define(e.Name, int(e.Partitions))
	if err != nil {
		return w, err
	}
	for _, field := range slices.Sorted(maps.Keys(e.Config)) {
		if err := w.Set(field, e.Config[field]); err != nil {
			return w, fmt.Errorf("config: %s: %w", field, err)
		}
	}
	return w, nil
}

// Set parses one entry of a topic's config.
func (w *Definition) Set(field string, node yaml.Node) error {
	if node.Alias != nil {
		node = *node.Alias
	}
	s, err := findSetting(field)
	switch _, twice := w.config[s.field]; {
	case err != nil:
	case twice:
		err = errors.New("set twice")
	case node.Kind != yaml.ScalarNode:
		err = errors.New("must be a single value")
	case node.Tag == "!!null":
		w.config[s.field] = nil
	default:
		w.config[s.field], err = s.parseAs(field, node.Value)
	}
	return err
}
