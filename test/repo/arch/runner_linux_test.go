package arch

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
)

// A ciFixture runs .ci/runner with steps of its own, in a small clone.
type ciFixture struct {
	t          *testing.T
	steps      string // declarations, as in .ci/suites
	clone, out string
}

func newCIFixture(t *testing.T, steps string) ciFixture {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs Git")
	}
	f := ciFixture{t: t, steps: steps, clone: t.TempDir(), out: t.TempDir()}
	if out, err := exec.Command("git", "init", "-q", f.clone).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return f
}

func (f ciFixture) write(name, content string) {
	f.t.Helper()
	if err := os.WriteFile(filepath.Join(f.clone, name), []byte(content), 0o644); err != nil {
		f.t.Fatal(err)
	}
}

// run executes the named steps, and returns the output and the exit status.
func (f ciFixture) run(names string, env ...string) (string, int) {
	script := `set -euo pipefail
		source .ci/runner
		source .ci/passes
		source .ci/commands
		gotestsum() { cat; }
		go() { :; }
		sync() { :; } # would wait for the writes of other tests
		tags=none passes="$out/passes" paths_of_every_step=(go.mod)
		version_of[tool]="${TOOL_VERSION:-}"
		cd "$clone"
		` + f.steps + `
		select_steps "$@"
		survey_tree
		find_passes
		run_steps
		report`
	cmd := exec.Command("bash", append([]string{"-c", script, "run"}, strings.Fields(names)...)...)
	cmd.Dir = repository
	cmd.Env = append(os.Environ(), "clone="+f.clone, "out="+f.out, "RAPID_SEED=7", "GIT_CONFIG_GLOBAL=/dev/null")
	cmd.Env = append(cmd.Env, env...)
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

// A runner that overlooks a failure would let every other test fail unnoticed.
func TestRunnerOfCI(t *testing.T) {
	integration.Test(t)
	const steps = `
		fails_early() { false; true; }
		is_soak() { [ "$SKEIN_SOAK" = 1 ]; }
		fails_later() { [ ! -e "$out/tried" ] && touch "$out/tried"; }

		mode both good bad
		step bad background --queue one -- fails_early
		step bad foreground -- fails_early
		step good writer --queue two -- touch "$out/a file"
		step good reader -- test -e "$out/a file"
		step soak-good long -- is_soak
		step soak-bad short -- SKEIN_SOAK= is_soak
		step calm idler --queue idle -- eval 'sleep 0.2 && touch "$out/idled"'
		step calm timed --quiet -- test -e "$out/idled"
		step costly spender --cpu -1 -- true
		step seeded one-batch -- EPOCHSECONDS=1 fresh_seeds 0 5 echo
		step seeded second-batch -- fresh_seeds 600 5 fails_later`
	for _, c := range []struct {
		names  string
		status int
		output string
	}{
		{"good", 0, "ok   good reader"},
		{"reader long writer", 0, "ok   soak-good long"},
		{"reader", 1, "FAIL good reader"},
		{"short", 1, "FAIL soak-bad short"},
		{"background", 1, "repeat: RAPID_SEED=7 bash .ci/run background"},
		{"foreground", 1, "repeat: RAPID_SEED=7 bash .ci/run foreground"},
		{"both", 1, "ok   good reader"},
		{"calm", 0, "ok   calm timed"},
		{"spender", 0, "spender: 0 s, with a budget of -1 s"},
		{"writer", 0, "warm caches\nnone"},
		{"one-batch", 0, "seeds 1000 to 1004\n-seed 1000 -seeds 5\n\n"},
		{"second-batch", 1, "009\nrepeat: "},
		{"typo good", 2, `unknown lane or step "typo"`},
	} {
		t.Run(c.names, func(t *testing.T) {
			t.Parallel()
			out, status := newCIFixture(t, steps).run(c.names)
			if status != c.status || !strings.Contains(out, c.output) {
				t.Errorf("got status %d, want %d and %q in:\n%s", status, c.status, c.output, out)
			}
		})
	}
}

func TestRunOfCIResumes(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	f := newCIFixture(t, `
		record() { echo -n "$1 " >>"$out/ran"; eval "${2:-}"; }
		step all first --paths a -- record first '[ -z "${FAIL:-}" ]'
		step all second --paths b --needs tool -- record second '[ -z "${INTERRUPT:-}" ] || { kill -9 $$; false; }'
		step all third --paths 'c*' -- record third '[ -z "${EDIT:-}" ] || echo edited >c'
		step all outside --always -- record outside`)
	for _, name := range []string{"a", "b", "c", "go.mod"} {
		f.write(name, "old")
	}
	for _, c := range []struct {
		name   string
		edit   string // a file that gets new content
		env    string
		ran    string
		status int
	}{
		{name: "an interrupted run", env: "INTERRUPT=1", ran: "first second", status: -1},
		{name: "its resumption", ran: "second third outside"},
		{name: "no change", ran: "outside"},
		{name: "a file of no step", edit: "d", ran: "outside"},
		{name: "an edited file", edit: "a", ran: "first outside"},
		{name: "a new file", edit: "c2", ran: "third outside"},
		{name: "a new tool", env: "TOOL_VERSION=2", ran: "second outside"},
		{name: "another seed", env: "RAPID_SEED=8", ran: "first second third outside"},
		{name: "a file of every step", edit: "go.mod", ran: "first second third outside"},
		{name: "a repetition that fails", env: "run_again=1 FAIL=1", ran: "first second third outside", status: 1},
		{name: "the run after a failure", ran: "first outside"},
		{name: "an edit during the run", env: "run_again=1 EDIT=1", ran: "first second third outside"},
		{name: "old", edit: "c", ran: "third outside"}, // the content with which that run began
	} {
		if c.edit != "" {
			f.write(c.edit, c.name)
		}
		out, status := f.run("all", strings.Fields(c.env)...)
		ran, err := os.ReadFile(f.out + "/ran")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.TrimSpace(string(ran)); got != c.ran || status != c.status {
			t.Fatalf("%s: ran %q with status %d, want %q and %d:\n%s", c.name, got, status, c.ran, c.status, out)
		}
		if err := os.Remove(f.out + "/ran"); err != nil {
			t.Fatal(err)
		}
	}
}
