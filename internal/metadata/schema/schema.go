// Package schema parses Avro, Protobuf and JSON schemas, checks their compatibility, and converts
// records between JSON and Confluent's framing.
//
// Schemas and records are untrusted. The package performs no I/O: an import or a $ref resolves only
// to a reference that the caller passes, or to a built-in file. Every operation has a bound on its
// depth and on its work.
package schema

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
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

	// The field for the format is set.
	avro  *avroSchema
	proto *protoSchema
	json  *jsonSchema
}

// Parse parses a schema with its direct references. Protobuf is accepted as text or as a base64
// FileDescriptorProto.
func Parse(format Format, text string, references []Reference) (*Schema, error) {
	s := &Schema{format: format, references: slices.Clone(references)}
	if err := s.parse(strings.TrimPrefix(text, "\ufeff")); err != nil {
		return nil, fmt.Errorf("%w: %s", ErrInvalid, abbreviate(err.Error(), 1000))
	}
	return s, nil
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
		err = fmt.Errorf("unknown type %q", s.format)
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

// Serialized returns a Protobuf schema as a base64 FileDescriptorProto, and any other as Text does.
func (s *Schema) Serialized() string {
	if s.proto != nil {
		return s.proto.serialized
	}
	return s.text
}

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
		case identical(reader, writer):
		case reader.format == Avro:
			reasons = avroIncompatibilities(reader.avro, writer.avro)
		case reader.format == Protobuf:
			reasons = protoIncompatibilities(reader.proto.file, writer.proto.file)
		default:
			reasons = jsonIncompatibilities(reader.json.root, writer.json.root)
		}
		return nil
	}()
	if err != nil {
		return []string{err.Error()}
	}
	return reasons[:min(len(reasons), maxReasons)]
}

// identical reports whether two schemas and all their references are equivalent.
func identical(a, b *Schema) bool {
	as, _ := flatten(a.references) // Parse has checked the limit
	bs, _ := flatten(b.references)
	return a.identity == b.identity && slices.EqualFunc(as, bs, func(a, b Reference) bool {
		return a.Name == b.Name && a.Schema.identity == b.Schema.identity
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
