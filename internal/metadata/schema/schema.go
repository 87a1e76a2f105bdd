// Package schema parses Avro, Protobuf and JSON schemas, checks their compatibility, and converts
// records between JSON and Confluent's framing.
//
// Schemas and records are untrusted. The package performs no I/O: an import or a $ref resolves only
// to a reference that the caller passes, or to a built-in file. Every operation has a bound on its
// depth and on its work.
package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
)

const (
	// MaxBytes limits the text of one schema.
	MaxBytes = 1 << 20
	// MaxTotalBytes limits the text of a schema together with its references.
	MaxTotalBytes = 4 << 20
	// MaxReferences limits the direct and indirect references of a schema.
	MaxReferences = 100
	// MaxDepth limits the nesting of a schema's text.
	MaxDepth = 128

	// maxNameBytes limits a qualified name, which the libraries copy for each member and each use.
	maxNameBytes = 512
	maxReasons   = 20 // of one compatibility check
)

// ErrInvalid is wrapped by every error of Parse and ParseFormat.
var ErrInvalid = errors.New("invalid schema")

var errLongName = fmt.Errorf("a qualified name has more than %d bytes", maxNameBytes)

// Format is a schema language, spelled as in the schemaType field of Confluent's API.
type Format string

// The supported formats.
const (
	Avro     Format = "AVRO"
	Protobuf Format = "PROTOBUF"
	JSON     Format = "JSON"
)

// ParseFormat returns the format with the given name, in any case. The empty name means Avro.
func ParseFormat(name string) (Format, error) {
	switch f := Format(strings.ToUpper(name)); f {
	case "":
		return Avro, nil
	case Avro, Protobuf, JSON:
		return f, nil
	}
	return "", fmt.Errorf("%w: unknown type %q: must be AVRO, PROTOBUF or JSON", ErrInvalid, name)
}

// Reference is a schema that another one uses. Name is the Avro type, the Protobuf import path or
// the URL in a $ref.
type Reference struct {
	Name   string
	Schema *Schema
}

// Schema is a parsed schema. It is immutable and safe for concurrent use.
type Schema struct {
	format     Format
	text       string
	normalized string
	identity   [sha256.Size]byte
	references []Reference // direct
	totalBytes int         // of the text, with that of all references
	separators int         // likewise; they approximate the number of declarations
	noEncoder  error       // see WithoutEncoder
	stale      error       // see AsStale

	shape [sha256.Size]byte // see Equivalent
	flaw  error             // see Flaw

	// The field for the format is set, unless the schema is opaque.
	avro  *avroType
	proto *protoSchema
	json  *jsonSchema
}

// Parse parses a schema with its direct references. Protobuf is accepted as text or as a base64
// FileDescriptorProto.
func Parse(format Format, text string, references []Reference) (*Schema, error) {
	s, err := ParseLeniently(format, text, references)
	if err = cmp.Or(err, s.Flaw()); err != nil {
		return nil, err
	}
	return s, nil
}

// ParseLeniently is Parse for a schema that some registry already holds. It tolerates a Flaw. If that
// leaves no meaning to a text with valid syntax, the result is opaque: it has an identity, but
// converts no records and is compatible only with itself.
func ParseLeniently(format Format, text string, references []Reference) (*Schema, error) {
	s := Unparsed(format, text, references)
	if err := s.parse(s.text); err != nil {
		return nil, invalid(err)
	}
	return s, nil
}

// Unparsed returns a Schema for use in a Reference only. A schema is parsed together with the text of
// its references, so parsing each of them on its own would take quadratic time.
func Unparsed(format Format, text string, references []Reference) *Schema {
	return &Schema{format: format, text: strings.TrimPrefix(text, "\ufeff"), references: slices.Clone(references)}
}

func invalid(err error) error {
	return fmt.Errorf("%w: %s", ErrInvalid, abbreviate(err.Error(), 1000))
}

