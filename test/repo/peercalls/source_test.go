package peercalls

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const internal = "github.com/skeinmq/skein/internal/"

// source is a type-checked package.
type source struct {
	*types.Package
	*types.Info
	fset  *token.FileSet
	files []*ast.File
}

// load type-checks the broker's packages that can reach a peer. Their imports come from the build cache.
func load(t *testing.T, root string) (sources []source) {
	cmd := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-json=ImportPath,Dir,GoFiles,Export", "./internal/node")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	fset, exports := token.NewFileSet(), map[string]string{}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); { // dependencies come first
		var p struct {
			ImportPath, Dir, Export string
			GoFiles                 []string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if exports[p.ImportPath] = p.Export; !strings.HasPrefix(p.ImportPath, internal) {
			continue
		}
		texts := make([][]byte, len(p.GoFiles))
		for i, name := range p.GoFiles {
			if texts[i], err = os.ReadFile(filepath.Join(p.Dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.ContainsFunc(texts, func(text []byte) bool {
			return bytes.Contains(text, []byte("Call")) || bytes.Contains(text, []byte("/call\""))
		}) {
			continue
		}
		s := source{fset: fset, Info: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}}
		for i, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), texts[i], parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			s.files = append(s.files, file)
		}
		if s.Package, err = config.Check(p.ImportPath, fset, s.files, s.Info); err != nil {
			t.Fatal(err)
		}
		sources = append(sources, s)
	}
	return sources
}

// nodes returns all nodes of type N in the package.
func nodes[N ast.Node](s source) (list []N) {
	for _, file := range s.files {
		for node := range ast.Preorder(file) {
			if n, ok := node.(N); ok {
				list = append(list, n)
			}
		}
	}
	return list
}
