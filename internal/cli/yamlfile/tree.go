package yamlfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
)

const (
	// maxAliasBytes limits what all aliases of a file expand to.
	maxAliasBytes = 64 << 20
	// nodeBytes is what a node counts for besides its text.
	nodeBytes = 48
)

// ErrTooLarge means that the aliases of a file expand to more than maxAliasBytes.
var ErrTooLarge = errors.New("the aliases of a file may expand to at most " + units.FormatSize(maxAliasBytes))

var errRepeatedKey = errors.New(`a key may appear only once; if these are entries of a list, start each with "- "`)

// checkTrees returns the first mistake in the documents of one file, in time proportional to its length.
// If there is none, Fields cannot fail, and a walk that follows all aliases is bounded.
func checkTrees(documents []*yaml.Node) error {
	c := treeChecker{sizes: map[*yaml.Node]int{}}
	for _, root := range documents {
		if _, err := c.check(root); err != nil {
			return err
		}
	}
	return nil
}

type treeChecker struct {
	sizes      map[*yaml.Node]int // expanded size of each anchored node that has been checked to its end
	aliasBytes int
}

// check returns the size of a node with its aliases expanded, or the first mistake in it.
func (c *treeChecker) check(node *yaml.Node) (size int, _ error) {
	if node.Kind == yaml.AliasNode {
		return c.checkAlias(node)
	}
	if node.Kind == yaml.MappingNode {
		if err := checkKeys(node); err != nil {
			return 0, err
		}
	}
	size = nodeBytes + len(node.Value)
	for _, child := range node.Content {
		childSize, err := c.check(child)
		if err != nil {
			return 0, err
		}
		size += childSize
	}
	if node.Anchor != "" {
		c.sizes[node] = size
	}
	return size, nil
}

func (c *treeChecker) checkAlias(node *yaml.Node) (size int, _ error) {
	size, isComplete := c.sizes[node.Alias]
	if !isComplete { // an anchor precedes its aliases, so this one is inside the anchored node
		return 0, fmt.Errorf("line %d: the anchor %.60q contains itself", node.Line, node.Value)
	}
	c.aliasBytes += size
	if c.aliasBytes > maxAliasBytes {
		return 0, fmt.Errorf("line %d: *%.60s is repeated too often: %w", node.Line, node.Value, ErrTooLarge)
	}
	return size, nil
}

func checkKeys(mapping *yaml.Node) error {
	lines := map[string]int{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := Resolve(pair[0])
		line := pair[0].Line
		if key.Kind != yaml.ScalarNode {
			return fmt.Errorf("line %d: a key must be a single value; if this is a template such as {{ name }}, render it first", line)
		}
		if first, isRepeated := lines[key.Value]; isRepeated {
			return fmt.Errorf("line %d: mapping key %.60q already defined at line %d: %w", line, key.Value, first, errRepeatedKey)
		}
		lines[key.Value] = line
		if isMergeKey(key) && slices.ContainsFunc(mergeSources(pair[1]), isNotMapping) {
			return fmt.Errorf("line %d: the value of << must be a mapping or a list of mappings, such as *defaults", line)
		}
	}
	return nil
}

func isMergeKey(key *yaml.Node) bool { return key.Value == "<<" && key.ShortTag() == "!!merge" }

func isNotMapping(node *yaml.Node) bool { return Resolve(node).Kind != yaml.MappingNode }

// mergeSources returns the nodes that the value of a merge key names.
func mergeSources(value *yaml.Node) []*yaml.Node {
	if value.Kind == yaml.SequenceNode {
		return value.Content
	}
	return []*yaml.Node{value}
}

// Field is a key of a mapping with its value, which is never an alias.
type Field struct {
	Key   string
	Line  int
	Value *yaml.Node
}

// Fields returns the fields of a mapping, followed by those that its merge key adds.
func Fields(mapping *yaml.Node) []Field {
	return appendFields(nil, map[string]bool{}, mapping)
}

func appendFields(fields []Field, seen map[string]bool, mapping *yaml.Node) []Field {
	var sources []*yaml.Node
	for pair := range slices.Chunk(Resolve(mapping).Content, 2) {
		key := Resolve(pair[0])
		switch {
		case isMergeKey(key):
			sources = mergeSources(pair[1])
		case !seen[key.Value]:
			seen[key.Value] = true
			fields = append(fields, Field{key.Value, pair[0].Line, Resolve(pair[1])})
		}
	}
	for _, source := range sources {
		fields = appendFields(fields, seen, source)
	}
	return fields
}

// Resolve returns the node that an alias stands for, and any other node unchanged.
func Resolve(node *yaml.Node) *yaml.Node {
	if node.Alias != nil {
		return node.Alias
	}
	return node
}

// IsNull reports whether a node is null, whether or not that is written out.
func IsNull(node *yaml.Node) bool {
	spellings := []string{"", "~", "null", "Null", "NULL"}
	return node.ShortTag() == "!!null" && slices.Contains(spellings, node.Value)
}

// IsMissing reports whether nothing is written in the place of a value, not even a pair of quotes.
func IsMissing(node *yaml.Node) bool {
	const explicit = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.TaggedStyle
	return node.Kind == yaml.ScalarNode && node.Value == "" && node.Style&explicit == 0
}

// isEmptyText reports whether a value is a pair of quotes.
func isEmptyText(node *yaml.Node) bool {
	return node.ShortTag() == "!!str" && node.Value == "" && !IsMissing(node)
}

// isBlank reports whether a value is missing, empty or only white space.
func isBlank(node *yaml.Node) bool {
	isWrittenNull := IsNull(node) && !IsMissing(node)
	return node.Kind == yaml.ScalarNode && strings.TrimSpace(node.Value) == "" && !isWrittenNull
}

// NoValue returns the error for a key whose value is missing or blank.
func NoValue(key string) error {
	if lacksSpace(key) {
		return errors.New("has no value; " + spaceHint)
	}
	return errors.New("has no value; write one, or remove the key")
}

const spaceHint = `put a space after the colon, as in "key: value"`

// lacksSpace recognizes {key:value}, which YAML reads as one key without a value.
func lacksSpace(key string) bool { return strings.Contains(key, ":") }
