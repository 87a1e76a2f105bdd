package search

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

const (
	// maxPathSteps bounds how often a value is parsed.
	maxPathSteps = 16
	// Numbers of up to maxNumberBytes are distinct at numberPrecision bits.
	maxNumberBytes  = 128
	numberPrecision = 512
)

const (
	// Unquoted text has no spaces or quotation marks, including those that word processors insert.
	space       = `\s\p{Z}`
	notInWords  = space + `\p{Cf}"'„‚\p{Pi}\p{Pf}`
	stepPattern = `"(?:[^"\\]|\\.)*"|[^` + notInWords + `.\[\]=!<>]+`
)

var (
	pathStep  = regexp.MustCompile(stepPattern)
	condition = regexp.MustCompile(`^(?:\$\.)?((?:` + stepPattern + `|\[\d+\])(?:\.(?:` + stepPattern + `)|\[\d+\])*)[` + space + `]*(==?|!=|<=?|>=?)[` + space + `]*([^` + space + `=!<>].*)$`)
	bareWord  = regexp.MustCompile(`^[^` + notInWords + `{\[]+$`)
	// mistyped matches words that were probably meant as a number or a constant.
	mistyped = regexp.MustCompile(`(?i)^(true|false|null|none|[-+−–]?[\d.,_]+)$`)
)

// field is a condition on one field of a JSON value.
type field struct {
	path     []string // object keys and array indexes
	operator string
	operand  any // nil, bool, string or *big.Float
}

func parseField(text string) (*field, error) {
	parts := condition.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return nil, errors.New(`must be a path, one of = != < <= > >=, and a value, as in item.quantity >= 2 or "first name" = "Ann"`)
	}
	f := &field{path: pathStep.FindAllString(parts[1], -1), operator: parts[2]}
	if len(f.path) > maxPathSteps {
		return nil, fmt.Errorf("the path has more than %d steps", maxPathSteps)
	}
	for i, step := range f.path {
		if step[0] == '"' && json.Unmarshal([]byte(step), &f.path[i]) != nil {
			return nil, fmt.Errorf("%s is not a JSON string", step)
		}
	}
	var ok bool
	switch f.operand, ok = parseScalar([]byte(parts[3])); {
	case !ok && bareWord.MatchString(parts[3]) && !mistyped.MatchString(parts[3]):
		f.operand = parts[3]
	case !ok:
		return nil, errors.New("the value must be a JSON number, true, false, null, one word, or text in straight double quotes")
	case (f.operand == nil || f.operand == true || f.operand == false) && strings.ContainsAny(f.operator, "<>"):
		return nil, fmt.Errorf("%s compares only numbers and text", f.operator)
	}
	return f, nil
}

// parseScalar decodes JSON other than an object or array.
func parseScalar(text []byte) (value any, ok bool) {
	if n := parseNumber(string(text)); n != nil {
		return n, true
	}
	ok = strings.ContainsAny(string(text[:1]), `"tfn`) && json.Unmarshal(text, &value) == nil
	return value, ok
}

// parseNumber returns nil unless text is a JSON number.
func parseNumber(text string) *big.Float {
	if len(text) > maxNumberBytes || !json.Valid([]byte(text)) {
		return nil
	}
	n, _, _ := big.ParseFloat(text, 10, numberPrecision, big.ToNearestEven)
	return n
}

// find returns the field's JSON, or nil if document is not JSON or lacks the field.
func (f *field) find(document json.RawMessage) json.RawMessage {
	for _, step := range f.path {
		var object map[string]json.RawMessage
		var array []json.RawMessage
		if json.Unmarshal(document, &object) == nil {
			document = object[step]
		} else if i, err := strconv.Atoi(step); err == nil && json.Unmarshal(document, &array) == nil && i >= 0 && i < len(array) {
			document = array[i]
		} else {
			return nil
		}
	}
	return document
}

func (f *field) match(document []byte) bool {
	text := f.find(document)
	if text == nil {
		return false
	}
	value, isScalar := parseScalar(text)
	order, ok := f.compare(value)
	if !isScalar || !ok {
		return f.operator == "!="
	}
	if f.operator == "!=" {
		return order != 0
	}
	return strings.Contains(f.operator, []string{"<", "=", ">"}[order+1])
}

// compare orders value against the operand, if that is possible. A number also compares with a
// string of digits, which is how Protobuf's JSON spells 64-bit integers.
func (f *field) compare(value any) (order int, ok bool) {
	text, isText := value.(string)
	switch operand := f.operand.(type) {
	case string:
		return strings.Compare(text, operand), isText
	case *big.Float:
		n, _ := value.(*big.Float)
		if isText {
			n = parseNumber(text)
		}
		if n == nil {
			return 0, false
		}
		return n.Cmp(operand), true
	}
	return 0, value == f.operand
}
