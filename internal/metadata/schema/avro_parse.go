package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var avroPrimitives = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}

var jsonStringsAndComments = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|//[^\r\n]*|(?s:/\*.*?\*/)`)

// parseAvroDocument is parseDocument for JSON that may have comments and repeated members. The
// compact text has neither, so stricter parsers read the same schema from it.
func parseAvroDocument(text string) (compact string, tree any, err error) {
	if compact, tree, err = parseDocument(text); err == nil {
		return compact, tree, nil
	}
	document, _, err := compactJSON([]byte(withoutComments(text)), MaxDepth)
	if err != nil {
		return "", nil, err
	}
	return parseDocument(string(document.appendWithoutRepeats(nil)))
}

// withoutComments keeps the line breaks, so that errors name the right line.
func withoutComments(text string) string {
	return jsonStringsAndComments.ReplaceAllStringFunc(text, func(match string) string {
		if match[0] == '"' {
			return match
		}
		return " " + strings.Repeat("\n", strings.Count(match, "\n"))
	})
}

// parseAvro accepts what Avro's Java library accepts.
func (s *Schema) parseAvro(text string, references []Reference) error {
	compact, tree, err := parseAvroDocument(text)
	if err != nil {
		return err
	}
	c, err := compileAvroReferences(references)
	if err != nil {
		return err
	}
	referenceFlaw := c.flaw
	c.flaw, c.steps = nil, 1<<20+16*s.totalBytes
	inherited := len(c.records)
	root, normalized := c.compile(tree, "")
	if c.finish(inherited, &referenceFlaw); c.err != nil {
		return c.err
	}
	s.avro, s.flaw = root, c.flaw
	s.text, s.normalized = compact, marshalTree(normalized)
	s.setIdentity(s.normalized)
	s.shape = sha256.Sum256(appendAvroShape([]byte(root.signature), root, map[*avroType]bool{}))
	return nil
}

func compileAvroReferences(references []Reference) (*avroCompiler, error) {
	c := &avroCompiler{named: map[string]*avroType{}, normal: map[string]map[string]any{}}
	seen := map[string]bool{} // one schema may be given under the names of several of its types
	for _, r := range references {
		if seen[r.Schema.text] {
			continue
		}
		seen[r.Schema.text] = true
		_, tree, err := parseAvroDocument(r.Schema.text)
		if err == nil {
			c.compile(tree, "")
		}
		if err := cmp.Or(err, c.err); err != nil {
			return nil, fmt.Errorf("reference %q: %w", r.Name, err)
		}
	}
	return c, nil
}

// Resolved returns an Avro schema with the types of its references inline, and any other as Text does.
func (s *Schema) Resolved() string {
	if s.avro == nil || len(s.references) == 0 {
		return s.text
	}
	all, _ := flatten(s.references) // Parse has had no error in any of these steps
	references, _ := compileAvroReferences(all)
	c, _ := compileAvroReferences(nil)
	c.inline = references.normal
	_, tree, _ := parseDocument(s.text)
	_, resolved := c.compile(tree, "")
	return marshalTree(resolved)
}

// appendAvroShape appends the definitions of the named types in t, in the order of their first use.
func appendAvroShape(dst []byte, t *avroType, seen map[*avroType]bool) []byte {
	if t == nil || seen[t] {
		return dst
	}
	if t.isNamed() {
		seen[t], dst = true, append(dst, t.definition...)
	}
	for _, f := range t.fields {
		dst = appendAvroShape(dst, f.typ, seen)
	}
	for _, branch := range t.branches {
		dst = appendAvroShape(dst, branch, seen)
	}
	return appendAvroShape(dst, t.element, seen)
}

// avroCompiler builds the types of a schema and its references.
type avroCompiler struct {
	named  map[string]*avroType      // by full name; one that is only used so far has no kind
	normal map[string]map[string]any // their normal forms, with explicit namespaces
	inline map[string]map[string]any // definitions that replace the first use of their names

	records, unions []*avroType // which finish completes
	steps           int         // remaining for checking defaults

	flaw error // the first mistake that leaves the encoding of records clear
	err  error // the first other mistake
}

func (c *avroCompiler) fail(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
}

func (c *avroCompiler) tolerate(format string, args ...any) {
	if c.flaw == nil {
		c.flaw = fmt.Errorf(format, args...)
	}
}

