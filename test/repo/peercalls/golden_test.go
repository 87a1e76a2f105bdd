package peercalls

import (
	"flag"
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func TestPeerMessages(t *testing.T) {
	integration.Test(t)
	sources := load(t, filepath.Join("..", "..", ".."))
	calls := findCalls(t, sources)
	t.Run("golden", func(t *testing.T) { compare(t, sources, calls) })
}

// findCalls returns the description of each call by its name. A definition is any function call that
// takes a constant name and returns a call.Call, so that wrappers of call.New count too.
func findCalls(t *testing.T, sources []source) map[string]string {
	calls := map[string]string{}
	for _, s := range sources {
		if s.Package.Name() == "call" { // it derives the name of a query's second form, which otherMessages pins
			continue
		}
		parameters := map[string]bool{}
		for _, f := range nodes[*ast.FuncType](s) {
			for _, field := range f.Params.List {
				for _, name := range field.Names {
					parameters[s.fset.Position(name.Pos()).String()] = true
				}
			}
		}
		for _, expr := range nodes[*ast.CallExpr](s) {
			args := typeArguments(s.TypeOf(expr))
			i := slices.IndexFunc(expr.Args, func(arg ast.Expr) bool { return types.Identical(s.TypeOf(arg), types.Typ[types.String]) })
			if args == nil || i < 0 {
				continue
			}
			if value := s.Types[expr.Args[i]].Value; value != nil {
				name := constant.StringVal(value)
				if calls[name] != "" {
					t.Errorf("%s: %s is defined twice", s.fset.Position(expr.Pos()), name)
				}
				calls[name] = message(args.At(0), args.At(1))
			} else if id, ok := expr.Args[i].(*ast.Ident); !ok || !parameters[s.fset.Position(s.Uses[id].Pos()).String()] {
				t.Errorf("%s: the name of a call must be a constant", s.fset.Position(expr.Pos()))
			}
		}
	}
	return calls
}

func message(request, response types.Type) string {
	return fmt.Sprintf("request: %s\nresponse: %s\n", shape(request), shape(response))
}

// typeArguments returns Req and Resp if t is a call.Call or a call.Query, or a struct that only embeds one.
func typeArguments(t types.Type) *types.TypeList {
	named, ok := types.Unalias(t).(*types.Named)
	if !ok {
		return nil
	}
	isCall := named.Obj().Name() == "Call" || named.Obj().Name() == "Query"
	if isCall && named.TypeArgs().Len() == 2 {
		return named.TypeArgs()
	}
	if s, ok := named.Underlying().(*types.Struct); ok && s.NumFields() == 1 && s.Field(0).Embedded() {
		return typeArguments(s.Field(0).Type())
	}
	return nil
}

// otherMessages names the types that are not the type argument of a call: those of the transport
// itself, and those inside raw bodies. The key is the name of the golden file.
var otherMessages = map[string]struct{ pkg, name string }{
	"hello": {"interbroker", "hello"}, "problem": {"interbroker", "problem"}, "up": {"interbroker", "upMessage"},
	"goodbye": {"interbroker", "originMessage"}, "stream-request": {"interbroker", "streamRequest"}, "stream-response": {"interbroker", "streamHead"},
	"ownership-propose": {"interbroker", "GenerationProposeMessage"}, "ownership-commit": {"interbroker", "GenerationCommitMessage"},
	"ownership-promise": {"topology", "Promise"}, "ownership-accepted": {"topology", "Accepted"}, "ownership-committed": {"topology", "Committed"},
	"ownership-copy": {"topology", "Copy"}, "ownership-copied": {"topology", "Copied"}, "ownership-digest": {"topology", "Digest"},
	"ownership-fetch-decisions": {"topology", "FetchDecisions"}, "ownership-decisions": {"topology", "Decisions"},
	"ownership-step-down": {"topology", "StepDown"}, "ownership-split-start": {"topology", "SplitStart"},
	"ranges-request": {"call", "rangesRequest"}, "ranges-response": {"call", "rangesResponse"},
	"settle-response": {"proxy", "settleResponse"}, "standing-gob": {"native", "Standing"},
	"backlogs-hint": {"groupadmin", "backlogsHint"},
}

// errorTables names the variables that map errors to their codes, by package.
var errorTables = map[string]string{"interbroker": "sentinels", "outbox": "rejections", "transactions": "rejections"}

// goldenFiles returns the contents of testdata by path.
func goldenFiles(t *testing.T, sources []source, calls map[string]string) map[string]string {
	files := map[string]string{}
	for name, text := range calls {
		files["calls/"+strings.ReplaceAll(name, "/", ".")] = text
	}
	for _, s := range sources {
		for file, m := range otherMessages {
			for _, pkg := range append([]*types.Package{s.Package}, s.Imports()...) {
				if obj := pkg.Scope().Lookup(m.name); obj != nil && pkg.Name() == m.pkg {
					if files["other/"+file] = shape(obj.Type()) + "\n"; strings.HasSuffix(file, "-gob") {
						files["other/"+file] = gobNames(obj.Type()) + "\n"
					}
				}
			}
		}
		for _, spec := range nodes[*ast.ValueSpec](s) {
			if spec.Names[0].Name == errorTables[s.Name()] {
				files["errors/"+s.Name()] = errorCodes(s, spec.Values[0].(*ast.CompositeLit))
			}
		}
	}
	if want := len(calls) + len(otherMessages) + len(errorTables); len(files) != want {
		t.Errorf("found %d of %d messages; update otherMessages and errorTables after a rename", len(files), want)
	}
	return files
}

// errorCodes prints the constants and the error of each element of a table.
func errorCodes(s source, table *ast.CompositeLit) (text string) {
	for _, element := range table.Elts {
		var words []string
		ast.Inspect(element, func(n ast.Node) bool {
			expr, _ := n.(ast.Expr)
			if selector, ok := n.(*ast.SelectorExpr); ok && strings.HasPrefix(selector.Sel.Name, "Err") {
				words = append(words, selector.Sel.Name)
			} else if value := s.Types[expr].Value; value != nil {
				words = append(words, value.String())
			} else {
				return true
			}
			return false
		})
		text += strings.Join(words, " ") + "\n"
	}
	return text
}

func compare(t *testing.T, sources []source, calls map[string]string) {
	files := goldenFiles(t, sources, calls)
	for name, got := range files {
		path := filepath.Join("testdata", name+".txt")
		if *update {
			if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(path); err != nil {
			t.Errorf("%s is not pinned; run with -update: %v", name, err)
		} else if got != string(want) {
			t.Errorf("%s changed.\nPinned:\n%s\nNow:\n%s", name, want, got)
		}
	}
}
