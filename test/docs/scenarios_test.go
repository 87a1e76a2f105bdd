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

// TestScenariosAreTested compares docs/internals/protocol-scenarios.md with the tests: each scenario has a line in section D, and each
// test that sections D and E name is there, in the package that stands before it.
func TestScenariosAreTested(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "internals", "protocol-scenarios.md"))
	if err != nil {
		t.Fatal(err)
	}
	scenarios, tables, ok := strings.Cut(string(page), "## D. Where each is tested")
	if !ok {
		t.Fatal("section D is missing")
	}
	for _, m := range regexp.MustCompile(`(?m)^### (F\d+) `).FindAllStringSubmatch(scenarios, -1) {
		if !strings.Contains(tables, "| "+m[1]+" |") {
			t.Errorf("section D does not name %s", m[1])
		}
	}
	sources := map[string][]byte{}
	names := 0
	for line := range strings.Lines(tables) {
		dir := ""
		for _, m := range regexp.MustCompile("`([a-z/]+)`:|\\b(Test\\w+)|\\b(\\w+_test\\.go)").FindAllStringSubmatch(line, -1) {
			if m[1] != "" {
				dir = m[1]
				if !strings.Contains(dir, "/") {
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
