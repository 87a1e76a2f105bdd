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
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const toolsPackage = "org.apache.kafka.tools."

// jvm is a Java process. The end of the test kills it.
type jvm struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdin  io.Writer
	exited chan struct{}

	mu     sync.Mutex
	output strings.Builder // standard output and error
	read   int             // bytes of output that newLines has returned
}

// java starts a class. The environment points the examples at the cluster.
func (c *cluster) java(jarPattern, class string, args ...string) *jvm {
	t := c.t
	t.Helper()
	j := &jvm{t: t, exited: make(chan struct{})}
	j.cmd = exec.CommandContext(t.Context(), "java", slices.Concat(jvmFlags, []string{
		"-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", classPath(jarPattern), class,
	}, args)...)
	j.cmd.Env = append(os.Environ(), "KAFKA_BROKERS="+c.bootstrap, "SKEIN_URL="+c.live().URL(harness.AdminPort, ""))
	j.cmd.Stdout, j.cmd.Stderr = j, j
	j.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var err error
	j.stdin, err = j.cmd.StdinPipe()
	must(t, err)
	must(t, j.cmd.Start())
	go func() {
		defer close(j.exited)
		_ = j.cmd.Wait() // tests check the output, since most JVMs end by a signal
	}()
	t.Cleanup(func() {
		<-j.exited
		if out := j.output.String(); t.Failed() {
			t.Logf("last output of %s:\n%s", class, out[max(0, len(out)-8<<10):])
		}
	})
	return j
}

func (j *jvm) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.output.Write(p)
}

// newLines returns the complete lines written since the previous call.
func (j *jvm) newLines() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	unread := j.output.String()[j.read:]
	n := strings.LastIndexByte(unread, '\n') + 1
	j.read += n
	return unread[:n]
}

// await waits for a condition, and fails at once if the process exits.
func (j *jvm) await(what string, ok func() bool) {
	j.t.Helper()
	for deadline := time.After(timeout); !ok(); {
		select {
		case <-j.exited:
			j.t.Fatalf("java exited while waiting until %s", what)
		case <-deadline:
			j.t.Fatalf("timed out waiting until %s", what)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// awaitOutput returns the new output once it contains all of the texts.
func (j *jvm) awaitOutput(texts ...string) (out string) {
	j.t.Helper()
	for _, text := range texts {
		j.await("it prints "+text, func() bool {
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
	case <-j.exited:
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
