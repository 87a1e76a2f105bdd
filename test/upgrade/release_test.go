//go:build cluster

package upgrade

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// release is a source tree and the broker built from it.
type release struct {
	name, commit string
	format       int // the highest feature level that it supports

	src, binary string
	dir         string // with which testLink starts its broker; empty for a new one
}

// releases has a row for every release, oldest first.
var releases = []release{
	{name: "0.1.0", commit: "e50e5cd", format: 1},
	{name: "0.2.0", commit: "726e448", format: 3},
	{name: "0.3.0", commit: "d4824ad0", format: 4},
	{name: "0.4.0", commit: "fb3d656c", format: 5},
	{name: "0.5.0", commit: "6831ccea", format: 6},
	{name: "0.6.0", commit: "63e0fc0c", format: 7},
	{name: "0.7.0", commit: "62eba850", format: 8},
	{name: "0.8.0", commit: "5be36902", format: 8},
	{name: "0.9.0", commit: "f5787ada", format: 8},
	{name: "0.10.0", commit: "f80a6cf8", format: 9},
}

// TestReleased builds the releases from Git history and compares each with the broker under test.
// The checks mostly wait, so one release is checked while the next one is built.
//
//ci:gate last
func TestReleased(t *testing.T) {
	t.Parallel()
	binary, err := harness.Binary()
	mustAll(t, err)
	current := release{format: int(topology.LatestLevel), src: harness.Root(), binary: binary}
	last := releases[len(releases)-1]
	if last.commit != harness.LastRelease {
		t.Errorf("harness.LastRelease is %s, want %s", harness.LastRelease, last.commit)
	}
	for _, r := range releases {
		name := r.name
		if r == last {
			name = "last" // selected by the gate
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testRelease(t, r.built(t), last, current)
		})
	}
}

func testRelease(t *testing.T, r, last, current release) {
	isFirst := r.commit == releases[0].commit
	isLast := r.commit == last.commit
	isLastOfLevel8 := r.name == "0.9.0"
	for _, check := range []struct {
		name    string
		applies bool
		run     func(*testing.T)
	}{
		// The stored data of every release opens.
		{"DataDirectories", true, func(t *testing.T) { testDataDirectories(t, r, current) }},
		{"Backup", r.format >= 4, func(t *testing.T) { testBackup(t, r, current) }},
		{"MistakenRollingUpgrade", !isLast, func(t *testing.T) { testMistakenRollingUpgrade(t, r, current) }},
		{"FiveBrokers", isFirst, func(t *testing.T) { testFiveBrokers(t, r, current) }},
		{"StoredConfigsAreAnnounced", r.format == 3, func(t *testing.T) { testStoredConfigsAreAnnounced(t, r, current) }},
		{"StuckCatalogHeals", isLastOfLevel8, func(t *testing.T) { testStuckCatalogHeals(t, r, current) }},

		// Only the last release runs beside this one.
		{"RollingUpgrade", isLast, func(t *testing.T) { testRollingUpgrade(t, r, current) }},
		{"LinkFromIt", isLast, func(t *testing.T) { testLink(t, r, current, 265) }},
		{"LinkToIt", isLast, func(t *testing.T) { testLink(t, current, r, 0) }},
		{"NewMixedCluster", isLast, func(t *testing.T) { testNewMixedCluster(t, r, current) }},
		{"Names", isLast, func(t *testing.T) { testNames(t, r, current) }},
		{"ClientAPI", isLast, func(t *testing.T) { testClientAPI(t, r, current) }},

		// The last release keeps the level of a cluster that it has upgraded.
		{"RollingFromLevel8", isLastOfLevel8, func(t *testing.T) { testRollingFromLevel8(t, r, last.built(t), current) }},
		{"LinksAtLevel8", isLastOfLevel8, func(t *testing.T) { testLinksAtLevel8(t, r, last.built(t), current) }},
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

// intendedAPIChanges is apidiff's report of the changes that have an upgrade step in CHANGELOG.md.
// Making a release empties it.
const intendedAPIChanges = ""

func testClientAPI(t *testing.T, old, current release) {
	const clientPackage = "github.com/skeinmq/skein/client"
	const install = `GOBIN="$PWD" go install golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5`
	apidiff := filepath.Join(harness.Install(t, install+" # "+runtime.Version()), "apidiff")
	export := filepath.Join(t.TempDir(), "client.api")
	run(t, old.src, apidiff, "-w", export, clientPackage)
	if out := run(t, current.src, apidiff, "-incompatible", export, clientPackage); out != intendedAPIChanges {
		t.Errorf("incompatible changes:\n%s\nwant only:\n%s", out, intendedAPIChanges)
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