// finish does what needs all types to be defined. The first inherited records belong to references,
// whose flaws it reports separately.
func (c *avroCompiler) finish(inherited int, referenceFlaw *error) {
	for _, name := range slices.Sorted(maps.Keys(c.named)) {
		if c.named[name].kind == "" {
			c.fail("%q is not a primitive type, a type of this schema, or a type of a reference", name)
		}
	}
	if c.err != nil {
		return
	}
	for _, union := range c.unions {
		for _, branch := range union.branches {
			union.forms[branch.form()]++
		}
	}
	for n, record := range c.records {
		flaw := &c.flaw
		if n < inherited {
			flaw = referenceFlaw
		}
		for i, f := range record.fields {
			record.fields[i].canDefault = c.fits(f.typ, f.defaultValue, true, 0)
			switch {
			case f.defaultValue == nil, *flaw != nil, record.fields[i].canDefault, c.fits(f.typ, f.defaultValue, false, 0):
			case c.steps < 0:
				*flaw = fmt.Errorf("the default of field %q is too large or too deep once nested defaults are filled in", f.name)
			default:
				*flaw = fmt.Errorf("invalid default of field %q: %s", f.name, f.typ.mismatch(f.defaultValue).Reason)
			}
		}
	}
}

// fits reports whether v is a default for t. Java checks the symbols of enums only when it reads.
// The work is limited, because a record that defaults two fields to {} doubles it at each level.
func (c *avroCompiler) fits(t *avroType, v jsonValue, checkSymbols bool, depth int) bool {
	if v == nil {
		return false
	}
	if c.steps -= len(v) + len(t.fields) + len(t.branches); c.steps < 0 || depth > MaxDepth {
		c.steps = -1
		return false
	}
	ok := true
	visit := func(t *avroType, v jsonValue) { ok = ok && c.fits(t, v, checkSymbols, depth+1) }
	switch {
	case t.kind == "union":
		ok = false
		for _, branch := range t.branches { // all of them, because a reader may try any
			ok = c.fits(branch, v, checkSymbols, depth) || ok
		}
		return ok && c.steps >= 0
	case t.kind == "int" || t.kind == "long":
		n := parseExact(v)
		return n != nil && n.IsInt() && n.Num().IsInt64() && (t.kind == "long" || n.Num().Int64() == int64(int32(n.Num().Int64())))
	case (t.kind == "float" || t.kind == "double") && v.isString():
		_, err := strconv.ParseFloat(string(v.unquote()), 64)
		return err == nil
	case t.kind == "bytes" || t.kind == "fixed":
		return v.isString()
	case !t.admits(v):
		return false
	case t.kind == "enum" && checkSymbols:
		_, ok = t.index[string(v.unquote())]
	case t.kind == "array":
		for _, element := range v.elements() {
			visit(t.element, element)
		}
	case t.kind == "map":
		for _, member := range v.members() {
			visit(t.element, member)
		}
	case t.kind == "record":
		given := map[string]jsonValue{}
		for name, member := range v.members() {
			given[string(name)] = member
		}
		for _, f := range t.fields {
			if member, found := given[f.name]; found {
				visit(f.typ, member)
			} else if _, nullable := f.typ.index["null"]; f.defaultValue != nil || checkSymbols || !nullable {
				visit(f.typ, f.defaultValue)
			}
		}
	}
	return ok
}

// compile returns the type and the normal form of a schema.
func (c *avroCompiler) compile(tree any, namespace string) (*avroType, any) {
	switch tree := tree.(type) {
	case string:
		return c.find(tree, namespace)
	case []any:
		t := &avroType{kind: "union", name: "union", index: map[string]int{}}
		normal, signatures := make([]any, len(tree)), make([]any, len(tree))
		for i, branch := range tree {
			var b *avroType
			b, normal[i] = c.compile(branch, namespace)
			if _, repeated := t.index[b.name]; repeated {
				c.fail("a union has two branches of type %q", b.name)
			} else if b.kind == "union" {
				c.fail("a union cannot be a branch of another union")
			}
			t.branches, t.index[b.name], signatures[i] = append(t.branches, b), i, b.signature
		}
		t.signature, c.unions = digest(signatures), append(c.unions, t)
		return t, normal
	case map[string]any:
		return c.compileObject(tree, namespace)
	}
	c.fail("%s is not a type", marshalTree(tree))
	return &avroType{}, nil
}

