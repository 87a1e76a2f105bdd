package topics

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Definition is a validated entry of a topics file. The keys of config are API fields; a nil value
// selects the broker's default.
type Definition struct {
	name       string
	partitions int // a minimum; 0 if the entry has none
	config     map[string]any
}

// Name returns the name of the topic.
func (w Definition) Name() string { return w.name }

// readTopicsFiles returns the topics of all files, or the first mistake of each entry.
func readTopicsFiles(env *command.Env, files []string) (all []Definition, _ error) {
	defined := map[string]yamlfile.Position{}
	var problems []error
	for _, file := range command.Distinct(files) {
		documents, err := yamlfile.Read(env, file, "topics file")
		if err != nil {
			return nil, err
		}
		if len(documents) == 0 {
			return nil, fmt.Errorf("%s: topics file is empty", command.InputName(file))
		}
		for _, root := range documents {
			if yamlfile.IsNull(root) {
				continue
			}
			document := yamlfile.NewMapping(file, root)
			for _, node := range Entries(document, "topics") {
				if yamlfile.IsNull(yamlfile.Resolve(node)) {
					at := yamlfile.Position{File: file, Line: node.Line}
					env.Warn(fmt.Sprintf("%s: the entry has no value, so it is ignored", at))
					continue
				}
				m := yamlfile.NewMapping(file, node)
				w := ParseEntry(m)
				if first, exists := defined[w.name]; exists {
					m.Check("", fmt.Errorf("topic %s is defined twice, first at %s", w.name, first))
				} else {
					defined[w.name] = m.At
				}
				all = append(all, w)
				m.PrintWarnings(env.Warn)
				problems = append(problems, m.Finish())
			}
			document.PrintWarnings(env.Warn)
			problems = append(problems, document.Finish())
		}
	}
	return all, yamlfile.Join(problems)
}

// Entries returns the topics under a key of a document. A plain name stands for {name: NAME}.
func Entries(document *yamlfile.Mapping, key string) []*yaml.Node {
	if document.AcceptNoEntries(key) {
		return nil
	}
	var entries []*yaml.Node
	if list := document.Get(key); list != nil && isName(list) {
		entries = []*yaml.Node{list}
	} else {
		entries = slices.Clone(document.Entries(key, "name: NAME"))
	}
	for i, node := range entries {
		if isName(yamlfile.Resolve(node)) {
			nameKey := &yaml.Node{Kind: yaml.ScalarNode, Value: "name", Line: node.Line}
			entries[i] = &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{nameKey, node}, Line: node.Line}
		}
	}
	return entries
}

// isName reports whether a node can only be meant as the name of a topic.
func isName(node *yaml.Node) bool {
	if node.ShortTag() != "!!str" || strings.HasPrefix(node.Value, "-") { // a dash that lacks its space
		return false
	}
	isKeyword := node.Value == yamlfile.Default || units.IsUnlimited(node.Value)
	return !isKeyword && topology.CheckTopicName(node.Value, false) == nil
}

// ParseEntry reads one topic of a file. It records any mistake in m.
func ParseEntry(m *yamlfile.Mapping) Definition {
	w := Definition{name: m.Required("name"), config: map[string]any{}}
	m.Check("name", topology.CheckTopicName(w.name, false))
	if !m.AcceptNoValue("partitions") && m.Has("partitions") {
		w.partitions = yamlfile.Parsed(m, "partitions", yamlfile.ParseCount)
	}
	if w.partitions != 0 {
		m.Check("partitions", topology.CheckPartitions(w.partitions))
	}
	if !m.AcceptNoEntries("config") {
		m.Each("config", func(settings *yamlfile.Mapping, key string) {
			text, _ := settings.Setting(key)
			settings.Check(key, w.set(key, text))
		})
	}
	if m.Contains(replicationKey) && m.Has(replicationKey) {
		m.Check(replicationKey, checkReplicationFactor(m.Text(replicationKey)))
	}
	for _, key := range m.Keys() {
		if _, err := findSetting(key); err == nil {
			m.Get(key) // so that the error below is reported, and not an unknown key
			m.Check(key, errors.New(`must be indented under "config"`))
		}
	}
	return w
}

// replicationKey is accepted for the sake of files that were written for Kafka. It changes nothing.
const replicationKey = "replicationFactor"

// checkReplicationFactor accepts the one factor that there is, and the spellings of the default.
func checkReplicationFactor(text string) error {
	n, err := yamlfile.ParseCount(text)
	isDefault := text == yamlfile.Default || text == "-1"
	isTheFactor := err == nil && n == placement.ReplicationFactor
	if isDefault || isTheFactor {
		return nil
	}
	return fmt.Errorf("invalid value %.40q: every partition has three replicas, or one on each broker of a smaller cluster; "+
		"write 3, or remove the key", text)
}

// set parses one entry of a topic's config.
func (w *Definition) set(name, text string) error {
	if name == replicationKey {
		return checkReplicationFactor(text)
	}
	s, err := findSetting(name)
	if err != nil {
		return err
	}
	if _, twice := w.config[s.Name]; twice {
		return errors.New("set twice")
	}
	w.config[s.Name], err = parseSetting(s, name, text)
	return err
}
