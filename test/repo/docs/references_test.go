package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

var (
	fencedBlock  = regexp.MustCompile("(?ms)^```.*?^```$")
	link         = regexp.MustCompile(`\]\(([^)#\s]*)(?:#([^)\s]*))?\)`)
	citation     = regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation  = regexp.MustCompile(`[^\pL\pN _-]`)
	messageTable = regexp.MustCompile(`(?m)^\| Message \|.*\n(?:\|.*\n)+`)
	firstCell    = regexp.MustCompile("(?m)^\\| `([^`]+)`")
)

// TestLinksBetweenPages checks that each relative link leads to an existing file and heading.
func TestLinksBetweenPages(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join(harness.Root(), "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"clients/python", "clients/typescript", "examples"} {
		pages = append(pages, filepath.Join(harness.Root(), dir, "README.md"))
	}
	for _, page := range append(pages, filesUnder(t, "docs", ".md")...) {
		for _, m := range link.FindAllStringSubmatch(prose(t, page), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			target, anchor := page, m[2]
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", filepath.Base(page), err)
			} else if anchor != "" && !hasAnchor(prose(t, target), anchor) {
				t.Errorf("%s: %s has no heading #%s", filepath.Base(page), filepath.Base(target), anchor)
			}
		}
	}
}

// TestCitedPages checks the pages and headings that the product names: in its code and messages,
// the OpenAPI document, the chart and the alerts.
func TestCitedPages(t *testing.T) {
	found := 0
	for _, dir := range []string{"api", "client", "clients", "cmd", "deploy", "examples", "internal"} {
		for _, source := range sourcesUnder(t, dir) {
			for _, m := range citation.FindAllStringSubmatch(readFile(t, source), -1) {
				found++
				page, anchor := filepath.Join(harness.Root(), m[1]), m[2]
				if _, err := os.Stat(page); err != nil {
					t.Errorf("%s: %v", source, err)
				} else if anchor != "" && !hasAnchor(prose(t, page), anchor) {
					t.Errorf("%s: %s has no heading #%s", source, m[1], anchor)
				}
			}
		}
	}
	if found < 100 {
		t.Errorf("found only %d citations", found)
	}
}

// TestIndexListsEveryPage checks that docs/README.md links to each page of the manual.
func TestIndexListsEveryPage(t *testing.T) {
	docs := filepath.Join(harness.Root(), "docs")
	index := filepath.Join(docs, "README.md")
	listed := map[string]bool{index: true}
	for _, m := range link.FindAllStringSubmatch(prose(t, index), -1) {
		listed[filepath.Join(docs, m[1])] = true
	}
	internals := filesUnder(t, "docs/internals", ".md") // they have their own index
	for _, page := range filesUnder(t, "docs", ".md") {
		if !listed[page] && !slices.Contains(internals, page) {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
}

// TestQuotedMessages checks that the messages in the troubleshooting tables exist in the source.
func TestQuotedMessages(t *testing.T) {
	var source strings.Builder
	for _, path := range append(filesUnder(t, "internal", ".go"), filesUnder(t, "client", ".go")...) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		for line := range strings.Lines(readFile(t, path)) {
			if _, literal, ok := strings.Cut(line, `"`); ok {
				source.WriteString(literal)
			}
		}
	}
	tables := messageTable.FindAllString(readFile(t, harness.Root(), "docs", "troubleshooting.md")+readFile(t, harness.Root(), "docs", "internals", "log-messages.md"), -1)
	quotes := firstCell.FindAllStringSubmatch(strings.Join(tables, ""), -1)
	if len(quotes) == 0 {
		t.Fatal("found no quoted messages")
	}
	for _, m := range quotes {
		if !strings.Contains(source.String(), m[1]) {
			t.Errorf("troubleshooting.md or log-messages.md quotes %q, which is not in the source", m[1])
		}
	}
}

// prose returns a page without its code blocks.
func prose(t *testing.T, path string) string {
	return fencedBlock.ReplaceAllString(readFile(t, path), "")
}

// hasAnchor reports whether GitHub derives anchor from one of the page's headings.
func hasAnchor(page, anchor string) bool {
	for _, m := range heading.FindAllStringSubmatch(strings.ToLower(page), -1) {
		if strings.ReplaceAll(punctuation.ReplaceAllString(m[1], ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// notSources are the directories of test data, installed packages and build output.
var notSources = []string{"testdata", "node_modules", "venv", ".venv", "__pycache__", "build", "dist"}

// sourcesUnder returns the regular files under dir, except for those in notSources.
func sourcesUnder(t *testing.T, dir string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(harness.Root(), dir), func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(notSources, entry.Name()):
			return fs.SkipDir
		case entry.Type().IsRegular():
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func filesUnder(t *testing.T, dir, ext string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(harness.Root(), dir), func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ext {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}
