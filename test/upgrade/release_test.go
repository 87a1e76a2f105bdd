//go:build cluster

package upgrade

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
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
	{commit: "e50e5cd", level: 1}, // 0.1.0
	{commit: "26f937b", level: 2, formatOnly: true},
	{commit: "726e448", level: 3},  // 0.2.0
	{commit: "d4824ad0", level: 4}, // 0.3.0
	{commit: "fb3d656c", level: 5}, // 0.4.0
	{commit: "6831ccea", level: 6}, // 0.5.0
	{commit: "63e0fc0c", level: 7}, // 0.6.0
	{commit: "62eba850", level: 8}, // 0.7.0
	{commit: "5be36902", level: 8}, // 0.8.0
	{commit: "f5787ada", level: 8}, // 0.9.0
}

func lastReleaseBelow(level topology.FeatureLevel) release {
	first := slices.IndexFunc(releases, func(r release) bool { return r.level >= level })
	return releases[first-1]
}

// upgradePath describes a cluster that origin created and that old runs at origin's level.
type upgradePath struct{ origin, old, current release }

// TestReleased builds the releases from Git history and compares each with the broker under test.
// The checks mostly wait, so one release is checked while the next one is built.
func TestReleased(t *testing.T) {
	t.Parallel()
	binary, err := harness.Binary()
	mustAll(t, err)
	current := release{level: topology.LatestLevel, src: harness.Root(), binary: binary}
	if newest := releases[len(releases)-1]; newest.commit != harness.LastRelease {
		t.Errorf("harness.LastRelease is %s, want %s", harness.LastRelease, newest.commit)
	}
	for i, origin := range releases {
		old := origin
		if origin.formatOnly {
			old = releases[i+1]
		}
		name := origin.commit
		if name == harness.LastRelease {
			name = "last" // selected by the gate
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testRelease(t, upgradePath{origin: origin.built(t), old: old.built(t), current: current})
		})
	}
}

func testRelease(t *testing.T, path upgradePath) {
	r, current := path.origin, path.current
	for _, check := range []struct {
		name    string
		applies bool
		run     func(*testing.T)
	}{
		{"RollingUpgrade", true, func(t *testing.T) { testRollingUpgrade(t, path) }},
		{"DataDirectories", true, func(t *testing.T) { testDataDirectories(t, path) }},
		{"Rebalance", r.level == 1, func(t *testing.T) { testRebalance(t, r, current) }},
		{"LinkFromIt", r.level >= 7, func(t *testing.T) { testLink(t, r, current, 265) }},
		{"LinkToIt", r.level >= 7, func(t *testing.T) { testLink(t, current, r, 0) }},
		{"NewMixedCluster", !r.formatOnly, func(t *testing.T) { testNewMixedCluster(t, r, current) }},
		{"Names", !r.formatOnly, func(t *testing.T) { testNames(t, r, current) }},
		{"ClientAPI", !r.formatOnly, func(t *testing.T) { testClientAPI(t, r, current) }},
		{"Standby", r.level == 7, func(t *testing.T) { testStandby(t, r) }},
		{"OldClientAndCompaction", !r.formatOnly, func(t *testing.T) { testOldClientAndCompaction(t, r, current) }},
	} {
		if check.applies {
			t.Run(check.name, func(t *testing.T) {
				t.Parallel()
				check.run(t)
			})
		}
	}
}

// built returns r with its source tree and broker, which are cached between runs.
func (r release) built(t *testing.T) release {
	r.src = harness.ReleasedSource(t, r.commit)
	r.binary = harness.ReleasedBroker(t, r.commit)
	return r
}

func testClientAPI(t *testing.T, old, current release) {
	const clientPackage = "github.com/skeinmq/skein/client"
	const install = `GOBIN="$PWD" go install golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5`
	apidiff := filepath.Join(harness.Install(t, install+" # "+runtime.Version()), "apidiff")
	export := filepath.Join(t.TempDir(), "client.api")
	run(t, old.src, apidiff, "-w", export, clientPackage)
	if out := run(t, current.src, apidiff, "-incompatible", export, clientPackage); out != "" {
		t.Errorf("incompatible changes:\n%s", out)
	}
}

// The released Go client reads a compacted topic. -test.run selects the slow tests too.
func testOldClientAndCompaction(t *testing.T, old, current release) {
	const build = `
		cp ../compaction_client_test.go test
		go test -c -vet=off -ldflags=-w -tags=cluster -o ../compaction.test test/compaction_client_test.go`
	source := filepath.Join(current.src, "test", "faults", "cluster", "compaction_client_test.go")
	built := filepath.Join(harness.BuildReleased(t, old.commit, build, source), "compaction.test")
	run(t, old.src, "env", harness.BinaryEnv+"="+current.binary, built, "-test.run=.", "-test.timeout=10m")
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
