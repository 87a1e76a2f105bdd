package harness

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const differencesFile = "test/upgrade/differences.txt"

// TestResult is the outcome of a released test that ran against today's code.
type TestResult struct {
	Failed bool
	Output string
}

// difference is a line of differencesFile, which describes the fields.
type difference struct{ release, suite, test, changelog string }

// CheckReleasedTests fails t unless the tests that failed are exactly those that differencesFile
// lists for the release and the suite. results has the tests that were not skipped, by name.
func CheckReleasedTests(t testing.TB, release, suite string, results map[string]TestResult) {
	t.Helper()
	differences, err := readDifferences()
	if err != nil {
		t.Fatal(err)
	}
	var expected []string
	for _, d := range differences {
		if d.release == release && d.suite == suite {
			expected = append(expected, d.test)
		}
	}
	for _, problem := range compareResults(results, expected) {
		t.Errorf("%s | %s | %s", release, suite, problem)
	}
	t.Logf("%d tests ran, with %d expected differences", len(results), len(expected))
}

func compareResults(results map[string]TestResult, expected []string) (problems []string) {
	if len(results) == 0 {
		return []string{"no test ran"}
	}
	for _, test := range slices.Sorted(maps.Keys(results)) {
		if result := results[test]; result.Failed && !slices.Contains(expected, test) {
			problems = append(problems, fmt.Sprintf("%s fails, and is not in %s:\n%s", test, differencesFile, result.Output))
		}
	}
	for _, test := range expected {
		if !results[test].Failed {
			problems = append(problems, fmt.Sprintf("%s does not fail; remove it from %s", test, differencesFile))
		}
	}
	return problems
}

func readDifferences() (differences []difference, err error) {
	text, err := os.ReadFile(filepath.Join(Root(), differencesFile))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.SplitN(line, " | ", 4)
		if len(fields) != 4 {
			return nil, fmt.Errorf("%s: want RELEASE | SUITE | TEST | CHANGELOG, got %q", differencesFile, line)
		}
		differences = append(differences, difference{release: fields[0], suite: fields[1], test: fields[2], changelog: fields[3]})
	}
	return differences, nil
}
