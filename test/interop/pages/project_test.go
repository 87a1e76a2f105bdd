//go:build cluster

package pages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const timeout = 2 * time.Minute

func TestMain(m *testing.M) { harness.Main(m) }

// newProject returns a user's directory, in which Node finds the packages of testdata/package.json.
func newProject(t *testing.T) string {
	harness.Need(t, "node", "npm")
	packages := harness.Install(t, "npm install --ignore-scripts --no-audit", "testdata/package.json")
	parent := t.TempDir()
	check(t, os.Symlink(filepath.Join(packages, "node_modules"), filepath.Join(parent, "node_modules")))
	dir := filepath.Join(parent, "project")
	writeFile(t, filepath.Join(dir, "package.json"), `{"type":"module"}`)
	return dir
}

// installLibrary installs the TypeScript library in a project, from an archive.
func installLibrary(t *testing.T, project string) {
	source := t.TempDir()
	check(t, os.CopyFS(source, os.DirFS(filepath.Join(harness.Root(), "clients", "typescript"))))
	run(t, project, "sh", "-ec", `npm pack "$0"; npm install --no-audit --no-fund ./skeinmq-*.tgz`, source)
}

// run runs a command in dir, which must succeed.
func run(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
}

// start runs a command in dir until the test ends. Leading arguments of the form NAME=VALUE set its
// environment.
func start(t *testing.T, name, dir string, args ...string) *harness.Process {
	cmd := exec.CommandContext(t.Context(), "env", args...)
	cmd.Dir = dir
	return harness.StartProcess(t, name, timeout, cmd)
}

// replace replaces a text that a block of the manual must contain.
func replace(t *testing.T, block, old, replacement string) string {
	t.Helper()
	if !strings.Contains(block, old) {
		t.Fatalf("no %q in:\n%s", old, block)
	}
	return strings.ReplaceAll(block, old, replacement)
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(content), 0o600))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
