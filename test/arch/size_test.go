package arch

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// maxCodeLines limits the Go code of the product, without comments, blank lines and _test.go files.
const maxCodeLines = 160_000

func TestSize(t *testing.T) {
	lines := 0
	for _, dir := range []string{"api", "client", "cmd", "internal"} {
		err := filepath.WalkDir(filepath.Join("..", "..", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			for line := range strings.Lines(string(source)) {
				if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "//") {
					lines++
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if t.Logf("%d code lines", lines); lines >= maxCodeLines {
		t.Errorf("the limit is %d: delete what the change makes unnecessary", maxCodeLines)
	}
}
