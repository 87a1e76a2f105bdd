// Package yamlfile reads the YAML and JSON files of "broker apply" and "broker topics apply".
//
// Such files often come from templates, in which an unset variable leaves a key without a value. YAML
// reads that as null, but here it is an error: only a null that is written out resets a setting.
// The Accept methods of Mapping make the exceptions, for blanks that have a meaning.
//
// The package works on the syntax tree and never decodes it with the YAML library, which expands
// aliases before it measures them, and compares every pair of a mapping's keys.
package yamlfile

import (
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/cli/command"
)

// Position is a line of a file.
type Position struct {
	File string
	Line int
}

func (p Position) String() string { return fmt.Sprintf("%s:%d", command.InputName(p.File), p.Line) }

// Read returns the documents of a file; "-" is stdin. An empty document is a null. kind describes the
// file in errors.
func Read(env *command.Env, file, kind string) ([]*yaml.Node, error) {
	text, err := env.ReadFile(file, kind)
	if err != nil {
		return nil, err
	}
	documents, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", command.InputName(file), err)
	}
	return documents, nil
}

// maxProblems limits a report, because a broken template repeats its mistake in every entry.
const maxProblems = 50

// Join is like errors.Join, but only counts the errors beyond the first maxProblems.
func Join(problems []error) error {
	problems = slices.DeleteFunc(slices.Clone(problems), func(err error) bool { return err == nil })
	if omitted := len(problems) - maxProblems; omitted > 0 {
		problems = append(problems[:maxProblems], fmt.Errorf("and %d more", omitted))
	}
	return errors.Join(problems...)
}
