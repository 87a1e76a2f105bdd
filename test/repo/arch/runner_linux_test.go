package arch

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// A runner that overlooks a failure would let every other test fail unnoticed.
func TestRunnerOfCI(t *testing.T) {
	const script = `set -euo pipefail
		source .ci/runner
		gotestsum() { cat; }
		fails_early() { false; true; }
		is_soak() { [ "$SKEIN_SOAK" = 1 ]; }

		mode both good bad
		step bad background --queue one -- fails_early
		step bad foreground -- fails_early
		step good writer --queue two -- touch "$out/a file"
		step good reader -- test -e "$out/a file"
		step soak-good long -- is_soak
		step soak-bad short -- SKEIN_SOAK= is_soak

		select_steps "$@"
		run_steps
		report`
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
		{"typo good", 2, `unknown lane or step "typo"`},
	} {
		t.Run(c.names, func(t *testing.T) {
			cmd := exec.Command("bash", append([]string{"-c", script, "run"}, strings.Fields(c.names)...)...)
			cmd.Dir = repository
			cmd.Env = append(os.Environ(), "out="+t.TempDir(), "RAPID_SEED=7")
			out, err := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() != c.status || !strings.Contains(string(out), c.output) {
				t.Errorf("got %v, want status %d and %q in:\n%s", err, c.status, c.output, out)
			}
		})
	}
}
