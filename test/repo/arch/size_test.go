package arch

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestSize reports the Go code of the product, without comments, blank lines, tests and test support.
// Run it with -v. It sets no limit, so that a fix needs no unrelated deletion.
func TestSize(t *testing.T) {
	lines := 0
	for _, dir := range []string{"api", "client", "cmd", "internal"} {
		err := filepath.WalkDir(filepath.Join("..", "..", "..", dir), func(path string, _ fs.DirEntry, err error) error {
			if slices.Contains(twins, strings.TrimPrefix(filepath.ToSlash(path), "../../../")) {
				return fs.SkipDir
			}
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
	t.Logf("%d code lines", lines)
}
