//go:build cluster

package upgrade

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// The released Go tests run unmodified, in the release's own source tree. differences.txt lists those
// that are expected to fail.

// clientSuite returns the pattern of a release's packages that test the Go client against brokers.
func (r release) clientSuite() string {
	if r.level < topology.Level7 {
		return "./test/client"
	}
	return "./test/features/client/..."
}

// testTodaysClient runs the released tests of the Go client's public API with today's client.
func testTodaysClient(t *testing.T, old, current release) {
	usesPublicAPI := func(g goTest) bool {
		private := g.privateNames()
		if len(private) > 0 {
			t.Logf("left out %s, which needs %q", g.name, private)
		}
		return len(private) == 0 && g.imports(clientPackage)
	}
	library := listPackages(t, old.src, "./client")[0]
	tests := slices.DeleteFunc(library.tests(t), func(g goTest) bool { return g.name != "TestMain" && !usesPublicAPI(g) })

	// An overlay replaces the client's directory. The empty path deletes a file.
	replacements := map[string]string{}
	for _, name := range slices.Concat(library.GoFiles, library.TestGoFiles, library.XTestGoFiles) {
		replacements[filepath.Join(library.Dir, name)] = ""
	}
	today := listPackages(t, current.src, "./client")[0]
	for _, name := range today.GoFiles {
		replacements[filepath.Join(library.Dir, name)] = filepath.Join(today.Dir, name)
	}
	dir := t.TempDir()
	for name, source := range externalTestFiles(tests) {
		mustAll(t, os.WriteFile(filepath.Join(dir, name), []byte(source), 0o600))
		replacements[filepath.Join(library.Dir, name)] = filepath.Join(dir, name)
	}
	overlay := filepath.Join(dir, "overlay.json")
	encoded, err := json.Marshal(map[string]any{"Replace": replacements})
	mustAll(t, err, os.WriteFile(overlay, encoded, 0o600))

	s := newSuiteRun(t, old, "-overlay", overlay)
	s.run(library, tests)
	s.runSelected(usesPublicAPI, old.clientSuite())
	s.check("go")
}

func startsProcess(g goTest) bool { return g.imports(harnessPackage) }

// testOldClient runs the released Go client's tests on today's brokers.
func testOldClient(t *testing.T, old release) {
	s := newSuiteRun(t, old)
	s.runSelected(startsProcess, old.clientSuite())
	s.check("old-go")
}

// TestLastReleaseDrivesTodaysBroker runs the last release's tests of features.
func TestLastReleaseDrivesTodaysBroker(t *testing.T) {
	runProcessTests(t, "broker", "./test/features/...", "./test/interop/sqsclients")
}

// TestLastReleaseFaultsAndClients runs the last release's tests of faults and of Kafka's clients.
func TestLastReleaseFaultsAndClients(t *testing.T) {
	for _, dir := range []string{"faults/crashes", "faults/cluster", "interop/kafkaclients"} {
		name := path.Base(dir)
		t.Run(name, func(t *testing.T) { runProcessTests(t, "broker-"+name, "./test/"+dir) })
	}
}

// runProcessTests runs the last release's tests that start a broker process, with today's broker. It
// omits those that the release left to its soak.
func runProcessTests(t *testing.T, suite string, patterns ...string) {
	old := releases[len(releases)-1]
	old.src = harness.ReleasedSource(t, old.commit)
	long := regexp.MustCompile(run(t, old.src, "bash", "-ec", `mode() { :; }; step() { :; }; source .ci/suites; printf %s "${long:?}"`))
	s := newSuiteRun(t, old)
	s.runSelected(func(g goTest) bool { return startsProcess(g) && !long.MatchString(g.name) }, patterns...)
	s.check(suite)
}

// suiteRun collects the results of a release's Go tests.
type suiteRun struct {
	t       *testing.T
	release release
	flags   []string
	results map[string]harness.TestResult // by "DIRECTORY TEST"
}

func newSuiteRun(t *testing.T, r release, flags ...string) *suiteRun {
	return &suiteRun{t: t, release: r, flags: flags, results: map[string]harness.TestResult{}}
}

func (s *suiteRun) check(suite string) {
	harness.CheckReleasedTests(s.t, s.release.commit, suite, s.results)
}

func (s *suiteRun) runSelected(isSelected func(goTest) bool, patterns ...string) {
	for _, p := range listPackages(s.t, s.release.src, patterns...) {
		s.run(p, slices.DeleteFunc(p.tests(s.t), func(g goTest) bool { return !isSelected(g) }))
	}
}

// run runs tests of one package. Naming them with -run selects the slow ones too.
func (s *suiteRun) run(p goPackage, tests []goTest) {
	t := s.t
	var names []string
	for _, test := range tests {
		if test.name != "TestMain" {
			names = append(names, test.name)
		}
	}
	if len(names) == 0 {
		return
	}
	binary, err := harness.Binary()
	mustAll(t, err)
	args := slices.Concat(s.flags, []string{"-json", "-vet=off", "-ldflags=-w", "-count=1", "-timeout=60m", "-run", "^(" + strings.Join(names, "|") + ")$"})
	cmd := exec.CommandContext(t.Context(), "env", goCommand("test", args...)...)
	cmd.Dir = p.Dir
	cmd.Env = append(cmd.Environ(), harness.BinaryEnv+"="+binary)
	cmd.Stderr = t.Output()
	events, runErr := cmd.Output()

	dir := strings.TrimPrefix(p.ImportPath, "github.com/skeinmq/skein/")
	verdicts, output := parseEvents(t, events)
	for _, name := range names {
		if verdicts[name] == "" {
			t.Fatalf("%s: %s did not finish: %v\n%s%s", dir, name, runErr, output[name], output[""])
		}
	}
	anyFailed := false
	for name, verdict := range verdicts {
		anyFailed = anyFailed || verdict == "fail"
		if verdict != "skip" && !hasFailedSubtest(verdicts, name) {
			s.results[dir+" "+name] = harness.TestResult{Failed: verdict == "fail", Output: output[name]}
		}
	}
	if runErr != nil && !anyFailed {
		t.Errorf("%s: %v\n%s", dir, runErr, output[""])
	}
	t.Logf("%s: %d tests", dir, len(names))
}

// parseEvents reads the output of "go test -json", by test. The package's own output has the empty name.
func parseEvents(t *testing.T, events []byte) (verdicts, output map[string]string) {
	verdicts = map[string]string{}
	output = map[string]string{}
	for decoder := json.NewDecoder(bytes.NewReader(events)); decoder.More(); {
		var event struct{ Action, Test, Output string }
		mustAll(t, decoder.Decode(&event))
		output[event.Test] += event.Output
		if event.Test != "" && slices.Contains([]string{"pass", "fail", "skip"}, event.Action) {
			verdicts[event.Test] = event.Action
		}
	}
	return verdicts, output
}

func hasFailedSubtest(verdicts map[string]string, test string) bool {
	for name, verdict := range verdicts {
		if verdict == "fail" && strings.HasPrefix(name, test+"/") {
			return true
		}
	}
	return false
}
