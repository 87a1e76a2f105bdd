package arch

import (
	"cmp"
	"go/build"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

const repository = "../../.."

// A step is a declaration in .ci/suites.
type step struct {
	lane, name string
	options    []string
	command    []string
}

// readSuites returns the steps of .ci/suites, and the members of each mode.
func readSuites(t *testing.T) (steps []step, modes map[string][]string) {
	t.Helper()
	cmd := exec.Command("bash", "-euc", `IFS=$'\t'
		mode() { echo "mode$IFS$*"; }
		reads() { :; }
		step() { echo "step$IFS$*"; }
		source .ci/suites`)
	cmd.Dir = repository
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	modes = map[string][]string{}
	for line := range strings.Lines(string(out)) {
		words := strings.Split(strings.TrimSpace(line), "\t")
		if words[0] == "mode" {
			modes[words[1]] = words[2:]
			continue
		}
		separator := slices.Index(words, "--")
		steps = append(steps, step{lane: words[1], name: words[2], options: words[3:separator], command: words[separator+1:]})
	}
	return steps, modes
}

// after returns the word of the command that follows the given one, or "".
func (s step) after(word string) string { return wordAfter(s.command, word) }

func wordAfter(words []string, word string) string {
	if i := slices.Index(words, word); i >= 0 {
		return words[i+1]
	}
	return ""
}

// compiles reports whether the step tests the file's package, with build tags that include the file.
func (s step) compiles(f testFile) bool {
	tags := s.after("-tags")
	switch {
	case path.Clean(s.after("-C")) != f.module:
		return false
	case s.command[0] == "integration_tests" || s.command[0] == "simulations":
		tags = "integration" // TestGateRunsWhatGoTestLeavesOut checks what they select
	case !slices.Contains(s.command, "gotest"):
		return false
	}
	namesPackage := slices.ContainsFunc(s.command, func(word string) bool {
		named := path.Join(f.module, word)
		if parent, isPattern := strings.CutSuffix(named, "..."); isPattern {
			return strings.HasPrefix(f.path, parent)
		}
		return named == path.Dir(f.path)
	})
	return namesPackage && f.buildsWith(tags)
}

// selects returns the tests that the step's -run and -skip leave.
func (s step) selects(tests []string) []string {
	topLevel, _, _ := strings.Cut(s.after("-run"), "/")
	run := regexp.MustCompile(topLevel)
	skip := regexp.MustCompile(s.after("-skip"))
	return slices.DeleteFunc(slices.Clone(tests), func(name string) bool {
		skipped := skip.String() != "" && skip.MatchString(name)
		return skipped || !run.MatchString(name)
	})
}

type testFile struct {
	path, module string // relative to the repository
	source       string
}

func (f testFile) buildsWith(tags string) bool {
	ci := build.Default
	ci.GOOS = "linux"
	ci.GOARCH = "amd64"
	ci.BuildTags = strings.Split(tags, ",")
	match, err := ci.MatchFile(path.Join(repository, path.Dir(f.path)), path.Base(f.path))
	return err == nil && match
}

var testFunction = regexp.MustCompile(`\nfunc ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`)

func (f testFile) tests() (names []string) {
	for _, match := range testFunction.FindAllStringSubmatch(f.source, -1) {
		names = append(names, match[1])
	}
	return names
}

// readTestFiles returns the test files of all modules in the repository.
func readTestFiles(t *testing.T) (files []testFile) {
	t.Helper()
	root := os.DirFS(repository)
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		ignored := entry.Name()[0] == '.' || entry.Name() == "testdata" || entry.Name() == "node_modules"
		if ignored && entry.IsDir() {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(root, name)
		files = append(files, testFile{path: name, module: moduleOf(root, name), source: string(source)})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func moduleOf(root fs.FS, file string) string {
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if _, err := fs.Stat(root, dir+"/go.mod"); err == nil {
			return dir
		}
	}
	return "."
}

func TestEachTestBelongsToALane(t *testing.T) {
	integration.Test(t)
	steps, _ := readSuites(t)
	testsOfStep := map[string]int{}
	for _, file := range readTestFiles(t) {
		tests := file.tests()
		var covered []string
		for _, s := range steps {
			if s.compiles(file) {
				selected := s.selects(tests)
				covered = append(covered, selected...)
				testsOfStep[s.name] += len(selected)
			}
		}
		for _, name := range tests {
			if !slices.Contains(covered, name) {
				t.Errorf("%s: no step of .ci/suites runs %s", file.path, name)
			}
		}
	}
	for _, s := range steps {
		if slices.Contains(s.command, "gotest") && testsOfStep[s.name] == 0 {
			t.Errorf("step %s runs no test", s.name)
		}
	}
}

var modeMark = regexp.MustCompile(`(?m)^//ci:(\w+).*\n(?:func (Test\w+))?`)

// A mark that no step looks for would mislead its reader.
func TestMarkedTestsRunInTheirMode(t *testing.T) {
	steps, modes := readSuites(t)
	for _, file := range readTestFiles(t) {
		for _, mark := range modeMark.FindAllStringSubmatch(file.source, -1) {
			mode, test := mark[1], mark[2]
			runsIt := func(s step) bool {
				return slices.Contains(modes[mode], s.lane) && s.compiles(file) && len(s.selects([]string{test})) > 0
			}
			if test == "" || !slices.ContainsFunc(steps, runsIt) {
				t.Errorf("%s: no step of that mode runs the test after %q", file.path, mark[0])
			}
		}
	}
}

// The gate runs only the first seeds of a long simulation.
func TestFullRunsAllFixedSeeds(t *testing.T) {
	steps, _ := readSuites(t)
	simulator := steps[slices.IndexFunc(steps, func(s step) bool { return slices.Contains(s.command, "-all-seeds") })]
	for _, file := range readTestFiles(t) {
		if !simulator.compiles(file) {
			continue
		}
		selected := simulator.selects(file.tests())
		for _, name := range file.tests() {
			if strings.Contains(name, "Seeds") && !slices.Contains(selected, name) {
				t.Errorf("%s: step %s does not run %s", file.path, simulator.name, name)
			}
		}
	}
}

// Both go test ./... and .ci/run would leave out a test whose mark is in another place.
func TestSlowTestsAreMarkedWhereCILooks(t *testing.T) {
	mark := regexp.MustCompile(`(.*\n.*)integration\.(Test|Simulation)\(`)
	startOfTest := regexp.MustCompile(`^func Test\w+\(t \*testing\.T\) {\n\t$`)
	for _, file := range readTestFiles(t) {
		if !strings.Contains(file.source, module+"/internal/base/integration") {
			continue
		}
		if !file.buildsWith("integration") {
			t.Errorf("%s has the build tag of another suite, so it must not mark tests", file.path)
		}
		for _, match := range mark.FindAllStringSubmatch(file.source, -1) {
			if !startOfTest.MatchString(match[1]) {
				t.Errorf("%s: the mark is not the first statement of a test:\n%s", file.path, match[0])
			}
		}
	}
}

func TestEachLaneIsRun(t *testing.T) {
	steps, modes := readSuites(t)
	scheduled := slices.Concat(modes["full"], modes["soak"], []string{"ecosystem", "audit"})
	lanes := slices.Concat(modes["gate"], scheduled, []string{"fuzz"})
	names := slices.Clone(lanes)
	for _, s := range steps {
		if !slices.Contains(lanes, s.lane) {
			t.Errorf("no mode runs lane %s of step %s", s.lane, s.name)
		}
		if slices.Contains(names, s.name) || modes[s.name] != nil {
			t.Errorf("the name of step %s is taken", s.name)
		}
		names = append(names, s.name)
	}

	for file, want := range map[string][]string{"ci.yml": modes["gate"], "nightly.yml": scheduled} {
		workflow, err := os.ReadFile(repository + "/.github/workflows/" + file)
		if err != nil {
			t.Fatal(err)
		}
		matrix := "lane: [" + strings.Join(want, ", ") + "]"
		if !strings.Contains(strings.Join(strings.Fields(string(workflow)), " "), matrix) {
			t.Errorf("the workflow %s lacks %q", file, matrix)
		}
	}
}

// A job that its runner ends leaves no report, so a hung test must reach its own timeout first.
func TestTimeoutsFitTheirJobs(t *testing.T) {
	const hostedRunnerLimit = 6 * time.Hour
	limitOf := func(file string) time.Duration {
		workflow, err := os.ReadFile(repository + "/.github/workflows/" + file)
		if err != nil {
			t.Fatal(err)
		}
		minutes := regexp.MustCompile(`minutes: (\d+)`).FindSubmatch(workflow)[1]
		limit, err := time.ParseDuration(string(minutes) + "m")
		if err != nil || limit >= hostedRunnerLimit {
			t.Fatalf("%s allows %s minutes, which a hosted runner does not: %v", file, minutes, err)
		}
		return limit
	}
	steps, modes := readSuites(t)
	for _, s := range steps {
		limit := limitOf("nightly.yml")
		if slices.Contains(modes["gate"], s.lane) {
			limit = limitOf("ci.yml")
		}
		timeout, err := time.ParseDuration(cmp.Or(s.after("-timeout"), "0"))
		if err != nil || timeout >= limit {
			t.Errorf("step %s has the timeout %q, but its job ends after %v", s.name, s.after("-timeout"), limit)
		}
	}
}

func TestStepsHaveBudgets(t *testing.T) {
	steps, modes := readSuites(t)
	for _, s := range steps {
		needsBudget := slices.Contains(modes["gate"], s.lane) || slices.Contains(modes["full"], s.lane)
		if needsBudget && wordAfter(s.options, "--cpu") == "" {
			t.Errorf("step %s lacks --cpu", s.name)
		}
	}
}
