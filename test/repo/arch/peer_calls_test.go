package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// rawSenders may pass encoded bodies to the transport. Outside interbroker, they only adapt it.
var rawSenders = []string{"interbroker/", "node/cluster.go"}

// A call that bypasses interbroker/call has no golden file, no nested timeout, and its own idea of an
// unknown outcome.
func TestPeersAreCalledThroughPackageCall(t *testing.T) {
	root := filepath.Join("..", "..", "..", "internal")
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(path), "../../../internal/")
		exempt := slices.ContainsFunc(rawSenders, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if err != nil || exempt || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if expr, ok := node.(*ast.CallExpr); ok && sendsEncodedBody(expr) {
				t.Errorf("%s encodes a peer call by hand; define it with call.New", fset.Position(expr.Pos()))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// sendsEncodedBody recognizes call.Transport by its four arguments; the HTTP client's Call has five.
func sendsEncodedBody(expr *ast.CallExpr) bool {
	method, ok := expr.Fun.(*ast.SelectorExpr)
	return ok && method.Sel.Name == "Call" && len(expr.Args) == 4
}
