//go:build cluster

package upgrade

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// releasedCommit is the first release, which writes format version 1.
const releasedCommit = "e50e5cd"

// release is a source tree and the broker built from it.
type release struct{ src, binary string }

// TestReleased builds the first release once and compares it with the broker under test.
func TestReleased(t *testing.T) {
	old := release{t.TempDir(), filepath.Join(t.TempDir(), "broker")}
	archive := filepath.Join(t.TempDir(), "release.tar")
	run(t, harness.Root(), "git", "archive", "-o", archive, releasedCommit) // needs a full clone
	run(t, old.src, "tar", "-xf", archive)
	run(t, old.src, "go", "build", "-o", old.binary, "./cmd/broker")
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	current := release{harness.Root(), binary}

	t.Run("DataDirectories", func(t *testing.T) { testDataDirectories(t, old) })
	t.Run("RollingUpgrade", func(t *testing.T) { testRollingUpgrade(t, old, current) })
	t.Run("Rebalance", func(t *testing.T) { testRebalance(t, old, current) })
	t.Run("Names", func(t *testing.T) { testNames(t, old, current) })
	t.Run("ClientAPI", func(t *testing.T) {
		const pkg = "github.com/skeinmq/skein/client"
		apidiff, export := filepath.Join(t.TempDir(), "apidiff"), filepath.Join(t.TempDir(), "client.api")
		t.Setenv("GOBIN", filepath.Dir(apidiff))
		run(t, "", "go", "install", "golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5")
		run(t, old.src, apidiff, "-w", export, pkg)
		if out := run(t, current.src, apidiff, "-incompatible", export, pkg); out != "" {
			t.Errorf("incompatible changes:\n%s", out)
		}
	})
	t.Run("ClientOnCompactedTopic", func(t *testing.T) {
		t.Setenv(harness.BinaryEnv, current.binary)
		const file = "test/cluster/compaction_client_test.go"
		run(t, old.src, "cp", filepath.Join(current.src, file), file)
		run(t, old.src, "go", "test", "-vet=off", "-count=1", "-tags=cluster", file)
	})
	t.Run("ClientSuite", func(t *testing.T) { // the released Go client and its tests, on today's brokers
		t.Setenv(harness.BinaryEnv, current.binary)
		run(t, old.src, "go", "test", "-vet=off", "-count=1", "./test/client")
	})
}

// run returns the standard output of a command that must succeed.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
