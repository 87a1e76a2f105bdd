package yamlfile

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
)

// parse returns the roots of the documents in a YAML stream or JSON file.
func parse(text []byte) ([]*yaml.Node, error) {
	text, err := units.DecodeText(text)
	if err != nil {
		return nil, err
	}
	if err := checkCharacters(text); err != nil {
		return nil, err
	}
	text = requoteJSON(text)
	if err := checkBeginning(text); err != nil {
		return nil, err
	}
	documents, err := decode(text)
	if err != nil {
		problem := strings.ReplaceAll(locate(text, err).Error(), "yaml: ", "")
		return nil, fmt.Errorf("invalid YAML: %s%s", problem, cmp.Or(pasteHint(text), quotingHint(text)))
	}
	return documents, checkTrees(documents)
}

func decode(text []byte) (documents []*yaml.Node, _ error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		if err == io.EOF {
			return documents, nil
		}
		if err != nil {
			return nil, err
		}
		documents = append(documents, document.Content[0])
	}
}

// checkBeginning looks for a repeated key in the first lines of a large file. A syntax tree takes
// many times the memory of its text, and a mistake that a template repeats shows early.
func checkBeginning(text []byte) error {
	const beginningBytes = 256 << 10
	if len(text) <= beginningBytes {
		return nil
	}
	end := bytes.LastIndexByte(text[:beginningBytes], '\n') + 1
	documents, _ := decode(text[:end]) // none if the cut has broken the syntax
	err := checkTrees(documents)
	if errors.Is(err, errRepeatedKey) { // another mistake may be due to the cut
		return err
	}
	return nil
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
	_, err := decode(text)
	return err != nil && brokenBlock.MatchString(err.Error())
}

// namesLocation matches the YAML library's syntax errors, except for those in the first line.
var namesLocation = regexp.MustCompile(`^yaml: (line \d|unknown anchor)`)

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

// pasteHint names the first artifact of copying and pasting in text. The YAML library's syntax
// errors do not say which character is at fault.
func pasteHint(text []byte) string {
	for i, line := range strings.Split(string(text), "\n") {
		switch line = strings.TrimLeft(line, " "); {
		case strings.HasPrefix(line, "\t"):
			return fmt.Sprintf("; line %d is indented with a tab", i+1)
		case strings.HasPrefix(line, "```"):
			return fmt.Sprintf("; line %d is a Markdown code fence", i+1)
		case strings.HasPrefix(line, "//"), strings.HasPrefix(line, "/*"):
			return fmt.Sprintf("; line %d is a comment, which must start with #", i+1)
		case strings.Contains(line, "\u00a0"):
			return fmt.Sprintf("; line %d contains a non-breaking space", i+1)
		}
	}
	return ""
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
