package apply

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sort"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
)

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
		} else {
			err = locate(text, err)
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

// locate makes a syntax error name the line of its mistake.
func locate(text []byte, err error) error {
	problem := brokenBlock.FindString(err.Error())
	if problem != "" {
		lines := bytes.SplitAfter(text, []byte("\n"))
		line := sort.Search(len(lines), func(n int) bool { return hasBrokenBlock(bytes.Join(lines[:n], nil)) })
		return fmt.Errorf("line %d: %s; check its indentation and quotes", line, problem)
	}
	if !namesLocation.MatchString(err.Error()) {
		return fmt.Errorf("line 1: %w", err)
	}
	return err
}

// brokenBlock matches the errors for which the YAML library names the start of the enclosing block.
var brokenBlock = regexp.MustCompile(`did not find expected (key|'-' indicator)`)

func hasBrokenBlock(text []byte) bool {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		err := decoder.Decode(new(yaml.Node))
		if err != nil {
			return brokenBlock.MatchString(err.Error())
		}
	}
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
