package manual

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// breaks has a line for each change that the last release's manual needs today. Making a release
// empties the list.
var breaks []intendedBreak

// errata correct the examples whose tests are flaky with the last release too. Making a release
// empties this list as well.
var errata = []edit{
	// Four threads call this, and Python writes each argument separately.
	{"clients/python/README.md", `print("billing", record.value["order"])`, `print(f"billing {record.value['order']}\n", end="")`},
}

type intendedBreak struct {
	test string // the released test that fails, as its line "--- FAIL" names it
	step string // words of the upgrade step in CHANGELOG.md

	// fix is what that step makes a reader change. With it, the test must pass, so the page's other
	// blocks stay tested. If no edit can help, edit{} leaves the whole test out.
	fix edit
}

// edit replaces every occurrence of a text in a file of the last release.
type edit struct{ file, old, new string }

func TestEachBreakHasAnUpgradeStep(t *testing.T) {
	changelog, err := os.ReadFile(filepath.Join(harness.Root(), "CHANGELOG.md"))
	check(t, err)
	steps := newestUpgradeSteps(string(changelog))
	if steps == "" {
		t.Fatal(`the newest release in CHANGELOG.md has no section "Upgrading"`)
	}
	for _, b := range breaks {
		if b.step == "" || !strings.Contains(steps, b.step) {
			t.Errorf("%s: no upgrade step of the newest release in CHANGELOG.md says %q", b.test, b.step)
		}
	}
}

// newestUpgradeSteps returns the section "Upgrading" of a changelog's first release, as one line.
func newestUpgradeSteps(changelog string) string {
	_, releases, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ := strings.Cut(releases, "\n## ")
	_, sections, _ := strings.Cut(newest, "\n### Upgrading\n")
	steps, _, _ := strings.Cut(sections, "\n### ")
	return strings.Join(strings.Fields(steps), " ")
}

func TestOnlyTheNewestUpgradeStepsCount(t *testing.T) {
	const older = "\n## 1.0\n\n### Upgrading\n\n- Old step.\n"
	for changelog, want := range map[string]string{
		"# Changelog\n\n## Unreleased\n\n### Upgrading\n\n- New\n  step.\n\n### Added\n\n- Feature.\n" + older: "- New step.",
		"# Changelog\n\n## Unreleased\n\n### Added\n\n- Feature.\n" + older:                                    "",
	} {
		if got := newestUpgradeSteps(changelog); got != want {
			t.Errorf("got %q, want %q, from:\n%s", got, want, changelog)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