// find returns the type with a name, which may be defined later.
func (c *avroCompiler) find(name, namespace string) (*avroType, any) {
	if slices.Contains(avroPrimitives, name) {
		return &avroType{kind: name, name: name, signature: name}, name
	}
	full := qualify(name, namespace)
	for _, name := range []string{full, name} {
		if t := c.named[name]; t != nil {
			return t, t.name
		}
		if definition := c.inline[name]; definition != nil {
			return c.compileObject(definition, namespace)
		}
	}
	if len(full) > maxNameBytes {
		c.fail("%w", errLongName)
		return &avroType{}, nil
	}
	c.named[full] = &avroType{name: full, signature: full}
	return c.named[full], full
}

func (c *avroCompiler) compileObject(object map[string]any, namespace string) (*avroType, any) {
	normal := maps.Clone(object)
	kind, _ := object["type"].(string)
	child := map[string]string{"array": "items", "map": "values"}[kind]
	for _, required := range []string{"type", child} {
		if required != "" && object[required] == nil && c.err == nil {
			c.fail("%s has no %q", abbreviate(marshalTree(object), 100), required)
		}
	}
	t := &avroType{kind: kind, name: kind}
	t.logical, _ = object["logicalType"].(string)
	if t.declaresDecimal = t.logical == "decimal"; t.declaresDecimal {
		t.precision, t.scale = intAttribute(object["precision"]), intAttribute(object["scale"])
		if t.precision < 1 || t.precision > maxNumberBytes || t.scale < 0 || t.scale > t.precision {
			t.logical = "" // the specification says to ignore an invalid logical type
		}
	}
	attributes := maps.Clone(object)
	delete(attributes, "doc") // Java keeps it only in named types and fields
	switch {
	case child != "":
		t.element, normal[child] = c.compile(object[child], namespace)
		attributes[child] = t.element.signature
	case kind == "record", kind == "error", kind == "enum", kind == "fixed":
		return c.define(t, normal, namespace)
	case !slices.Contains(avroPrimitives, kind): // attributes beside a name do not change the named type
		t, normal["type"] = c.compile(object["type"], namespace)
		if len(normal) == 1 {
			return t, normal["type"]
		}
		return t, normal
	case len(normal) == 1:
		return c.find(kind, "")
	}
	if t.signature = kind; len(attributes) > 1 {
		t.signature = digest(attributes)
	}
	return t, normal
}

// define completes a named type from object, which becomes its normal form.
func (c *avroCompiler) define(t *avroType, object map[string]any, enclosing string) (*avroType, any) {
	namespace, ok := object["namespace"].(string)
	if !ok {
		namespace = enclosing
	}
	name, _ := object["name"].(string)
	t.name = qualify(name, namespace)
	switch {
	case len(t.name) > maxNameBytes:
		c.fail("%w", errLongName)
	case name == "", slices.Contains(avroPrimitives, t.name):
		c.fail(`a type %q needs a "name" that is not that of a primitive type`, t.kind)
	}
	if c.err != nil {
		return t, nil
	}
	for part := range strings.SplitSeq(t.name, ".") {
		c.checkName(part)
	}
	dot := strings.LastIndexByte(t.name, '.')
	namespace = t.name[:max(dot, 0)]
	object["name"], object["namespace"] = t.name[dot+1:], namespace
	t.signature, t.index = t.name, map[string]int{}
	for _, alias := range c.list(object, "aliases") {
		t.aliases = append(t.aliases, qualify(strings.TrimPrefix(alias, "."), namespace))
	}

	earlier := c.named[t.name]
	if earlier == nil {
		c.named[t.name] = t
	} else if earlier.kind == "" { // its uses point there
		*earlier = *t
		t, earlier = earlier, nil
	}
	attributes := printedAttributes(object, t.aliases)
	switch t.kind {
	case "fixed":
		size, err := strconv.ParseInt(fmt.Sprint(object["size"]), 10, 32)
		if t.size = int(size); err != nil || size < 0 {
			c.fail(`fixed %q needs a "size" that is a whole number of bytes`, t.name)
		}
	case "enum":
		if t.symbols = c.list(object, "symbols"); object["symbols"] == nil {
			c.fail(`enum %q has no "symbols"`, t.name)
		}
		for _, symbol := range t.symbols {
			c.addMember(t, symbol)
		}
		symbol, _ := object["default"].(string)
		_, t.hasDefaultSymbol = t.index[symbol]
		attributes["default"] = symbol
	default:
		t.kind = "record"
		object["fields"], attributes["fields"] = c.defineFields(t, object["fields"], namespace)
	}
	t.definition = digest(attributes)

	if earlier != nil {
		if !earlier.hasLayoutOf(t) {
			c.fail("%q has two different definitions", t.name)
		}
		return earlier, t.name
	}
	c.normal[t.name] = maps.Clone(object)
	if namespace == enclosing {
		delete(object, "namespace")
	}
	return t, object
}

