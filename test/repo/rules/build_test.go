package rules

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// brokenEnv names the variable that tells a test binary which fault is in force, by its place in faults.
const brokenEnv = "SKEIN_TEST_FAULT"

// build makes the test binary of tested, with all the faults whose tests are in pkg.
func build(t *testing.T, pkg, tested string) string {
	t.Helper()
	dir := t.TempDir()
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	write := func(name, text string) {
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "_"))
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		overlay.Replace[filepath.Join(harness.Root(), name)] = path
	}
	byFile := map[string][]int{}
	for i, f := range faults {
		if f.testPackage() == pkg {
			byFile[f.file] = append(byFile[f.file], i)
		}
	}
	for file, list := range byFile {
		text, err := withFaults(file, list)
		if err != nil {
			t.Fatal(err)
		}
		write(file, text)
		broken := filepath.Dir(file)
		write(broken+"/zz_fault.go", fmt.Sprintf("package %s\n\nimport \"os\"\n\nvar faultInForce = os.Getenv(%q)\n", filepath.Base(broken), brokenEnv))
	}
	text, err := json.Marshal(overlay)
	if err != nil {
		t.Fatal(err)
	}
	list, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "test")
	if err := os.WriteFile(list, text, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "test", "-c", "-tags=integration", "-vet=off", "-ldflags=-s", "-overlay", list, "-o", binary, "./"+tested)
	cmd.Dir = harness.Root()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the tests of %s with its faults: %v\n%s", pkg, err, out)
	}
	return binary
}

// withFaults is a source file in which each function that has faults begins by calling its copy with the one in force.
func withFaults(file string, list []int) (string, error) {
	src, err := os.ReadFile(filepath.Join(harness.Root(), file))
	if err != nil {
		return "", err
	}
	files := token.NewFileSet()
	parsed, err := parser.ParseFile(files, file, src, 0)
	if err != nil {
		return "", err
	}
	text := func(from, to token.Pos) string {
		return string(src[files.Position(from).Offset:files.Position(to).Offset])
	}
	calls, copies := map[*ast.FuncDecl]string{}, strings.Builder{}
	for _, i := range list {
		f := &faults[i]
		var in []*ast.FuncDecl
		for _, d := range parsed.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && strings.Contains(text(fn.Body.Pos(), fn.Body.End()), f.is) {
				in = append(in, fn)
			}
		}
		if len(in) != 1 || strings.Count(string(src), f.is) != 1 {
			return "", fmt.Errorf("%s is broken by a text that %s has not got once, in a function: %q. If the code has changed, say in faults_test.go how it can be broken now",
				f.rule, file, f.is)
		}
		fn := in[0]
		name := fmt.Sprintf("%sFault%d", fn.Name.Name, i)
		receiver, call := "", name
		if fn.Recv != nil {
			receiver, call = text(fn.Recv.Pos(), fn.Recv.End()), fn.Recv.List[0].Names[0].Name+"."+name
		}
		var args []string
		for _, p := range fn.Type.Params.List {
			for _, n := range p.Names {
				args = append(args, n.Name)
			}
			if _, variadic := p.Type.(*ast.Ellipsis); variadic {
				args[len(args)-1] += "..."
			}
		}
		call += "(" + strings.Join(args, ", ") + ")"
		if fn.Type.Results != nil {
			call = "return " + call
		} else {
			call += "; return"
		}
		calls[fn] += fmt.Sprintf(" if faultInForce == \"%d\" { %s };", i, call)
		types := ""
		if fn.Type.TypeParams != nil {
			types = text(fn.Type.TypeParams.Pos(), fn.Type.TypeParams.End())
		}
		fmt.Fprintf(&copies, "\nfunc %s %s%s%s%s\n", receiver, name, types, text(fn.Type.Params.Pos(), fn.Body.Pos()),
			strings.Replace(text(fn.Body.Pos(), fn.Body.End()), f.is, f.becomes, 1))
	}
	out, at := strings.Builder{}, 0
	for _, d := range parsed.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok && calls[fn] != "" {
			begin := files.Position(fn.Body.Pos()).Offset + 1
			out.Write(src[at:begin])
			out.WriteString(calls[fn])
			at = begin
		}
	}
	out.Write(src[at:])
	return out.String() + copies.String(), nil
}

// packages are those that have the tests of faults, sorted.
func packages() []string {
	var list []string
	for _, f := range faults {
		list = append(list, f.testPackage())
	}
	slices.Sort(list)
	return slices.Compact(list)
}
