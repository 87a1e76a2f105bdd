//go:build cluster

package libraries

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// compileDoubles compiles TypeScript wrappers and fakes of every method that the source tree at root
// has, against p's package. It returns the methods whose doubles do not compile, and the errors.
func (p *project) compileDoubles(t *testing.T, root string) (broken []string, errors string) {
	harness.CopyInto(t, p.dir, "testdata/doubles.js")
	errors = p.run(t, "node", "doubles.js", filepath.Join(root, "clients", "typescript", "src", "index.ts"))
	for line := range strings.Lines(errors) {
		method, _, _ := strings.Cut(line, ":")
		broken = append(broken, method)
	}
	return slices.Compact(broken), errors
}

func (p *project) testDoublesOfLastRelease(t *testing.T) {
	broken, errors := p.compileDoubles(t, harness.ReleasedSource(t, harness.LastRelease))
	if len(broken) > 0 {
		t.Errorf("released wrappers or fakes no longer compile:\n%s", errors)
	}
}

// testOlderDoubles checks the doubles of 0.6.0. Those of the consumers cannot compile, because their
// option "from" can be a Date since 0.7.0.
func (p *project) testOlderDoubles(t *testing.T) {
	broken, errors := p.compileDoubles(t, harness.ReleasedSource(t, "63e0fc0c"))
	widened := []string{"consume", "consumeBatches", "records"}
	if !slices.Equal(broken, widened) {
		t.Errorf("the doubles of %v do not compile, want only those of %v:\n%s", broken, widened, errors)
	}
}
