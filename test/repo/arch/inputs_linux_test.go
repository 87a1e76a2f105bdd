package arch

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
)

// A step whose inputs lack a file keeps its pass when that file changes.
func TestInputsOfSteps(t *testing.T) {
	integration.Test(t)
	if _, err := os.Stat(repository + "/.git"); err != nil {
		t.Skip("needs a Git clone")
	}
	steps, modes := readSuites(t)
	tracked := outputLines(t, "git", "ls-files", "--cached", "--others", "--exclude-standard")
	inputs := map[string]map[string]bool{} // the files of each step
	for _, line := range outputLines(t, "bash", ".ci/run", "--inputs") {
		name, file, _ := strings.Cut(line, " ")
		if inputs[name] == nil {
			inputs[name] = map[string]bool{}
		}
		inputs[name][file] = true
	}

	t.Run("each file reruns a step of the gate", func(t *testing.T) {
		for _, file := range tracked {
			rerun := slices.ContainsFunc(steps, func(s step) bool {
				return slices.Contains(modes["gate"], s.lane) && inputs[s.name][file]
			})
			if !rerun {
				t.Errorf("no step of the gate depends on %s", file)
			}
		}
	})

	t.Run("a step depends on what its tests name", func(t *testing.T) {
		for _, file := range readTestFiles(t) {
			named := namedFiles(file, tracked)
			for _, s := range steps {
				if !s.compiles(file) {
					continue
				}
				missing := slices.IndexFunc(named, func(name string) bool { return !inputs[s.name][name] })
				if missing >= 0 {
					t.Errorf("step %s: %s may read %s; add it to what the suite reads in .ci/suites", s.name, file.path, named[missing])
				}
			}
		}
	})

	t.Run("imports count, and other tests do not", func(t *testing.T) {
		for _, c := range []struct {
			step, file string
			want       bool
		}{
			{"simulator", "test/sim/run_test.go", true},
			{"simulator", "internal/ownership/doc.go", true},
			{"simulator", "internal/ownership/cluster_test.go", false},
			{"simulator", "cmd/broker/main.go", false},
			{"simulator", "README.md", false},
			{"nemesis-single", "internal/cli/topics/topics.go", true},
			{"nemesis-single", "test/sim/run_test.go", false},
			{"upgrade", "test/sim/run_test.go", false}, // only the suite below its folder reads every file
			{"scenarios", "deploy/helm/skein/files/alerts.yaml", true},
			{"polarstreams", "test/interop/polarstreams/go.mod", true},
			{"polarstreams", "internal/ownership/doc.go", true},
		} {
			if !slices.Contains(tracked, c.file) || inputs[c.step][c.file] != c.want {
				t.Errorf("%s is an input of %s: got %t, want %t", c.file, c.step, !c.want, c.want)
			}
		}
	})

	t.Run("each path exists", func(t *testing.T) {
		for _, s := range steps {
			for name := range strings.SplitSeq(wordAfter(s.options, "--paths"), ",") {
				_, err := os.Stat(path.Join(repository, name))
				if err != nil && !strings.Contains(name, "*") {
					t.Errorf("step %s: %v", s.name, err)
				}
			}
		}
	})
}

func outputLines(t *testing.T, command ...string) []string {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = repository
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// pathLiteral matches a string that leaves its package's folder, or starts at the root of the repository.
var pathLiteral = regexp.MustCompile(`"((?:\.\./)+\w[\w./-]*|(?:docs|clients|examples|deploy)(?:/[\w./-]*)?|test/[\w./-]+|[A-Z]+\.md)"`)

// namedFiles returns the files that a test names by a string, or whose folder it names. It leaves out
// Go tests, which a program that is built from such a folder does not contain.
func namedFiles(f testFile, tracked []string) (files []string) {
	for _, match := range pathLiteral.FindAllStringSubmatch(f.source, -1) {
		named := path.Clean(match[1])
		if strings.HasPrefix(named, "../") {
			named = path.Join(path.Dir(f.path), named)
		}
		for _, file := range tracked {
			isNamed := file == named || strings.HasPrefix(file, named+"/")
			if isNamed && !strings.HasSuffix(file, "_test.go") {
				files = append(files, file)
			}
		}
	}
	return files
}
