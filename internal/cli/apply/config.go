package apply

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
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

// parseDocuments returns the documents of a YAML stream or JSON file that are not empty.
func parseDocuments(text []byte) ([]*yaml.Node, error) {
	text, err := units.DecodeText(text)
	if err != nil {
		return nil, err
	}
	if err := checkCharacters(text); err != nil {
		return nil, err
	}
	var documents []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(requoteJSON(text)))
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		if err == io.EOF {
			break
		}
		if err == nil {
			// Only decoding into values finds duplicate keys, and aliases that expand without bound.
			err = document.Decode(new(any))
		} else if !namesLocation.MatchString(err.Error()) {
			err = fmt.Errorf("line 1: %w", err)
		}
		if err != nil {
			return nil, fmt.Errorf("invalid YAML: %s%s", yamlPrefixes.Replace(err.Error()), cmp.Or(command.PasteHint(text), quotingHint(text)))
		}
		if root := document.Content[0]; !isNull(root) {
			documents = append(documents, root)
		}
	}
	if len(documents) == 0 { // a failed generator must not pass for a cluster without drift
		return nil, errors.New("the file is empty")
	}
	return documents, nil
}

// namesLocation matches the YAML library's syntax errors, except for those in the first line.
var namesLocation = regexp.MustCompile(`^yaml: (line \d|unknown anchor)`)

var yamlPrefixes = strings.NewReplacer("yaml: unmarshal errors:\n  ", "", "yaml: ", "", "\n  ", "; ")

var jsonString = regexp.MustCompile(`"([^"\\]|\\.)*"`)

// requoteJSON rewrites the strings of a JSON file without the escapes that the YAML library rejects,
// such as the surrogate pair of an emoji. Lines keep their numbers.
func requoteJSON(text []byte) []byte {
	if !json.Valid(text) {
		return text
	}
	return jsonString.ReplaceAllFunc(text, func(quoted []byte) []byte {
		var s string
		_ = json.Unmarshal(quoted, &s) // the text is valid
		return strconv.AppendQuote(nil, s)
	})
}

// unquotedWildcard matches a cron expression or a * that YAML takes for its own syntax.
var unquotedWildcard = regexp.MustCompile(`^[^#"']*(: +|- +|\[ *)(@|\*(\W|$))`)

func quotingHint(text []byte) string {
	for i, line := range bytes.Split(text, []byte("\n")) {
		if unquotedWildcard.Match(line) {
			return fmt.Sprintf("; line %d has a value that starts with * or @, which needs quotes", i+1)
		}
	}
	return ""
}

// checkCharacters finds the characters that the YAML library rejects without naming their line.
func checkCharacters(text []byte) error {
	isForbidden := func(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\r' }
	for i, line := range bytes.Split(text, []byte("\n")) {
		if !utf8.Valid(line) || bytes.ContainsFunc(line, isForbidden) {
			return fmt.Errorf("line %d has a control character or invalid UTF-8; save the file as UTF-8 text", i+1)
		}
	}
	return nil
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
