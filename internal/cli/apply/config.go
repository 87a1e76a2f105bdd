package apply

import (
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/topics"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
)

// config is the content of all files, in their order.
type config struct {
	topics    []topic
	queues    []queue
	schedules []schedule
	users     []user
	tokens    []token
	acls      []*aclSet
	quotas    []quota

	access accessFile // for the users that are created

	defined       map[object]yamlfile.Position
	inChartValues bool // while a values file of the Helm chart is being parsed
	warn          func(string)
}

// entry is an object's definition in a file.
type entry struct {
	object
	at yamlfile.Position
}

// sections are the lists of a document. parse adds one of their entries to a config.
var sections = []struct {
	key     string
	entries func(document *yamlfile.Mapping, key string) []*yaml.Node
	parse   func(*config, *yamlfile.Mapping)
}{
	{"topics", topics.Entries, (*config).parseTopic},
	{"queues", namedEntries, (*config).parseQueue},
	{"schedules", namedEntries, (*config).parseSchedule},
	{"users", namedEntries, (*config).parseUser},
	{"tokens", tokenEntries, (*config).parseToken},
	{"acls", principalEntries, (*config).parseACLs},
	{"quotas", principalEntries, (*config).parseQuota},
}

func namedEntries(document *yamlfile.Mapping, key string) []*yaml.Node {
	return document.Entries(key, "name: NAME")
}

func tokenEntries(document *yamlfile.Mapping, key string) []*yaml.Node {
	return document.Entries(key, "user: NAME")
}

func principalEntries(document *yamlfile.Mapping, key string) []*yaml.Node {
	return document.Entries(key, "principal: NAME")
}

// readConfig reads the files, and reports the first mistake of each entry.
func readConfig(env *command.Env, files []string) (*config, error) {
	access, err := readAccessFile(env)
	if err != nil {
		return nil, err
	}
	cfg := &config{access: access, defined: map[object]yamlfile.Position{}, warn: env.Warn}
	var problems []error
	for _, file := range command.Distinct(files) {
		documents, err := yamlfile.Read(env, file, "configuration file")
		if errors.Is(err, yamlfile.ErrTooLarge) {
			return nil, fmt.Errorf("%w, and %w", err, errRecordLimit)
		}
		if err != nil {
			return nil, err
		}
		documents = slices.DeleteFunc(documents, yamlfile.IsNull)
		if len(documents) == 0 { // a failed generator must not pass for a cluster without drift
			return nil, fmt.Errorf("%s: the file is empty", command.InputName(file))
		}
		for _, node := range documents {
			problems = append(problems, cfg.parseDocument(yamlfile.NewMapping(file, node))...)
		}
	}
	return cfg, yamlfile.Join(problems)
}

func (cfg *config) parseDocument(document *yamlfile.Mapping) (problems []error) {
	if document.Contains(chartKey) {
		return cfg.parseChartValues(document)
	}
	return cfg.parseSections(document)
}

func (cfg *config) parseSections(document *yamlfile.Mapping) (problems []error) {
	for _, section := range sections {
		for _, node := range section.entries(document, section.key) {
			m := yamlfile.NewMapping(document.At.File, node)
			section.parse(cfg, m)
			m.PrintWarnings(cfg.warn)
			problems = append(problems, m.Finish())
		}
	}
	document.PrintWarnings(cfg.warn)
	return append(problems, document.Finish())
}

// chartKey is the value of the Helm chart that has the sections.
const chartKey = "apply"

// parseChartValues reads the sections in a values file of the Helm chart, and ignores its other values.
func (cfg *config) parseChartValues(values *yamlfile.Mapping) []error {
	for _, section := range sections {
		if values.Contains(section.key) {
			values.Check(section.key, fmt.Errorf("must be indented under %q, because the file has that key", chartKey))
		}
	}
	if !values.Has(chartKey) {
		values.Check(chartKey, yamlfile.NoValue(chartKey))
	}
	if err := values.Err(); err != nil {
		return []error{err}
	}
	cfg.inChartValues = true
	problems := cfg.parseSections(yamlfile.NewMapping(values.At.File, values.Get(chartKey)))
	cfg.inChartValues = false
	return problems
}

// define registers the object that m describes. An object may be defined only once.
func (cfg *config) define(m *yamlfile.Mapping, kind, name string) entry {
	e := entry{object{kind, name}, m.At}
	if first, exists := cfg.defined[e.object]; exists {
		m.Check("", fmt.Errorf("%s is already defined at %s", e.object, first))
	} else {
		cfg.defined[e.object] = e.at
	}
	return e
}

func (cfg *config) defines(kind, name string) bool {
	_, ok := cfg.defined[object{kind, name}]
	return ok
}
