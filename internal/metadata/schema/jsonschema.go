package schema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

const (
	// jsonBase is the location of a schema without an $id. It never appears in messages.
	jsonBase = "skein:///"
	// maxSubschemas limits the objects and booleans of a JSON schema with its references. The time
	// to compile them is quadratic.
	maxSubschemas = 10_000
	// maxLocationBytes limits their paths, each of which the library keeps.
	maxLocationBytes = 4 << 20
	// maxPatternSize limits the instructions of all regular expressions in a schema.
	maxPatternSize = 200_000
)

type jsonSchema struct {
	root       *jsonschema.Schema
	extraBytes int // retained memory that is not proportional to the text
}

func (s *Schema) parseJSONSchema(text string, references []Reference) error {
	compact, tree, err := parseDocument(text)
	if err != nil {
		return err
	}
	loader := referenceLoader{references: references}
	if err := loader.admit(tree); err != nil {
		return err
	}
	patterns := patternCompiler{compiled: map[string]jsonschema.Regexp{}}
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft7) // as in Confluent's registry
	compiler.UseLoader(&loader)
	compiler.UseRegexpEngine(patterns.compile)
	if err := compiler.AddResource(jsonBase, tree); err != nil {
		return err
	}
	root, err := compiler.Compile(jsonBase)
	patterns.compiled = nil
	if invalid, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		if cause, ok := errors.AsType[*jsonschema.ValidationError](invalid.Err); ok {
			return explainViolation(cause, tree)
		}
	}
	if err != nil {
		return errors.New(strings.ReplaceAll(err.Error(), jsonBase, ""))
	}
	s.json = &jsonSchema{root: root, extraBytes: 800*loader.subschemas + 2*loader.locationBytes + 50*patterns.size}
	s.text, s.normalized = compact, marshalTree(tree)
	s.setIdentity(s.normalized)
	return nil
}

// referenceLoader replaces the library's default loader, which reads files.
type referenceLoader struct {
	references    []Reference
	subschemas    int
	locationBytes int
}

// Load returns the reference with the longest name that matches the end of url. The library has
// resolved the $ref against the enclosing $id, whereas references are named as the $ref is written.
func (l *referenceLoader) Load(url string) (any, error) {
	var best Reference
	for _, r := range l.references {
		name := strings.TrimSuffix(r.Name, "#")
		matches := url == name || strings.HasSuffix(url, "/"+strings.TrimLeft(name, "./"))
		if matches && len(r.Name) > len(best.Name) {
			best = r
		}
	}
	if best.Schema == nil {
		return nil, errors.New("it is not among the schema's references, and URLs are never fetched")
	}
	_, tree, err := parseDocument(best.Schema.text)
	if err != nil {
		return nil, err
	}
	return tree, l.admit(tree)
}

// admit counts a document against the limits.
func (l *referenceLoader) admit(tree any) error {
	switch l.count(tree, 0); {
	case l.subschemas > maxSubschemas:
		return fmt.Errorf("more than %d objects and booleans, including those of references", maxSubschemas)
	case l.locationBytes > maxLocationBytes:
		return fmt.Errorf("the paths of all subschemas together exceed %d bytes", maxLocationBytes)
	}
	return nil
}

func (l *referenceLoader) count(tree any, location int) {
	switch tree := tree.(type) {
	case bool:
		l.subschemas, l.locationBytes = l.subschemas+1, l.locationBytes+location
	case map[string]any:
		for _, keyword := range []string{"$id", "id"} {
			id, _ := tree[keyword].(string)
			location += len(id)
		}
		l.subschemas, l.locationBytes = l.subschemas+1, l.locationBytes+location
		for name, member := range tree {
			l.count(member, location+len(name))
		}
	case []any:
		for _, element := range tree {
			l.count(element, location)
		}
	}
}

// pattern is a regular expression of a schema. Go has no lookaround or backreferences. A schema
// with them is valid and can be registered, but cannot validate a value that reaches them.
type pattern struct {
	source   string
	compiled *regexp.Regexp // nil if Go does not support the syntax
	size     int
}

func (p *pattern) String() string            { return p.source }
func (p *pattern) MatchString(s string) bool { return p.compiled != nil && p.compiled.MatchString(s) }

type patternCompiler struct {
	compiled map[string]jsonschema.Regexp // nil once the schema is compiled
	size     int
}

var unicodeEscape = regexp.MustCompile(`\\u[[:xdigit:]]{4}|\\.`)

func (c *patternCompiler) compile(source string) (jsonschema.Regexp, error) {
	if p, ok := c.compiled[source]; ok {
		return p, nil
	}
	expr := unicodeEscape.ReplaceAllStringFunc(source, func(escape string) string {
		if len(escape) == len(`\u0000`) {
			return `\x{` + escape[2:] + `}`
		}
		return escape
	})
	p := &pattern{source: source}
	parsed, err := syntax.Parse(expr, syntax.Perl)
	if e, ok := errors.AsType[*syntax.Error](err); ok {
		switch e.Code {
		case syntax.ErrInvalidPerlOp, syntax.ErrInvalidEscape, syntax.ErrInvalidNamedCapture, syntax.ErrInvalidRepeatSize:
			return p, nil
		}
	}
	if err != nil || c.compiled == nil {
		return p, err // "format": "regex" only checks a record's syntax
	}
	p.size = patternSize(parsed)
	if c.size += p.size; c.size > maxPatternSize {
		return nil, errors.New("the schema's regular expressions are too large")
	}
	c.compiled[source] = p
	p.compiled, err = regexp.Compile(expr)
	return p, err
}

// patternSize estimates the instructions of a regular expression, in which repetitions are expanded.
func patternSize(re *syntax.Regexp) int {
	size := 1 + len(re.Rune)/8
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += patternSize(sub) * max(1, re.Min, re.Max)
	}
	return size
}