// hasLayoutOf reports whether two definitions of a name agree in all that affects records.
func (t *avroType) hasLayoutOf(u *avroType) bool {
	return t.kind == u.kind && t.size == u.size && t.logical == u.logical && t.scale == u.scale && slices.Equal(t.symbols, u.symbols) &&
		slices.EqualFunc(t.fields, u.fields, func(a, b avroField) bool {
			return a.name == b.name && a.typ.signature == b.typ.signature && string(a.defaultValue) == string(b.defaultValue)
		})
}

// defineFields returns the normal forms of a record's fields, and what they add to its definition.
func (c *avroCompiler) defineFields(t *avroType, tree any, namespace string) (normal, definitions []any) {
	fields, ok := tree.([]any)
	if !ok {
		c.fail(`record %q needs an array of "fields"`, t.name)
	}
	normal, c.records = make([]any, len(fields)), append(c.records, t)
	for i, field := range fields {
		object, _ := field.(map[string]any)
		name, _ := object["name"].(string)
		if name == "" || object["type"] == nil {
			c.fail(`field %d of record %q must be an object with a "name" and a "type"`, i+1, t.name)
			return nil, nil
		}
		c.addMember(t, name)
		object = maps.Clone(object)
		f := avroField{name: name, aliases: c.list(object, "aliases")}
		f.typ, object["type"] = c.compile(object["type"], namespace)
		attributes := printedAttributes(object, f.aliases)
		attributes["type"] = f.typ.signature
		if value, ok := object["default"]; ok {
			f.defaultValue = jsonValue(marshalTree(value))
			_, isNumber := value.(json.Number)
			if n := parseExact([]byte(fmt.Sprint(value))); n != nil && (isNumber || f.typ.kind == "float" || f.typ.kind == "double") {
				attributes["default"] = []any{"number", n.String()}
			}
		}
		order := "ascending"
		if value, ok := object["order"]; ok {
			order = strings.ToLower(fmt.Sprint(value))
		}
		if attributes["order"] = order; order != "ascending" && order != "descending" && order != "ignore" {
			c.tolerate(`the "order" of field %q must be ascending, descending or ignore`, name)
		}
		t.fields, normal[i], definitions = append(t.fields, f), object, append(definitions, digest(attributes))
	}
	return normal, definitions
}

// printedAttributes returns the attributes of a named type or a field that survive parsing and printing.
func printedAttributes(object map[string]any, aliases []string) map[string]any {
	attributes := maps.Clone(object)
	attributes["aliases"] = slices.Compact(slices.Sorted(slices.Values(aliases)))
	attributes["doc"], _ = object["doc"].(string)
	return attributes
}

// addMember adds a field or a symbol to the index of t.
func (c *avroCompiler) addMember(t *avroType, name string) {
	if _, repeated := t.index[name]; repeated {
		c.fail("%s %q has %q twice", t.kind, t.name, name)
	}
	c.checkName(name)
	t.index[name] = len(t.index)
}

// avroName matches the names that Java accepts, and hyphens, which Debezium copies from topic names.
var avroName = regexp.MustCompile(`^[\pL_-][\pL\p{Nd}_-]*$`)

func (c *avroCompiler) checkName(name string) {
	if !avroName.MatchString(name) {
		c.tolerate("invalid name %q: must be letters, digits and underscores, and not start with a digit", name)
	}
}

// list returns an attribute that is absent or an array of strings.
func (c *avroCompiler) list(object map[string]any, attribute string) (list []string) {
	elements, ok := object[attribute].([]any)
	for _, element := range elements {
		text, isText := element.(string)
		list, ok = append(list, text), ok && isText
	}
	if !ok && object[attribute] != nil {
		c.fail("the %q of %q must be an array of strings", attribute, object["name"])
	}
	return list
}

func qualify(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}
	return namespace + "." + name
}

// digest returns a short text that is equal for equal trees.
func digest(tree any) string { return fmt.Sprintf("#%x", sha256.Sum256([]byte(marshalTree(tree)))) }
