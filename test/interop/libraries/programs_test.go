//go:build cluster

package libraries

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// unreleased is the version of today's packages. A release's version is its commit.
const unreleased = "today"

var interpreters = map[string]string{".py": "python3", ".js": "node", ".cjs": "node"}

// testPrograms runs each file in testdata/programs with today's package and with the last release's,
// and compares their standard output and exit status. A program prints what it has observed, and
// ends by itself even if the package misbehaves. Its environment has:
//
//	SKEIN_URL  a running broker
//	NAME       an unused name for topics and queues
//	BROKER     the broker's executable, for a program that starts its own
//	FREE_HOST  a loopback address for that broker
//
// The comment "Differs in COMMIT: reason" says that the last release had a fault or lacked the feature.
// That release must then behave differently, which shows that the program detects the fault. Files
// whose names start with an underscore are shared modules.
func (p *project) testPrograms(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	old := newProject(t, harness.ReleasedSource(t, harness.LastRelease))
	dir := filepath.Join(old.dir, "programs")
	check(t, os.RemoveAll(dir))
	check(t, os.CopyFS(dir, os.DirFS("testdata/programs")))

	files, err := filepath.Glob("testdata/programs/[^_.]*")
	check(t, err)
	for _, file := range files {
		name := filepath.Base(file)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, err := os.ReadFile(file)
			check(t, err)
			wantSame := !strings.Contains(string(source), "Differs in "+harness.LastRelease+":")

			today := p.runProgram(t, b, name, unreleased)
			if today.status != 0 || today.output == "" {
				t.Fatalf("today's package %v", today)
			}
			released := old.runProgram(t, b, name, harness.LastRelease)
			if wantSame && released != today {
				t.Errorf("the last release %v\nbut today's package %v", released, today)
			}
			if !wantSame && released == today {
				t.Errorf("the last release should differ from today's package, but each %v", today)
			}
		})
	}
}

// behavior is the result of one run of a program.
type behavior struct {
	output string
	status int // -1 after a signal
}

func (b behavior) String() string {
	return fmt.Sprintf("ended with status %d, and printed:\n%s", b.status, b.output)
}

// programCommand returns the command that runs a program. It builds one in Go with the version's client.
// The path is relative to testdata, and to the project.
func (p *project) programCommand(t *testing.T, path, version string) []string {
	if filepath.Ext(path) != ".go" {
		return []string{interpreters[filepath.Ext(path)], path}
	}
	source, err := filepath.Abs(filepath.Join("testdata", path))
	check(t, err)
	if version != unreleased {
		script := fmt.Sprintf("cp ../%s program.go; go build -ldflags=-w -o ../program program.go", filepath.Base(path))
		return []string{filepath.Join(harness.BuildReleased(t, version, script, source), "program")}
	}
	program := filepath.Join(t.TempDir(), "program")
	p.run(t, "go", "build", "-C", harness.Root(), "-ldflags=-w", "-o", program, source)
	return []string{program}
}

func (p *project) runProgram(t *testing.T, b *harness.Broker, name, version string) behavior {
	broker, err := harness.Binary()
	check(t, err)
	env := []string{
		"SKEIN_URL=" + b.URL(harness.AdminPort, ""), "NAME=" + name + "." + version,
		"BROKER=" + broker, "FREE_HOST=" + harness.FreeHost(t), "TMPDIR=" + t.TempDir(),
	}
	cmd := p.command(t, slices.Concat(env, p.programCommand(t, filepath.Join("programs", name), version))...)
	var stdout, stderr strings.Builder
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	check(t, cmd.Start())
	_ = cmd.Wait()                                      // the status is part of the result
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // any children that it has left

	result := behavior{stdout.String(), cmd.ProcessState.ExitCode()}
	t.Logf("%s %v%.2000s", version, result, stderr.String())
	return result
}
