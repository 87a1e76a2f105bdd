package rules

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// fault is a mistake that breaks a rule: in one function of a file, a text is replaced by another. The test of the same package
// must fail then.
type fault struct {
	rule        string
	file        string
	is, becomes string
	test        string
}

// named is what the page says: that a test of a package fails when a rule is broken.
type named struct{ rule, pkg, test string }

// page reads docs/internals/design.md: the rules that it fixes, and the tests that it names for them.
func page(t *testing.T) (rules []string, tests []named) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "internals", "design.md"))
	if err != nil {
		t.Fatal(err)
	}
	before, table, ok := strings.Cut(string(text), "## 10. Tests of the rules")
	if !ok {
		t.Fatal("docs/internals/design.md has no section with the tests of the rules")
	}
	for _, m := range regexp.MustCompile(`\*\*([A-Z]\d+)\b`).FindAllStringSubmatch(before, -1) {
		rules = append(rules, m[1])
	}
	for _, row := range regexp.MustCompile(`(?m)^\| ([A-Z]\d+) \| (.*) \|$`).FindAllStringSubmatch(table, -1) {
		pkg := ""
		for _, m := range regexp.MustCompile("`([a-z/]+)`:|\\b(Test\\w+)").FindAllStringSubmatch(row[2], -1) {
			if m[1] != "" {
				pkg = "internal/" + m[1]
			} else {
				tests = append(tests, named{row[1], pkg, m[2]})
			}
		}
	}
	return rules, tests
}

// TestEachRuleNamesItsTests: each rule of docs/internals/design.md has a test in its last section, which cites the rule and is known to fail
// when that is broken.
func TestEachRuleNamesItsTests(t *testing.T) {
	rules, tests := page(t)
	if len(rules) < 33 {
		t.Errorf("only %d rules are found", len(rules))
	}
	for _, rule := range rules {
		if !slices.ContainsFunc(tests, func(n named) bool { return n.rule == rule }) {
			t.Errorf("the page names no test of %s", rule)
		}
	}
	for _, n := range tests {
		if !slices.Contains(rules, n.rule) {
			t.Errorf("the page names tests of %s, which is no rule", n.rule)
		}
		switch text := sourceOf(t, n.pkg, n.test); {
		case text == "":
			t.Errorf("there is no %s in %s, which the page names for %s", n.test, n.pkg, n.rule)
		case !regexp.MustCompile(`(\b|Test|[A-Z]\d+)` + n.rule + `(\D|$)`).MatchString(text):
			t.Errorf("%s of %s does not say that it is about %s", n.test, n.pkg, n.rule)
		}
		if !slices.ContainsFunc(faults, func(f fault) bool { return f.named() == n }) {
			t.Errorf("the page says that %s of %s fails when %s is broken, and faults_test.go breaks nothing to see it", n.test, n.pkg, n.rule)
		}
	}
	for _, f := range faults {
		if !slices.Contains(tests, f.named()) {
			t.Errorf("the page does not name %s of %s for %s", f.test, filepath.Dir(f.file), f.rule)
		}
	}
}

func (f *fault) named() named { return named{f.rule, filepath.Dir(f.file), f.test} }

// sourceOf is a test with its comment; empty when the package has no such test.
func sourceOf(t *testing.T, pkg, test string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(harness.Root(), pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		src, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(src), "func "+test+"(") {
			continue
		}
		files := token.NewFileSet()
		parsed, err := parser.ParseFile(files, name, src, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range parsed.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Name.Name == test {
				return fn.Doc.Text() + string(src[files.Position(fn.Pos()).Offset:files.Position(fn.End()).Offset])
			}
		}
	}
	return ""
}

// A change to the product can leave a fault without the text that it replaces. This needs no build.
func TestEachFaultStillApplies(t *testing.T) {
	for i, f := range faults {
		if _, err := withFaults(f.file, []int{i}); err != nil {
			t.Error(err)
		}
	}
}

var mutate = flag.Bool("mutate", false, "rebuild the protocol packages with each rule broken")

