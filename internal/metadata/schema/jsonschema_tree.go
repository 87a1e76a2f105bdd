package schema

import (
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// This file prepares the document of a JSON schema for the library.

// The keywords whose value is a schema or a list of schemas, and those with schemas by name.
var (
	schemaKeywords = strings.Fields(`additionalItems additionalProperties allOf anyOf contains else if items not oneOf prefixItems
		propertyNames then unevaluatedItems unevaluatedProperties`)
	schemaMapKeywords = strings.Fields(`$defs definitions dependencies dependentSchemas patternProperties properties`)
)

var pointerEscaper = strings.NewReplacer("~", "~0", "/", "~1")

// eachSubschema calls visit for the schemas in tree with their locations, innermost first.
func eachSubschema(tree any, location string, visit func(schema any, location string)) {
	switch tree := tree.(type) {
	case []any:
		for i, element := range tree {
			eachSubschema(element, location+"/"+strconv.Itoa(i), visit)
		}
	case map[string]any:
		for _, keyword := range schemaMapKeywords { // definitions precede their uses
			members, _ := tree[keyword].(map[string]any)
			for _, name := range slices.Sorted(maps.Keys(members)) {
				eachSubschema(members[name], location+"/"+keyword+"/"+url.PathEscape(pointerEscaper.Replace(name)), visit)
			}
		}
		for _, keyword := range schemaKeywords {
			if member, ok := tree[keyword]; ok {
				eachSubschema(member, location+"/"+keyword, visit)
			}
		}
		visit(tree, location)
	case bool:
		visit(tree, location)
	}
}

var knownDraft = regexp.MustCompile(`^https?://json-schema\.org/(draft-0[467]/|draft/2019-09/|draft/2020-12/)?schema#?$`)

// repairJSONSchema removes, in place, what constrains no value but can violate the metaschema.
// Confluent's registry does not check that.
func repairJSONSchema(tree any) any {
	if new(referenceLoader).admit(tree) != nil { // the locations would be too long
		return tree
	}
	eachSubschema(tree, "", func(schema any, _ string) {
		object, _ := schema.(map[string]any)
		for _, annotation := range []string{"title", "description", "examples", "$comment", "readOnly", "writeOnly", "deprecated"} {
			delete(object, annotation)
		}
		if id, _ := object["$id"].(string); strings.HasPrefix(id, "#/") {
			delete(object, "$id")
		}
		if draft, _ := object["$schema"].(string); !knownDraft.MatchString(draft) {
			delete(object, "$schema")
		}
		for _, keyword := range []string{"enum", "required", "type"} {
			list, ok := object[keyword].([]any)
			if seen := map[string]bool{}; ok {
				object[keyword] = slices.DeleteFunc(slices.Clone(list), func(v any) bool {
					key, before := marshalTree(v), len(seen)
					seen[key] = true
					return len(seen) == before
				})
			}
			if ok && len(list) == 0 && keyword == "required" {
				delete(object, keyword)
			}
		}
	})
	return tree
}

const (
	minBottomUp = 200          // subschemas
	movedRoot   = "moved-root" // its name among the definitions
)

// moveRoot returns a document with the same definitions, to which it adds the rest of tree.
func moveRoot(tree any) any {
	object, _ := tree.(map[string]any)
	document, root := map[string]any{}, maps.Clone(object)
	for _, keyword := range []string{"$schema", "$id", "id", "$defs", "definitions"} {
		if value, ok := root[keyword]; ok {
			document[keyword] = value
			delete(root, keyword)
		}
	}
	definitions, ok := document["definitions"].(map[string]any)
	if _, taken := definitions[movedRoot]; ok && !taken || document["definitions"] == nil {
		all := map[string]any{movedRoot: root}
		maps.Copy(all, definitions)
		document["definitions"] = all
		return document
	}
	return nil
}

// compileBottomUp compiles the result of moveRoot, or returns nil. The library takes quadratic time in
// the subschemas that one call reaches for the first time, and each call reaches the document's root.
// That is empty here until the end, so each call adds only one subschema.
func compileBottomUp(compiler *jsonschema.Compiler, document any) *jsonschema.Schema {
	root, err := compiler.Compile(jsonBase)
	var moved *jsonschema.Schema
	eachSubschema(document, jsonBase+"#", func(_ any, location string) {
		if err != nil {
			return
		}
		var compiled *jsonschema.Schema
		if compiled, err = compiler.Compile(location); location == jsonBase+"#/definitions/"+movedRoot {
			moved = compiled
		}
	})
	if err != nil || moved == nil { // such as for a $ref into the moved part
		return nil
	}
	*root = *moved
	return root
}
