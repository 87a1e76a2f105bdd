package docs

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// scenarioTables returns the last section of each subsystem's page, which lists its scenarios.
func scenarioTables(t *testing.T) string {
	var tables strings.Builder
	for _, path := range filesUnder(t, "docs/internals", ".md") {
		_, section, _ := strings.Cut(readFile(t, path), "\n## Failures that the rules prevent\n")
		tables.WriteString(section)
	}
	return tables.String()
}

// TestScenariosAreTested checks that every numbered scenario names a test, and that every test in
// the tables exists in the package named before it.
func TestScenariosAreTested(t *testing.T) {
	tables := scenarioTables(t)
	scenarios := regexp.MustCompile(`(?m)^\| (F\d+) \|.*`).FindAllStringSubmatch(tables, -1)
	if len(scenarios) < 25 {
		t.Errorf("found only %d numbered scenarios", len(scenarios))
	}
	for _, row := range scenarios {
		if !strings.Contains(row[0], "`: Test") {
			t.Errorf("%s names no test", row[1])
		}
	}
	sources := map[string][]byte{}
	names := 0
	for line := range strings.Lines(tables) {
		dir := ""
		for _, m := range regexp.MustCompile("`([a-z/]+)`:|\\b(Test[A-Z]\\w*)|\\b(\\w+_test\\.go)").FindAllStringSubmatch(line, -1) {
			if m[1] != "" {
				dir = m[1]
				if !strings.HasPrefix(dir, "test/") && !strings.HasPrefix(dir, "internal/") {
					dir = "internal/" + dir
				}
				continue
			}
			names++
			if m[3] != "" {
				if dir == "" {
					continue // in the text
				}
				if _, err := os.Stat(filepath.Join(harness.Root(), dir, m[3])); err != nil {
					t.Error(err)
				}
				continue
			}
			if sources[dir] == nil {
				files, err := filepath.Glob(filepath.Join(harness.Root(), dir, "*_test.go"))
				if err != nil || len(files) == 0 {
					t.Fatalf("%q has no tests: %v", dir, err)
				}
				for _, f := range files {
					b, err := os.ReadFile(f)
					if err != nil {
						t.Fatal(err)
					}
					sources[dir] = append(sources[dir], b...)
				}
			}
			if !bytes.Contains(sources[dir], []byte("func "+m[2]+"(")) {
				t.Errorf("there is no %s in %s", m[2], dir)
			}
		}
	}
	if names < 60 {
		t.Errorf("only %d tests are named", names)
	}
}
