package docs

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// oldFormRow captures a reader's package and functions, and its test's package, if any, and name.
var oldFormRow = regexp.MustCompile("^\\| [^|]+ \\| `([a-z/]+)`: `([^|]+)` \\| (?:`([a-z/]+)`: )?(Test\\w+) \\|$")

// TestOldFormsHaveReadersAndTests keeps a reader of stored data from being deleted or renamed unnoticed.
func TestOldFormsHaveReadersAndTests(t *testing.T) {
	page := readFile(t, harness.Root(), "docs", "internals", "formats.md")
	_, table, found := strings.Cut(page, "| Form | Reader | Test |\n|---|---|---|\n")
	if !found {
		t.Fatal("formats.md has no table of old forms")
	}
	table, _, _ = strings.Cut(table, "\n\n")
	for row := range strings.SplitSeq(table, "\n") {
		m := oldFormRow.FindStringSubmatch(row)
		if m == nil {
			t.Errorf("the row does not name a reader and a test: %s", row)
			continue
		}
		readerPackage, readers, testPackage, test := m[1], m[2], m[3], m[4]
		for reader := range strings.SplitSeq(readers, "`, `") {
			wantDeclared(t, readerPackage, reader)
		}
		if testPackage == "" {
			testPackage = readerPackage
		}
		wantDeclared(t, testPackage, test)
	}
}

// wantDeclared checks that a package declares a function, a method or a Helm template.
func wantDeclared(t *testing.T, pkg, name string) {
	t.Helper()
	if !strings.HasPrefix(pkg, "deploy/") {
		pkg = "internal/" + pkg
	}
	files, err := filepath.Glob(filepath.Join(harness.Root(), pkg, "*.*"))
	if err != nil {
		t.Fatal(err)
	}
	quoted := regexp.QuoteMeta(name)
	declaration := regexp.MustCompile(`(?m)^func (\(.*?\) )?` + quoted + `\(|define "` + quoted + `"`)
	for _, file := range files {
		if declaration.MatchString(readFile(t, file)) {
			return
		}
	}
	t.Errorf("%s does not declare %s", pkg, name)
}
