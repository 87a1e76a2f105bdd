package harness

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// Process is a long-running program other than a broker, such as a client under test.
type Process struct {
	t       testing.TB
	name    string
	timeout time.Duration
	process *os.Process
	exited  chan struct{}

	mu      sync.Mutex
	output  strings.Builder // complete lines
	partial [2][]byte       // the unfinished lines of standard output and error
}

// StartProcess starts cmd, which must have the test's context so that it ends with the test. A failed
// test logs the end of its output. The timeout bounds each call of Await.
func StartProcess(t testing.TB, name string, timeout time.Duration, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{t: t, name: name, timeout: timeout, exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = stream{p, 0}, stream{p, 1}, 5*time.Second
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = dieWithParent
	}
	if err := cmd.Start(); err != nil {
		t.Fatalf("start %s: %v", name, err)
	}
	p.process = cmd.Process
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // tests check the output, since most processes end by a signal
	}()
	t.Cleanup(func() {
		<-p.exited
		if out := p.Output(); t.Failed() {
			t.Logf("last output of %s:\n%s", name, out[max(0, len(out)-8<<10):])
		}
	})
	return p
}

// stream merges standard output or error into the output by lines. A program may print a line in
// several writes, while another of its threads logs.
type stream struct {
	p     *Process
	index int
}

func (s stream) Write(b []byte) (int, error) {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	text := append(s.p.partial[s.index], b...)
	end := bytes.LastIndexByte(text, '\n') + 1
	s.p.output.Write(text[:end])
	s.p.partial[s.index] = text[end:]
	return len(b), nil
}

// Output returns the standard output and error so far.
func (p *Process) Output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.String() + string(p.partial[0]) + string(p.partial[1])
}

// Done is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.exited }

// Kill ends the process with SIGKILL and waits for it.
func (p *Process) Kill() {
	_ = p.process.Kill() // it may have exited
	<-p.exited
}

// Await waits for a condition, and fails the test at once if the process exits.
func (p *Process) Await(what string, ok func() bool) {
	p.t.Helper()
	for deadline := time.After(p.timeout); !ok(); {
		select {
		case <-p.exited:
			p.t.Fatalf("%s exited while waiting until %s", p.name, what)
		case <-deadline:
			p.t.Fatalf("%s: timed out waiting until %s", p.name, what)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
