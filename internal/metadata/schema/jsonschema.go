package schema

import (
	"cmp"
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
	// to compile them can be quadratic; see compileBottomUp.
	maxSubschemas = 10_000
	// maxLocationBytes limits their paths, each of which the library keeps.
	maxLocationBytes = 4 << 20
	// maxPatternSize limits the instructions of all regular expressions in a schema.
	maxPatternSize = 200_000
)

type jsonSchema struct {
	root        *jsonschema.Schema
	constraints string // a digest of the schema without its annotations
	subschemas  int
	extraBytes  int // retained memory that is not proportional to the text
}

func (s *Schema) parseJSONSchema(text string, references []Reference) error {
	compact, tree, err := parseDocument(text)
	if err != nil {
		return err
	}
	s.text, s.normalized = compact, marshalTree(tree)
	s.setIdentity(s.normalized)
	if s.json, err = compileJSONSchema(tree, references, false); err != nil {
		repaired, again := compileJSONSchema(repairJSONSchema(tree), references, true)
		if again != nil {
			return err
		}
		s.json = repaired
	}
	s.json.constraints = digest(repairJSONSchema(tree))
	return nil
}

// compileJSONSchema repairs the references and tolerates Java's patterns if lenient is set.
func compileJSONSchema(tree any, references []Reference, lenient bool) (*jsonSchema, error) {
	var loader referenceLoader
	var patterns patternCompiler
	var compiler *jsonschema.Compiler
	start := func(document any) error {
		loader = referenceLoader{references: references, lenient: lenient}
		patterns = patternCompiler{compiled: map[string]jsonschema.Regexp{}, lenient: lenient}
		compiler = jsonschema.NewCompiler()
		compiler.DefaultDraft(jsonschema.Draft7) // as in Confluent's registry
		compiler.UseLoader(&loader)
		compiler.UseRegexpEngine(patterns.compile)
		return cmp.Or(loader.admit(tree), compiler.AddResource(jsonBase, document))
	}
	var root *jsonschema.Schema
	err := start(moveRoot(tree))
	if err == nil && loader.subschemas >= minBottomUp {
		root = compileBottomUp(compiler, moveRoot(tree))
	}
	if err == nil && root == nil {
		if err = start(tree); err == nil {
			root, err = compiler.Compile(jsonBase)
		}
	}
	patterns.compiled = nil
	if invalid, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		if cause, ok := errors.AsType[*jsonschema.ValidationError](invalid.Err); ok && strings.TrimSuffix(invalid.URL, "#") == jsonBase {
			return nil, explainViolation(cause, tree)
		}
	}
	if err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), jsonBase, ""))
	}
	return &jsonSchema{root: root, subschemas: loader.subschemas, extraBytes: 800*loader.subschemas + 2*loader.locationBytes + 50*patterns.size}, nil
}

// referenceLoader replaces the library's default loader, which reads files.
type referenceLoader struct {
	references    []Reference
	lenient       bool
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
	if l.lenient {
		tree = repairJSONSchema(tree)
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
	lenient  bool // also take Java's character classes and possessive quantifiers for valid
}

var unicodeEscape = regexp.MustCompile(`\\u[[:xdigit:]]{4}|\\.`)

// javaSyntax matches the part of a pattern that Go reports as invalid.
var javaSyntax = regexp.MustCompile(`^\\[pP]\{\w+(=\w+)?\}$|^([*+?]|\{[\d,]+\})\+$`)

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
		if c.lenient && javaSyntax.MatchString(e.Expr) {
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