// Flaw returns the error with which Parse rejects s, or nil. s may be nil.
func (s *Schema) Flaw() error {
	if s == nil || s.flaw == nil {
		return nil
	}
	return invalid(s.flaw)
}

func (s *Schema) isOpaque() bool { return s.avro == nil && s.proto == nil && s.json == nil }

// Weigh returns the size of a text with its references, to which the cost of parsing is proportional.
// It fails if a Protobuf file would then cost more than the largest one without references.
func Weigh(format Format, text string, references []Reference) (total int, _ error) {
	all, _ := flatten(references) // Parse reports the limit
	all = append(all, Reference{Schema: &Schema{text: text}})
	for _, r := range all {
		total += len(r.Schema.text)
	}
	if format != Protobuf || len(all) == 1 || total <= MaxBytes || total > MaxTotalBytes {
		return total, nil
	}
	code := 0
	for _, r := range all {
		if code += len(protoStringsAndComments.ReplaceAllString(r.Schema.text, "")); code > MaxBytes {
			return total, invalid(fmt.Errorf("the declarations, with those of references, exceed the limit of %d bytes", MaxBytes))
		}
	}
	return total, nil
}

func (s *Schema) parse(text string) (err error) {
	defer recoverAsError(&err)
	switch {
	case len(text) > MaxBytes:
		return fmt.Errorf("%d bytes exceed the limit of %d", len(text), MaxBytes)
	case strings.TrimSpace(text) == "":
		return errors.New("the schema is empty")
	case !utf8.ValidString(text):
		return errors.New("the text is not UTF-8")
	}
	all, err := flatten(s.references)
	if err != nil {
		return err
	}
	s.totalBytes = len(text)
	for _, r := range all {
		if r.Schema.format != s.format {
			return fmt.Errorf("reference %q is %s, not %s", r.Name, r.Schema.format, s.format)
		}
		s.totalBytes += len(r.Schema.text)
	}
	if s.totalBytes > MaxTotalBytes {
		return fmt.Errorf("%d bytes with references exceed the limit of %d", s.totalBytes, MaxTotalBytes)
	}
	switch s.format {
	case Avro:
		err = s.parseAvro(text, all)
	case Protobuf:
		err = s.parseProtobuf(text, all)
	case JSON:
		err = s.parseJSONSchema(text, all)
	default:
		return fmt.Errorf("unknown type %q", s.format)
	}
	if err != nil && hasValidSyntax(s.format, text) {
		*s = Schema{format: s.format, text: text, normalized: text, references: s.references, totalBytes: s.totalBytes, flaw: err}
		s.setIdentity("opaque\x00" + text)
		return nil
	}
	for _, r := range append(all, Reference{Schema: s}) {
		for _, separator := range []string{",", ";", "{"} {
			s.separators += strings.Count(r.Schema.text, separator)
		}
	}
	// A registry stores one of these forms, and must be able to parse it again.
	if n := max(len(s.text), len(s.normalized)); err == nil && n > MaxBytes {
		return fmt.Errorf("%d bytes after normalization exceed the limit of %d", n, MaxBytes)
	}
	return err
}

func hasValidSyntax(format Format, text string) bool {
	if format != Protobuf {
		return json.Valid([]byte(text))
	}
	if checkProtoShape(protoStringsAndComments.ReplaceAllString(text, " ")) != nil {
		return false
	}
	_, err := parser.Parse(protoFileName, strings.NewReader(text), reporter.NewHandler(nil))
	return err == nil
}

// flatten returns the direct and indirect references, each after those that it uses. If several
// have one name, the nearest wins.
func flatten(direct []Reference) ([]Reference, error) {
	nearest := map[string]*Schema{}
	for queue := slices.Clone(direct); len(queue) > 0; queue = queue[1:] {
		if r := queue[0]; nearest[r.Name] == nil {
			if len(nearest) == MaxReferences {
				return nil, fmt.Errorf("more than %d references", MaxReferences)
			}
			nearest[r.Name] = r.Schema
			queue = append(queue, r.Schema.references...)
		}
	}
	var all []Reference
	var visit func([]Reference)
	visit = func(references []Reference) {
		for _, r := range references {
			if s := nearest[r.Name]; s != nil {
				delete(nearest, r.Name)
				visit(s.references)
				all = append(all, Reference{r.Name, s})
			}
		}
	}
	visit(direct)
	return all, nil
}

