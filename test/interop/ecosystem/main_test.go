//go:build ecosystem

package ecosystem

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// timeout bounds each wait. It allows for a JVM's start on a busy machine.
const timeout = 5 * time.Minute

// jvmFlags minimize the CPU time of a short-lived JVM.
const jvmFlags = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmx512m"

func TestMain(m *testing.M) { harness.Main(m) }

// maven runs Maven with the given arguments in a cached directory, and returns the directory.
func maven(t testing.TB, pom, args string) string {
	t.Helper()
	return harness.Install(t, `MAVEN_OPTS="$MAVEN_OPTS `+jvmFlags+`" mvn -q -B `+args, pom)
}

// jars downloads a profile of testdata/pom.xml and returns its class path.
func jars(t testing.TB, profile string) string {
	t.Helper()
	return maven(t, "testdata/pom.xml", "-P "+profile+" dependency:copy-dependencies -DoutputDirectory=.") + "/*"
}

// java starts a JVM. The arguments are its options, the main class and the program's arguments.
func java(t testing.TB, name, classPath string, args ...string) *harness.Process {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "java", slices.Concat(strings.Fields(jvmFlags), []string{
		"-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classPath,
	}, args)...)
	return harness.StartProcess(t, name, timeout, cmd)
}

// tempFile writes lines to a new file and returns its path.
func tempFile(t testing.TB, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
