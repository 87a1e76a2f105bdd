package apply

import (
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/cli/command"
)

// config is the content of all files, in their order.
type config struct {
	topics    []topic
	queues    []queue
	schedules []schedule
	users     []user
	acls      []*aclSet
	quotas    []quota

	defined map[object]position
}

// entry is an object's definition in a file.
type entry struct {
	object
	at position
}

// sections are the lists of a document. parse adds one of their items to a config.
var sections = []struct {
	key   string
	parse func(*config, *mapping)
}{
	{"topics", (*config).parseTopic},
	{"queues", (*config).parseQueue},
	{"schedules", (*config).parseSchedule},
	{"users", (*config).parseUser},
	{"acls", (*config).parseACLs},
	{"quotas", (*config).parseQuota},
}

// readConfig reads the files, and reports the first mistake of each entry.
func readConfig(env *command.Env, files []string) (*config, error) {
	cfg := &config{defined: map[object]position{}}
	var problems []error
	for _, file := range command.Distinct(files) {
		text, err := env.ReadFile(file, "configuration file")
		if err != nil {
			return nil, err
		}
		documents, err := parseDocuments(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", command.InputName(file), err)
		}
		for _, node := range documents {
			problems = append(problems, cfg.parseDocument(file, node)...)
		}
	}
	return cfg, errors.Join(problems...)
}

func (cfg *config) parseDocument(file string, node *yaml.Node) (problems []error) {
	document := newMapping(file, node)
	for _, section := range sections {
		for _, item := range document.items(section.key) {
			m := newMapping(file, item)
			section.parse(cfg, m)
			problems = append(problems, m.finish())
		}
	}
	return append(problems, document.finish())
}

// define registers the object that m describes. An object may be defined only once.
func (cfg *config) define(m *mapping, kind, name string) entry {
	e := entry{object{kind, name}, m.at}
	if first, exists := cfg.defined[e.object]; exists {
		m.check("", fmt.Errorf("%s is already defined at %s", e.object, first))
	} else {
		cfg.defined[e.object] = e.at
	}
	return e
}

func (cfg *config) defines(kind, name string) bool {
	_, ok := cfg.defined[object{kind, name}]
	return ok
}