// TestBrokenRulesAreNoticed breaks each rule, and sees its tests fail.
func TestBrokenRulesAreNoticed(t *testing.T) {
	if !*mutate {
		t.Skip("needs -mutate, which CI sets")
	}
	if raceEnabled {
		t.Skip("it shows the same without the race detector")
	}
	for _, pkg := range packages() {
		t.Run(pkg, func(t *testing.T) {
			binary := build(t, pkg, pkg)
			var tests []string
			for _, f := range faults {
				if filepath.Dir(f.file) == pkg {
					tests = append(tests, f.test)
				}
			}
			if out, passes := run(t, binary, pkg, "", tests...); !passes {
				t.Fatalf("with nothing broken:\n%s", out)
			}
			for i, f := range faults {
				if filepath.Dir(f.file) != pkg {
					continue
				}
				if _, passes := run(t, binary, pkg, fmt.Sprint(i), f.test); passes {
					t.Errorf("%s passes while %s is broken: in %s\n\t%s\nhas become\n\t%s", f.test, f.rule, f.file, f.is, f.becomes)
				}
			}
		})
	}
}

// TestSimulatorFindsUseAfterRelease frees a group commit as soon as its last reference is dropped.
// The simulator's fixed seeds must crash on it.
func TestSimulatorFindsUseAfterRelease(t *testing.T) {
	if !*mutate || raceEnabled {
		t.Skip("needs -mutate, which CI sets, and no race detector")
	}
	const sim = "test/sim"
	i := slices.IndexFunc(faults, func(f fault) bool { return f.test == "TestP1RejectedBatchesInAGroupCommit" })
	out, passes := run(t, build(t, filepath.Dir(faults[i].file), sim), sim, fmt.Sprint(i), "TestT3TopicChurnSeeds")
	if passes || !strings.Contains(out, "(*committer).stored") {
		t.Errorf("the simulator does not report the panic:\n%.2000s", out)
	}
}

// TestSimulatorFindsReusedOffsets resumes after a power loss without a margin (O21).
func TestSimulatorFindsReusedOffsets(t *testing.T) {
	if !*mutate || raceEnabled {
		t.Skip("needs -mutate, which CI sets, and no race detector")
	}
	const sim = "test/sim"
	i := slices.IndexFunc(faults, func(f fault) bool { return f.test == "TestO21MarginFollowsTheKnownOffsets" })
	out, passes := run(t, build(t, filepath.Dir(faults[i].file), sim), sim, fmt.Sprint(i), "TestO21BlackoutSeeds")
	if passes || !strings.Contains(out, "(O21)") {
		t.Errorf("the simulator does not report the missing margin:\n%.2000s", out)
	}
}

// TestSimulatorFindsUncommittedFollowerReads lets a follower take its own log end for committed (P14).
func TestSimulatorFindsUncommittedFollowerReads(t *testing.T) {
	if !*mutate || raceEnabled {
		t.Skip("needs -mutate, which CI sets, and no race detector")
	}
	const sim = "test/sim"
	i := slices.IndexFunc(faults, func(f fault) bool { return f.test == "TestP14FollowerLearnsOnlyCommittedOffsets" })
	out, passes := run(t, build(t, filepath.Dir(faults[i].file), sim), sim, fmt.Sprint(i), "TestP14FollowersShowOnlyCommittedRecords")
	if passes || !strings.Contains(out, "which no majority holds") {
		t.Errorf("the simulator does not report the read:\n%.2000s", out)
	}
}

// run runs tests of a package with a fault in force, none if that is empty, and answers whether they pass.
func run(t *testing.T, binary, pkg, inForce string, tests ...string) (string, bool) {
	cmd := exec.Command(binary, "-test.run", "^("+strings.Join(tests, "|")+")$", "-test.timeout", "2m")
	cmd.Dir = filepath.Join(harness.Root(), pkg)
	if slices.ContainsFunc(tests, func(test string) bool { return strings.Contains(sourceOf(t, pkg, test), "rapid.Check") }) {
		cmd.Args = append(cmd.Args, "-rapid.nofailfile") // what fails here is no case to keep
	}
	cmd.Env = append(os.Environ(), brokenEnv+"="+inForce, "SKEIN_SOAK=") // the fixed seeds must suffice
	out, err := cmd.CombinedOutput()
	return string(out), err == nil
}
