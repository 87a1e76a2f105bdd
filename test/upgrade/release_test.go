//go:build cluster

package upgrade

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// release is a source tree and the broker built from it.
type release struct {
	commit string
	level  topology.FeatureLevel // the highest that it supports

	// formatOnly marks a commit that was not released. It creates clusters at a level that the
	// next release can run at, but does not start at.
	formatOnly bool

	src, binary string
}

// releases has a row for every release and every earlier format version, oldest first.
var releases = []release{
	{commit: "e50e5cd", level: topology.Level1}, // 0.1.0
	{commit: "26f937b", level: topology.Level2, formatOnly: true},
	{commit: "726e448", level: topology.Level3},  // 0.2.0
	{commit: "d4824ad0", level: topology.Level4}, // 0.3.0
}

// upgradePath describes a cluster that origin created and that old runs at origin's level.
type upgradePath struct{ origin, old, current release }

// TestReleased builds the releases from Git history and compares each with the broker under test.
func TestReleased(t *testing.T) {
	binary, err := harness.Binary()
	mustAll(t, err)
	current := release{level: topology.LatestLevel, src: harness.Root(), binary: binary}
	tools := t.TempDir()
	run(t, "", "env", "GOBIN="+tools, "go", "install", "golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5")
	for i := range releases {
		releases[i].build(t)
	}

	for i, r := range releases {
		path := upgradePath{origin: r, old: r, current: current}
		if r.formatOnly {
			path.old = releases[i+1]
		}
		for _, check := range []struct {
			name    string
			applies bool
			run     func(*testing.T)
		}{
			{"DataDirectories", true, func(t *testing.T) { testDataDirectories(t, path) }},
			{"RollingUpgrade", true, func(t *testing.T) { testRollingUpgrade(t, path) }},
			{"Rebalance", r.level == topology.Level1, func(t *testing.T) { testRebalance(t, r, current) }},
			{"NewMixedCluster", !r.formatOnly, func(t *testing.T) { testNewMixedCluster(t, r, current) }},
			{"Names", !r.formatOnly, func(t *testing.T) { testNames(t, r, current) }},
			{"ClientAPI", !r.formatOnly, func(t *testing.T) { testClientAPI(t, filepath.Join(tools, "apidiff"), r, current) }},
			{"ClientSuite", !r.formatOnly, func(t *testing.T) { testClientSuite(t, r, current) }},
		} {
			if check.applies {
				t.Run(r.commit+"/"+check.name, func(t *testing.T) {
					t.Parallel()
					check.run(t)
				})
			}
		}
	}
}

// build extracts and builds the commit. It needs a full clone.
func (r *release) build(t *testing.T) {
	r.src, r.binary = t.TempDir(), filepath.Join(t.TempDir(), "broker")
	archive := filepath.Join(t.TempDir(), "release.tar")
	run(t, harness.Root(), "git", "archive", "-o", archive, r.commit)
	run(t, r.src, "tar", "-xf", archive)
	run(t, r.src, "go", "build", "-o", r.binary, "./cmd/broker")
}

func testClientAPI(t *testing.T, apidiff string, old, current release) {
	const pkg = "github.com/skeinmq/skein/client"
	export := filepath.Join(t.TempDir(), "client.api")
	run(t, old.src, apidiff, "-w", export, pkg)
	if out := run(t, current.src, apidiff, "-incompatible", export, pkg); out != "" {
		t.Errorf("incompatible changes:\n%s", out)
	}
}

// The released Go client passes its own tests on today's brokers, and reads a compacted topic.
func testClientSuite(t *testing.T, old, current release) {
	const compacted = "test/cluster/compaction_client_test.go"
	run(t, old.src, "cp", filepath.Join(current.src, compacted), compacted)
	for _, target := range []string{compacted, "./test/client"} {
		run(t, old.src, "env", harness.BinaryEnv+"="+current.binary, "go", "test", "-vet=off", "-count=1", "-tags=cluster", target)
	}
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
