//go:build ecosystem

package schemas

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// The package depends on the SDKs of three clouds, which take too long to install for every CI run.
func TestConfluentJavaScript(t *testing.T) {
	t.Parallel()
	harness.Need(t, "node", "npm")
	packages, dir := harness.Install(t, "npm install --ignore-scripts --no-audit", "testdata/package.json"), t.TempDir()
	check(t, os.Symlink(filepath.Join(packages, "node_modules"), filepath.Join(dir, "node_modules")))
	harness.CopyInto(t, dir, "testdata/serializers.mjs")
	runSerializers(t, "node", filepath.Join(dir, "serializers.mjs"))
}
