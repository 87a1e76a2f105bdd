package rules

import (
	"cmp"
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
	"strconv"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// fault is a mistake that breaks a rule: in one function of a file, a text is replaced by another. The test, which is in
// testPackage, must fail then.
type fault struct {
	rule        string
	file        string
	is, becomes string
	test        string
}

// testedByParent are parts of a service whose tests need all of that service.
var testedByParent = []string{"internal/consuming/deliveries", "internal/consuming/members", "internal/consuming/leader", "internal/consuming/proxy"}

// testPackage returns the directory of the fault's test.
func (f fault) testPackage() string {
	dir := filepath.Dir(f.file)
	if slices.Contains(testedByParent, dir) {
		return filepath.Dir(dir)
	}
	return dir
}

// definition matches the bold id with which a paragraph or list item defines a rule.
var definition = regexp.MustCompile(`(?m)^(?:- )?\*\*([A-Z]\d+)\b`)

// rulePages returns the name of the page in docs/internals that defines each rule.
func rulePages(t *testing.T) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(harness.Root(), "docs", "internals", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	pages := map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		page := filepath.Base(path)
		for _, m := range definition.FindAllStringSubmatch(string(text), -1) {
			rule := m[1]
			if other, ok := pages[rule]; ok {
				t.Errorf("%s is defined in both %s and %s", rule, other, page)
			}
			pages[rule] = page
		}
	}
	return pages
}

// TestEachRuleHasAFault checks that each rule has a fault, and that each fault names a rule and a
// test that cites it.
func TestEachRuleHasAFault(t *testing.T) {
	pages := rulePages(t)
	for rule, page := range pages {
		if !slices.ContainsFunc(faults, func(f fault) bool { return f.rule == rule }) {
			t.Errorf("no fault breaks %s of %s", rule, page)
		}
	}
	for _, f := range faults {
		if pages[f.rule] == "" {
			t.Errorf("a fault in %s breaks %s, which no page defines", f.file, f.rule)
		}
		pkg := f.testPackage()
		switch text := sourceOf(t, pkg, f.test); {
		case text == "":
			t.Errorf("there is no %s in %s, which a fault names for %s", f.test, pkg, f.rule)
		case !regexp.MustCompile(`(\b|Test|[A-Z]\d+)` + f.rule + `(\D|$)`).MatchString(text):
			t.Errorf("%s of %s does not say that it is about %s", f.test, pkg, f.rule)
		}
	}
}

// TestOverviewLeadsToEachRule checks the table in design.md, on which every citation of a rule relies.
func TestOverviewLeadsToEachRule(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "internals", "design.md"))
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile(`(?m)^\| ([A-Z]\d[^|]*) \| [^|]* \| \[[^]]*\]\(([\w-]+\.md)`)
	listed := map[string]string{}
	for _, row := range rows.FindAllStringSubmatch(string(text), -1) {
		for _, rule := range expandRules(row[1]) {
			listed[rule] = row[2]
		}
	}
	for rule, page := range rulePages(t) {
		if listed[rule] != page {
			t.Errorf("%s is in %s, but design.md leads to %q", rule, page, listed[rule])
		}
	}
}

// expandRules returns each id in a list such as "P1-P3, C5".
func expandRules(list string) (rules []string) {
	for _, m := range regexp.MustCompile(`([A-Z])(\d+)(?:-[A-Z](\d+))?`).FindAllStringSubmatch(list, -1) {
		first, _ := strconv.Atoi(m[2])
		last, _ := strconv.Atoi(cmp.Or(m[3], m[2]))
		for n := first; n <= last; n++ {
			rules = append(rules, m[1]+strconv.Itoa(n))
		}
	}
	return rules
}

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
				if f.testPackage() == pkg {
					tests = append(tests, f.test)
				}
			}
			if out, passes := run(t, binary, pkg, "", tests...); !passes {
				t.Fatalf("with nothing broken:\n%s", out)
			}
			for i, f := range faults {
				if f.testPackage() != pkg {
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
