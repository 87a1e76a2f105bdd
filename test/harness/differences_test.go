package harness

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestCompareResults(t *testing.T) {
	results := map[string]TestResult{"passes": {}, "fails": {Failed: true}}
	for _, c := range []struct {
		results  map[string]TestResult
		expected []string
		want     string
	}{
		{results, []string{"fails"}, ""},
		{results, nil, "fails fails"},
		{results, []string{"fails", "passes"}, "passes does not fail"},
		{results, []string{"fails", "missing"}, "missing does not fail"},
		{nil, nil, "no test ran"},
	} {
		got := strings.Join(compareResults(c.results, c.expected), "\n")
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("expecting %q: got %q, want %q", c.expected, got, c.want)
		}
	}
}

func TestEachDifferenceIsInTheChangelog(t *testing.T) {
	differences, err := readDifferences()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(Root(), "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	changelog := strings.Join(strings.Fields(string(text)), " ")
	for _, d := range differences {
		suites := []string{"old-go", "old-python", "old-typescript"}
		if d.release == LastRelease {
			suites = append(suites, "go", "python", "typescript", "broker", "broker-crashes", "broker-cluster", "broker-kafkaclients")
		}
		if !slices.Contains(suites, d.suite) {
			t.Errorf("%s: the suite %q does not run for %s", d.test, d.suite, d.release)
		}
		newer, _, found := strings.Cut(changelog, "("+d.release+")")
		if !found {
			t.Errorf("%s: CHANGELOG.md has no heading for %s", d.test, d.release)
		} else if !strings.Contains(newer, d.changelog) {
			t.Errorf("%s: no entry of CHANGELOG.md after %s says %q", d.test, d.release, d.changelog)
		}
	}
}
