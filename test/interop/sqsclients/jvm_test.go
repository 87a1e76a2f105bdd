//go:build ecosystem

package sqsclients

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// jvmFlags minimize the CPU time of a short-lived JVM.
const jvmFlags = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmx512m"

// installJars downloads the dependencies of a Maven project, and returns their class path.
func installJars(t *testing.T, pom string) string {
	t.Helper()
	const script = `MAVEN_OPTS="$MAVEN_OPTS ` + jvmFlags + `" mvn -q -B dependency:copy-dependencies -DoutputDirectory=.`
	return harness.Install(t, script, pom) + "/*"
}

// java returns a JVM. The arguments are its options, the main class and the program's arguments.
func (e endpoint) java(t *testing.T, classPath string, args ...string) *exec.Cmd {
	t.Helper()
	return e.command(t, slices.Concat([]string{"java", "-cp", classPath}, strings.Fields(jvmFlags), args)...)
}
