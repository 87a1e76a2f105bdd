//go:build kafka

package kafkajvm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// timeout bounds each wait. It allows for a JVM's start on a busy machine.
const timeout = 2 * time.Minute

// Patterns of the jar names that each kind of program needs.
const (
	clientJars  = "kafka-clients|slf4j|zstd|lz4|snappy|jackson-(core|databind|annotations)"
	streamsJars = clientJars + "|kafka-streams|rocksdb"
	allJars     = "."
)

var (
	jvmFlags = []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx512m"}
	jars     []string // resolved by compile
)

func TestMain(m *testing.M) { harness.Main(m) }

// compile resolves the libraries, and compiles the test programs and examples into target.
var compile = sync.OnceValue(func() error {
	mvn := exec.Command("mvn", "-q", "-B", "validate", "dependency:build-classpath", "-Dmdep.outputFile=target/classpath")
	mvn.Env = append(os.Environ(), "MAVEN_OPTS="+os.Getenv("MAVEN_OPTS")+" "+strings.Join(jvmFlags, " "))
	if out, err := mvn.CombinedOutput(); err != nil {
		return fmt.Errorf("mvn: %w\n%s", err, out)
	}
	resolved, err := os.ReadFile("target/classpath")
	if err != nil {
		return err
	}
	jars = filepath.SplitList(string(resolved))

	javac := exec.Command("javac", "-Xlint:all", "-Werror", "-d", "target", "-cp", classPath(streamsJars+"|connect-api"))
	for _, flag := range jvmFlags {
		javac.Args = append(javac.Args, "-J"+flag)
	}
	for _, dir := range []string{"testdata", "../../../examples/java"} {
		sources, _ := filepath.Glob(dir + "/*.java") // the pattern is valid
		javac.Args = append(javac.Args, sources...)
	}
	if out, err := javac.CombinedOutput(); err != nil {
		return fmt.Errorf("javac: %w\n%s", err, out)
	}
	return nil
})

func classPath(jarPattern string) string {
	paths, wanted := []string{"target", "testdata"}, regexp.MustCompile(jarPattern)
	for _, jar := range jars {
		if wanted.MatchString(filepath.Base(jar)) {
			paths = append(paths, jar)
		}
	}
	return strings.Join(paths, ":")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tempFile writes lines to a new file and returns its path.
func tempFile(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}
