//go:build cluster

package upgrade

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// This file finds out what each Go test of a release depends on, so that rules can select tests.
//
// Most of the client's tests are inside its package, and their fake brokers borrow its codec. They
// can still run against today's client:
//
//  1. Follow every name from the test function, through the declarations of the package.
//  2. Stop at the client's exported names. They will refer to today's client.
//  3. Leave the test out if it needs a private field or method of an exported type, or a private
//     variable. Those belong to an implementation that may change.
//  4. Copy the declarations that were reached into an external test package.
//
// The copies are unchanged, with one exception that borrowMethod explains.

const (
	clientPackage  = "github.com/skeinmq/skein/client"
	harnessPackage = "github.com/skeinmq/skein/test/harness"
)

// declaration is a top-level declaration of a released package.
type declaration struct {
	node       ast.Decl
	position   token.Position
	text       string
	isTestCode bool
	isAPI      bool // an exported declaration of the client, or a method of one

	uses    []*declaration
	imports map[string]string // paths, by the name that the declaration uses; "." for the client's API
	private []string          // the private names that it needs
}

// goTest is a test function and all the declarations that it reaches.
type goTest struct {
	name         string
	declarations []*declaration
}

func (g goTest) imports(path string) bool {
	return slices.ContainsFunc(g.declarations, func(d *declaration) bool {
		return slices.Contains(slices.Collect(maps.Values(d.imports)), path)
	})
}

func (g goTest) privateNames() (names []string) {
	for _, d := range g.declarations {
		names = append(names, d.private...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// goPackage has the fields of "go list -json" that describe a package's tests.
type goPackage struct {
	ImportPath, Dir                    string
	GoFiles, TestGoFiles, XTestGoFiles []string
	Imports, TestImports, XTestImports []string
}

// goCommand returns the arguments of "env" that run go in a released tree. With -trimpath, the tree
// shares the build cache with the release's broker.
func goCommand(verb string, args ...string) []string {
	return append([]string{"GOFLAGS=-buildvcs=false -trimpath", "go", verb, "-tags=cluster,faults,kafka"}, args...)
}

func listPackages(t *testing.T, root string, patterns ...string) (packages []goPackage) {
	decoder := json.NewDecoder(strings.NewReader(run(t, root, "env", goCommand("list", append([]string{"-json"}, patterns...)...)...)))
	for decoder.More() {
		var p goPackage
		mustAll(t, decoder.Decode(&p))
		packages = append(packages, p)
	}
	return packages
}

// tests returns the package's test functions, including TestMain.
func (p goPackage) tests(t *testing.T) (tests []goTest) {
	imports := slices.Concat(p.Imports, p.TestImports, p.XTestImports)
	if len(imports) == 0 {
		return nil
	}
	exports := map[string]string{}
	listed := run(t, p.Dir, "env", goCommand("list", append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, imports...)...)...)
	for line := range strings.Lines(listed) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	openExport := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }

	for _, files := range [][]string{slices.Concat(p.GoFiles, p.TestGoFiles), p.XTestGoFiles} {
		for _, d := range p.declarations(t, files, openExport) {
			function, ok := d.node.(*ast.FuncDecl)
			if ok && d.isTestCode && function.Recv == nil && strings.HasPrefix(function.Name.Name, "Test") {
				tests = append(tests, goTest{function.Name.Name, reachedFrom(d)})
			}
		}
	}
	return tests
}

// declarations type-checks some of the package's files, and links each declaration to those it uses.
func (p goPackage) declarations(t *testing.T, names []string, openExport importer.Lookup) (all []*declaration) {
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		source := readFile(t, p.Dir, name)
		file, err := parser.ParseFile(fset, name, source, 0)
		mustAll(t, err)
		files = append(files, file)
		for _, node := range file.Decls {
			d := &declaration{node: node, position: fset.Position(node.Pos()), imports: map[string]string{}}
			d.text = source[d.position.Offset:fset.Position(node.End()).Offset]
			d.isTestCode = strings.HasSuffix(name, "_test.go")
			d.isAPI = p.ImportPath == clientPackage && !d.isTestCode && isExported(node)
			all = append(all, d)
		}
	}
	enclosing := func(pos token.Pos) *declaration {
		return all[slices.IndexFunc(all, func(d *declaration) bool { return d.node.Pos() <= pos && pos < d.node.End() })]
	}

	// The release compiled, so an error means that an external test uses a hook from export_test.go.
	onError := func(err error) {
		typeErr := err.(types.Error)
		d := enclosing(typeErr.Pos)
		if group, ok := d.node.(*ast.GenDecl); ok && group.Tok == token.IMPORT {
			t.Fatalf("%s: %v", p.ImportPath, err)
		}
		d.private = append(d.private, typeErr.Msg)
	}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", openExport), Error: onError}
	info := types.Info{Uses: map[*ast.Ident]types.Object{}, Selections: map[*ast.SelectorExpr]*types.Selection{}}
	checked, _ := config.Check("released", fset, files, &info)
	for expr, selection := range info.Selections {
		user := enclosing(expr.Pos())
		if p.ImportPath == clientPackage && user.isTestCode && isHelperOfPlainData(selection.Obj()) {
			user.borrowMethod(expr, selection, enclosing(selection.Obj().Pos()))
		}
	}
	for ident, object := range info.Uses {
		user := enclosing(ident.Pos())
		if imported, ok := object.(*types.PkgName); ok {
			user.imports[imported.Name()] = imported.Imported().Path()
		} else if object.Pkg() == checked {
			user.use(object, enclosing)
		}
	}
	return all
}

