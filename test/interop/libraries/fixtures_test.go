//go:build cluster

package libraries

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// testFixtures runs three copies of each recipe in docs/libraries/testing.md at once.
func (p *project) testFixtures(t *testing.T) {
	page, err := os.ReadFile("../../../docs/libraries/testing.md")
	check(t, err)
	dir := filepath.Join(p.dir, "fixtures")
	check(t, os.Mkdir(dir, 0o755))
	for language, name := range map[string]string{"python": "test_%d.py", "js": "%d.test.js"} {
		recipe := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindSubmatch(page)[1]
		for i := range 3 {
			check(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf(name, i)), recipe, 0o644))
		}
	}
	broker, err := harness.Binary()
	check(t, err)
	check(t, os.Symlink(broker, filepath.Join(dir, "broker")))
	xdist := harness.Install(t, "python3 -m pip install --no-deps --target . pytest-xdist==3.9.0 execnet==2.1.2")

	temporary := t.TempDir()
	out := p.run(t, "TMPDIR="+temporary, "sh", "-ec", `
		cd fixtures
		PATH="$PWD:$PATH"
		PYTHONPATH="$PYTHONPATH:$0" python3 -m pytest -n 3
		node --test --test-concurrency=3 --test-reporter=tap`, xdist)
	if !strings.Contains(out, "3 passed") || !strings.Contains(out, "# pass 3") {
		t.Errorf("not all tests have run:\n%s", out)
	}
	left, err := filepath.Glob(filepath.Join(temporary, "skein-dev-*"))
	check(t, err)
	if len(left) > 0 {
		t.Errorf("the brokers have left %s", left)
	}
}
