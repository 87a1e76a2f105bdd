//go:build cluster

package libraries

import (
	"context"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const timeout = 5 * time.Minute

func TestMain(m *testing.M) {
	if os.Getenv(goWorkerEnv) != "" {
		runGoWorker()
		return
	}
	if os.Getenv(goPlainWorkerEnv) != "" {
		runPlainGoWorker()
		return
	}
	if os.Getenv(goConsumerEnv) != "" {
		runGoConsumer()
		return
	}
	if os.Getenv(goTourEnv) != "" {
		runGoTour()
		return
	}
	if os.Getenv(goCallEnv) != "" {
		if err := runGoCall(context.Background(), os.Args[1:]); err != nil {
			log.Fatal(err)
		}
		return
	}
	harness.Main(m)
}

// project is a user's directory outside the checkout, with both packages installed from archives.
type project struct {
	dir    string
	python string // the directory of the tools and dependencies from PyPI
	npm    string // the same for npm
}

// newProject installs the packages and test programs of the source tree at root.
func newProject(t *testing.T, root string) *project {
	harness.Need(t, "python3", "node", "npm")
	p := &project{
		dir:    t.TempDir(),
		python: harness.Install(t, "python3 -m pip install --target . -r requirements.txt", "testdata/requirements.txt"),
		npm:    harness.Install(t, "npm install --ignore-scripts --no-audit", "testdata/package.json"),
	}
	check(t, os.CopyFS(p.dir, os.DirFS(filepath.Join(root, "test/interop/libraries/testdata"))))
	check(t, os.WriteFile(filepath.Join(p.dir, "package.json"), []byte(`{"type":"module","scripts":{"start":"node scenario.js"}}`), 0o644))
	sources := t.TempDir()
	check(t, os.CopyFS(sources, os.DirFS(filepath.Join(root, "clients"))))
	build := []string{"python3", "-m", "build", "--outdir", ".", filepath.Join(sources, "python")}
	if root == harness.Root() { // a release may need another version of its build backend
		build = append(build, "--no-isolation")
	}
	p.run(t, build...)
	// After "-m pip" with a space, pyenv rewrites its shims, which fails when several tests do so at once.
	p.run(t, "sh", "-ec", `
		python3 -mpip install --no-deps --target site skeinmq-*.whl
		npm pack "$0"
		npm install --no-audit --no-fund ./skeinmq-*.tgz
		for name in playwright-core signal-exit typescript @opentelemetry; do
			ln -s "$1/node_modules/$name" node_modules/
		done`, filepath.Join(sources, "typescript"), p.npm)
	return p
}

// command returns a command that runs in the project, until the timeout or the end of the test.
// Leading arguments of the form NAME=VALUE set its environment.
func (p *project) command(t *testing.T, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 3*timeout)
	t.Cleanup(cancel)
	path := "PYTHONPATH=" + filepath.Join(p.dir, "site") + string(os.PathListSeparator) + p.python
	cmd := exec.CommandContext(ctx, "env", append([]string{path}, args...)...)
	cmd.Dir, cmd.WaitDelay = p.dir, 5*time.Second
	return cmd
}

// run runs a command, which must succeed, and returns its output.
func (p *project) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := p.command(t, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return string(out)
}

// worker is a program that runs until it is stopped.
type worker struct {
	*harness.Process
	cmd *exec.Cmd
}

func (p *project) start(t *testing.T, args ...string) worker {
	cmd := p.command(t, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return worker{harness.StartProcess(t, args[len(args)-1], timeout, cmd), cmd}
}

func (w worker) awaitOutput(text string) {
	w.Await("it prints "+text, func() bool { return strings.Contains(w.Output(), text) })
}

func (w worker) hasEnded() bool {
	select {
	case <-w.Done():
		return true
	default:
		return false
	}
}

// stop sends a signal, and requires a clean exit.
func (w worker) stop(t *testing.T, signal os.Signal) {
	t.Helper()
	check(t, w.cmd.Process.Signal(signal))
	w.wantSuccess(t)
}

func (w worker) signalGroup(t *testing.T, signal syscall.Signal) {
	t.Helper()
	check(t, syscall.Kill(-w.cmd.Process.Pid, signal))
}

func (w worker) wantSuccess(t *testing.T) {
	t.Helper()
	<-w.Done()
	if !w.cmd.ProcessState.Success() {
		t.Errorf("the program ended with %v", w.cmd.ProcessState)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