// use records that d refers to an object of its own package.
func (d *declaration) use(object types.Object, enclosing func(token.Pos) *declaration) {
	owner := enclosing(object.Pos())
	isTopLevel := object.Parent() == object.Pkg().Scope()
	_, isVariable := object.(*types.Var)
	switch {
	case owner.isAPI && !object.Exported():
		d.private = append(d.private, object.Name())
	case owner.isAPI && isTopLevel:
		d.imports["."] = clientPackage
	case owner.isAPI: // a field or a method, which needs no import
	case isVariable && isTopLevel && d.isTestCode && !owner.isTestCode:
		d.private = append(d.private, object.Name())
	default:
		d.uses = append(d.uses, owner)
	}

	// An exported method may be called through an interface.
	typeName, isType := object.(*types.TypeName)
	if !isType || owner.isAPI {
		return
	}
	if named, ok := typeName.Type().(*types.Named); ok {
		for method := range named.Methods() {
			if method.Exported() {
				d.uses = append(d.uses, enclosing(method.Pos()))
			}
		}
	}
}

// isHelperOfPlainData reports whether object is a private method, with a pointer receiver, of an
// exported struct that has only exported fields. Record.size is one.
func isHelperOfPlainData(object types.Object) bool {
	method, ok := object.(*types.Func)
	if !ok || method.Exported() {
		return false
	}
	pointer, ok := method.Signature().Recv().Type().(*types.Pointer)
	if !ok || !pointer.Elem().(*types.Named).Obj().Exported() {
		return false
	}
	structure, ok := pointer.Elem().Underlying().(*types.Struct)
	return ok && !slices.ContainsFunc(slices.Collect(structure.Fields()), func(f *types.Var) bool { return !f.Exported() })
}

// borrowMethod lets d call such a method from outside the package. The method moves to a type of its
// own, and d converts the receiver: r.size() becomes (*Record_size)(&r).size().
func (d *declaration) borrowMethod(expr *ast.SelectorExpr, selection *types.Selection, method *declaration) {
	receiver := types.ExprString(method.node.(*ast.FuncDecl).Recv.List[0].Type)
	standIn := receiver + "_" + expr.Sel.Name
	if method.isAPI {
		method.isAPI = false
		method.text = strings.Replace(method.text, receiver, standIn, 1) + "\ntype " + standIn[1:] + " " + receiver[1:]
	}
	address := types.ExprString(expr.X)
	if _, isPointer := selection.Recv().(*types.Pointer); !isPointer {
		address = "&" + address
	}
	d.text = strings.ReplaceAll(d.text, types.ExprString(expr), fmt.Sprintf("(%s)(%s).%s", standIn, address, expr.Sel.Name))
}

// isExported reports whether node declares an exported name, or a method of an exported type.
func isExported(node ast.Decl) bool {
	if function, ok := node.(*ast.FuncDecl); ok {
		if function.Recv == nil {
			return function.Name.IsExported()
		}
		return token.IsExported(strings.TrimPrefix(types.ExprString(function.Recv.List[0].Type), "*"))
	}
	return slices.ContainsFunc(node.(*ast.GenDecl).Specs, func(spec ast.Spec) bool {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			return spec.Name.IsExported()
		case *ast.ValueSpec:
			return spec.Names[0].IsExported()
		}
		return false
	})
}

func reachedFrom(root *declaration) []*declaration {
	reached := []*declaration{root}
	for i := 0; i < len(reached); i++ {
		for _, used := range reached[i].uses {
			if !slices.Contains(reached, used) {
				reached = append(reached, used)
			}
		}
	}
	return reached
}

// externalTestFiles returns the source of tests as files of the package client_test, by name.
func externalTestFiles(tests []goTest) map[string]string {
	byFile := map[string][]*declaration{}
	for _, test := range tests {
		for _, d := range test.declarations {
			name := strings.TrimSuffix(filepath.Base(d.position.Filename), ".go") + "_released_test.go"
			if !slices.Contains(byFile[name], d) {
				byFile[name] = append(byFile[name], d)
			}
		}
	}
	files := map[string]string{}
	for name, declarations := range byFile {
		slices.SortFunc(declarations, func(a, b *declaration) int { return a.position.Offset - b.position.Offset })
		imports := map[string]string{}
		var head, body strings.Builder
		for _, d := range declarations {
			maps.Copy(imports, d.imports)
			fmt.Fprintf(&body, "//line %s:%d\n%s\n", d.position.Filename, d.position.Line, d.text)
		}
		for _, alias := range slices.Sorted(maps.Keys(imports)) {
			fmt.Fprintf(&head, "import %s %q\n", alias, imports[alias])
		}
		files[name] = "package client_test\n" + head.String() + body.String()
	}
	return files
}