// Format returns the schema's language.
func (s *Schema) Format() Format { return s.format }

// Text returns the form to store and to show: compact JSON, or the text of a .proto file.
func (s *Schema) Text() string { return s.text }

// Normalized returns the text with qualified names, without comments, and with attributes in a
// fixed order.
func (s *Schema) Normalized() string { return s.normalized }

// Identity is equal for all spellings of one schema. Unlike Avro's canonical form, it covers
// defaults, aliases and documentation. It does not cover the references.
func (s *Schema) Identity() [sha256.Size]byte { return s.identity }

// Equivalent reports whether a serializer may have printed one schema as the other. Beyond Identity,
// it ignores the order of Protobuf's fields, and whether an Avro type is inline or in a reference.
// It does not cover the references of other formats.
func Equivalent(a, b *Schema) bool { return a.shape == b.shape }

// Serialized returns a Protobuf schema as a base64 FileDescriptorProto, and any other as Text does.
func (s *Schema) Serialized() string {
	if s.proto != nil {
		return s.proto.serialized
	}
	return s.text
}

// TextBytes returns the size of the text with that of all references.
func (s *Schema) TextBytes() int { return s.totalBytes }

// Size estimates the bytes of memory that the schema retains.
func (s *Schema) Size() int {
	size := 32<<10 + min(60*s.totalBytes, 4*s.totalBytes+1000*s.separators)
	if s.json != nil {
		size += s.json.extraBytes
	}
	return size
}

func (s *Schema) setIdentity(canonical string) {
	s.identity = sha256.Sum256([]byte(string(s.format) + "\x00" + canonical))
	s.shape = s.identity
}

// Incompatibilities returns the reasons why reader cannot be proven to read everything that was
// written with writer. It returns none if the schemas are compatible.
func Incompatibilities(reader, writer *Schema) []string {
	var reasons []string
	err := func() (err error) {
		defer recoverAsError(&err)
		switch {
		case reader.format != writer.format:
			return fmt.Errorf("the reader's schema is %s, but the writer's is %s", reader.format, writer.format)
		case reader.identity == writer.identity && SameReferences(reader.references, writer.references):
		case reader.isOpaque():
			return fmt.Errorf("the reader's schema cannot be interpreted: %w", reader.Flaw())
		case writer.isOpaque():
			return fmt.Errorf("the writer's schema cannot be interpreted: %w", writer.Flaw())
		case reader.format == Avro:
			reasons = avroIncompatibilities(reader.avro, writer.avro)
		case reader.format == Protobuf:
			reasons = protoIncompatibilities(reader.proto.file, writer.proto.file)
		case reader.json.constraints != writer.json.constraints || !SameReferences(reader.references, writer.references):
			reasons = jsonIncompatibilities(reader.json.root, writer.json.root)
		}
		return nil
	}()
	if err != nil {
		return []string{err.Error()}
	}
	return reasons[:min(len(reasons), maxReasons)]
}

// SameReferences reports whether two lists of references, and all that they use, have the same names
// and texts.
func SameReferences(a, b []Reference) bool {
	as, errA := flatten(a)
	bs, errB := flatten(b)
	return errA == nil && errB == nil && slices.EqualFunc(as, bs, func(a, b Reference) bool {
		return a.Name == b.Name && a.Schema.text == b.Schema.text
	})
}

// recoverAsError keeps a library's panic on untrusted input from stopping the broker. A stored
// schema or record would otherwise stop it again after every restart.
func recoverAsError(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("internal error: %v", p)
	}
}

// abbreviate shortens text from the input for use in an error message.
func abbreviate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "..."
}
