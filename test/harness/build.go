package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// BinaryEnv names a variable with the path of a broker that is already built, for runs that test a binary of another
// build: the static one, or one with the race detector.
const BinaryEnv = "SKEIN_TEST_BINARY"

// Main is the TestMain of a package that starts brokers. It builds the broker, runs the tests and removes the binary.
func Main(m *testing.M) {
	_, err := Binary()
	code := 1
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else if code = m.Run(); code == 0 && checkColdReads() != nil {
		fmt.Fprintln(os.Stderr, checkColdReads())
		code = 1
	}
	os.RemoveAll(buildDir)
	os.Exit(code)
}

var buildDir string // of the binary that Binary built, removed by Main

// Binary is the path of the broker under test, built at the first call.
var Binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv(BinaryEnv); path != "" {
		return path, nil
	}
	dir, err := os.MkdirTemp("", "skein-binary-")
	if err != nil {
		return "", err
	}
	buildDir = dir
	path := filepath.Join(dir, "broker")
	// Unlike go build, go run caches the linked binary, so all test packages share one link.
	build := exec.Command("go", "run", "-exec", "cp", "./cmd/broker", path)
	build.Dir = Root()
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the broker: %w\n%s", err, out)
	}
	return path, nil
})

// Root is the top folder of the repository, in which tests run.
func Root() string {
	dir, err := os.Getwd()
	for err == nil && dir != filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "broker")); err == nil {
			return dir
		}
		dir = filepath.Dir(dir)
	}
	panic("harness: the working directory is not in the repository")
}

// Need skips the test unless all programs are installed. In CI it fails the test instead, because
// the step in .ci/suites then lacks a tool.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	for _, name := range programs {
		_, err := exec.LookPath(name)
		if err == nil {
			continue
		}
		if os.Getenv("SKEIN_TEST_NEED_TOOLS") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
}
