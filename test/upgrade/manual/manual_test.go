//go:build cluster

package manual

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	docsSuite      = "test/repo/docs"
	librariesSuite = "test/interop/libraries"
)

// pageTests are the last release's tests that take their programs from its pages and examples.
var pageTests = []struct{ suite, name string }{
	{docsSuite, "TestCommandsOfThePages"},
	{docsSuite, "TestConsumerExamples"},
	{docsSuite, "TestConsumerExampleStopsWhenDenied"},
	{docsSuite, "TestFragmentsCompile"},
	{librariesSuite, "TestPackages/READMEs"},
	{librariesSuite, "TestPackages/pages"},
	{librariesSuite, "TestPackages/tutorials"},
	{librariesSuite, "TestPackages/guides"},
	{librariesSuite, "TestPackages/projection"},
	{librariesSuite, "TestPackages/examples"},
	{librariesSuite, "TestPackages/fixtures"},
	{librariesSuite, "TestPackages/hosts/tracing-python"},
	{librariesSuite, "TestPackages/hosts/tracing-typescript"},
	{librariesSuite, "TestRecipes"},
}

// TestManualOfLastRelease follows the last release's pages as a reader who has taken the upgrade steps.
func TestManualOfLastRelease(t *testing.T) {
	tree := newTree(t, breaks)
	var unfixable []string
	for _, b := range breaks {
		if b.fix == (edit{}) {
			unfixable = append(unfixable, b.test)
		}
	}
	for _, test := range pageTests {
		if slices.Contains(unfixable, test.name) {
			continue
		}
		t.Run(test.name, func(t *testing.T) {
			out, err := runReleasedTest(t, tree, test.name, unfixable)
			if err != nil || !hasVerdict(out, "PASS", test.name) {
				t.Errorf("the test did not pass (%v). If the break is intended, add it to breaks_test.go.\n%s", err, out)
			}
		})
	}
}

// TestBreaksOfLastRelease checks that each listed test fails without its own fix. Most such tests
// wait for a timeout, so they run in parallel.
func TestBreaksOfLastRelease(t *testing.T) {
	for i, b := range breaks {
		t.Run(b.test, func(t *testing.T) {
			t.Parallel()
			others := slices.Delete(slices.Clone(breaks), i, i+1)
			out, err := runReleasedTest(t, newTree(t, others), b.test, nil)
			if !hasVerdict(out, "FAIL", b.test) {
				t.Errorf("the test did not fail (%v). Remove %q from breaks_test.go.\n%s", err, b.step, out)
			}
		})
	}
}

// newTree returns a copy of the last release's source tree that has today's libraries, and the fixes.
func newTree(t *testing.T, fixed []intendedBreak) string {
	released := harness.ReleasedSource(t, harness.LastRelease)
	tree := t.TempDir()
	check(t, os.CopyFS(tree, os.DirFS(released)))
	for _, dir := range []string{"client", "clients"} {
		check(t, os.RemoveAll(filepath.Join(tree, dir)))
		check(t, os.CopyFS(filepath.Join(tree, dir), os.DirFS(filepath.Join(harness.Root(), dir))))
	}
	for _, file := range []string{"go.mod", "go.sum"} {
		harness.CopyInto(t, tree, filepath.Join(harness.Root(), file))
	}
	for _, dir := range []string{"clients/python", "clients/typescript"} {
		harness.CopyInto(t, filepath.Join(tree, dir), filepath.Join(released, dir, "README.md"))
	}

	for _, erratum := range errata {
		erratum.apply(t, tree)
	}
	for _, b := range fixed {
		if b.fix != (edit{}) {
			b.fix.apply(t, tree)
		}
	}
	return tree
}

func (e edit) apply(t *testing.T, tree string) {
	file := filepath.Join(tree, e.file)
	text, err := os.ReadFile(file)
	check(t, err)
	if !strings.Contains(string(text), e.old) {
		t.Fatalf("the last release's %s does not have %q", e.file, e.old)
	}
	check(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(text), e.old, e.new)), 0o644))
}

// runReleasedTest runs one of the last release's tests with today's broker, and returns its output.
// The test finds its pages and libraries in tree, because its working directory is there.
func runReleasedTest(t *testing.T, tree, name string, skipped []string) (string, error) {
	const build = "go test -c -vet=off -ldflags=-w -tags=cluster -o ../ ./" + docsSuite + " ./" + librariesSuite
	suite := suiteOf(t, name)
	program := filepath.Join(harness.BuildReleased(t, harness.LastRelease, build), path.Base(suite)+".test")
	broker, err := harness.Binary()
	check(t, err)

	cmd := exec.CommandContext(t.Context(), program, "-test.v", "-test.timeout=30m", "-test.run", pattern(name), "-test.skip", pattern(skipped...))
	cmd.Dir = filepath.Join(tree, suite)
	// With -trimpath, the Go programs of all trees share the build cache.
	cmd.Env = append(cmd.Environ(), harness.BinaryEnv+"="+broker, "GOFLAGS=-buildvcs=false -trimpath")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// suiteOf returns the directory of one of pageTests, or of its subtest.
func suiteOf(t *testing.T, name string) string {
	for _, test := range pageTests {
		if name == test.name || strings.HasPrefix(name, test.name+"/") {
			return test.suite
		}
	}
	t.Fatalf("%s is no part of a test in pageTests", name)
	return ""
}

// pattern returns the value of -run or -skip that selects exactly the named tests.
func pattern(names ...string) string {
	var alternatives []string
	for _, name := range names {
		alternatives = append(alternatives, "^"+strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")+"$")
	}
	return strings.Join(alternatives, "|")
}

func hasVerdict(output, verdict, name string) bool {
	return strings.Contains(output, "--- "+verdict+": "+name+" (")
}
