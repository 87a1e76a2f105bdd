package search

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// maxPathSteps bounds how often a value is parsed.
const maxPathSteps = 16

const (
	// Unquoted text has no spaces or quotation marks, including those that word processors insert.
	space       = `\s\p{Z}`
	notInWords  = space + `\p{Cf}"'„‚\p{Pi}\p{Pf}`
	stepPattern = `"(?:[^"\\]|\\.)*"|[^` + notInWords + `.\[\]=!<>]+`
)

var (
	pathStep  = regexp.MustCompile(stepPattern)
	condition = regexp.MustCompile(`^(?:\$\.)?((?:` + stepPattern + `|\[\d+\])(?:\.(?:` + stepPattern + `)|\[\d+\])*)[` + space + `]*(==?|!=|<=?|>=?)[` + space + `]*([^` + space + `=!<>].*)$`)
)

// relations has the words for each operator.
var relations = map[string]string{
	"=": "is", "==": "is", "!=": "is not", "<": "is less than", "<=": "is at most", ">": "is greater than", ">=": "is at least",
}

// Fit says how well a condition on a field suits some records. A poor one suggests a mistake in it.
type Fit int

// Fits, from worst to best.
const (
	FitUntested     Fit = iota // there was no record, or no such condition
	FitAbsent                  // no record has the field
	FitIncomparable            // its values are of another kind, such as numbers for a word
	FitCompared
)

// field is a condition on one field of a JSON value.
type field struct {
	name     string   // the path as it was given
	path     []string // object keys and array indexes
	operator string
	operand  operand
	fit      Fit // the best so far
}

// parseField cleans only a condition that is invalid as it is, because quoted text may hold any character.
func parseField(text string) (*field, error) {
	f, err := parseCondition(strings.TrimSpace(text))
	if err != nil {
		return parseCondition(Clean(text))
	}
	return f, nil
}

func parseCondition(text string) (_ *field, err error) {
	parts := condition.FindStringSubmatch(text)
	if parts == nil {
		return nil, errors.New(`must be a path, one of = != < <= > >=, and a value, as in item.quantity >= 2 or "first name" = "Ann"`)
	}
	f := &field{name: parts[1], path: pathStep.FindAllString(parts[1], -1), operator: parts[2]}
	if len(f.path) > maxPathSteps {
		return nil, fmt.Errorf("the path has more than %d steps", maxPathSteps)
	}
	for i, step := range f.path {
		if step[0] == '"' && json.Unmarshal([]byte(step), &f.path[i]) != nil {
			return nil, fmt.Errorf("%s is not a JSON string", step)
		}
	}
	f.operand, err = parseOperand(parts[3], f.isEquality())
	if err != nil {
		return nil, err
	}
	if f.operand.isSymbol && !f.isEquality() {
		return nil, fmt.Errorf("%s compares only numbers, times and text", f.operator)
	}
	return f, nil
}

func (f *field) isEquality() bool { return !strings.ContainsAny(f.operator, "<>") }

func (f *field) String() string {
	return fmt.Sprintf("the field %s %s %s", f.name, relations[f.operator], f.operand.describe(f.isEquality()))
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
	value := f.find(document)
	if value == nil {
		f.fit = max(f.fit, FitAbsent)
		return false
	}
	order, ok := f.operand.compare(value, f.isEquality())
	if !ok {
		f.fit = max(f.fit, FitIncomparable)
		return f.operator == "!="
	}
	f.fit = FitCompared
	if f.operator == "!=" {
		return order != 0
	}
	return strings.Contains(f.operator, []string{"<", "=", ">"}[order+1])
}
