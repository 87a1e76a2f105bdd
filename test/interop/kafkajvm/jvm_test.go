//go:build kafka

package kafkajvm

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const toolsPackage = "org.apache.kafka.tools."

// jvm is a Java process. The end of the test kills it.
type jvm struct {
	*harness.Process
	t     *testing.T
	cmd   *exec.Cmd
	stdin io.Writer
	read  int // bytes of output that newLines has returned
}

// java starts a class. The environment points the examples at the cluster.
func (c *cluster) java(jarPattern, class string, args ...string) *jvm {
	t := c.t
	t.Helper()
	j := &jvm{t: t}
	j.cmd = exec.CommandContext(t.Context(), "java", slices.Concat(jvmFlags, []string{
		"-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", classPath(jarPattern), class,
	}, args)...)
	j.cmd.Env = append(os.Environ(), "KAFKA_BROKERS="+c.bootstrap, "SKEIN_URL="+c.live().URL(harness.AdminPort, ""))
	var err error
	j.stdin, err = j.cmd.StdinPipe()
	must(t, err)
	j.Process = harness.StartProcess(t, class, timeout, j.cmd)
	return j
}

// newLines returns the complete lines written since the previous call.
func (j *jvm) newLines() string {
	unread := j.Output()[j.read:]
	n := strings.LastIndexByte(unread, '\n') + 1
	j.read += n
	return unread[:n]
}

// awaitOutput returns the new output once it contains all of the texts.
func (j *jvm) awaitOutput(texts ...string) (out string) {
	j.t.Helper()
	for _, text := range texts {
		j.Await("it prints "+text, func() bool {
			out += j.newLines()
			return strings.Contains(out, text)
		})
	}
	return out
}

// stop shuts the process down gracefully.
func (j *jvm) stop() {
	j.t.Helper()
	must(j.t, j.cmd.Process.Signal(syscall.SIGTERM))
	j.wait()
}

func (j *jvm) wait() {
	j.t.Helper()
	select {
	case <-j.Done():
	case <-time.After(timeout):
		j.t.Fatal("java did not stop")
	}
}

// launcher runs programs one after another in a shared JVM.
type launcher struct{ *jvm }

// run executes a class with space-separated arguments. It checks the exit status, and that the
// output matches every pattern. Some tools print an error and exit with 0, which also fails.
func (l launcher) run(command string, status int, patterns ...string) string {
	l.t.Helper()
	_, err := fmt.Fprintln(l.stdin, command)
	must(l.t, err)
	out := l.awaitOutput("\nexit ")
	for _, pattern := range append(patterns, fmt.Sprintf("^exit %d$", status)) {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out) {
			l.t.Errorf("%s: output does not match %q:\n%s", command, pattern, out)
			return out
		}
	}
	if status == 0 && (strings.Contains(out, "Exception") || strings.Contains(out, "Error:")) {
		l.t.Errorf("%s printed an error:\n%s", command, out)
	}
	return out
}
