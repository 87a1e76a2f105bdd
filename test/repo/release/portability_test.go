//go:build release

package release

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Type-checking from source takes seconds per platform, whereas cross-compiling takes minutes. It
// skips test files and the function bodies of dependencies.
func TestModuleTypeChecksOnOtherPlatforms(t *testing.T) {
	for _, platform := range []string{"windows/amd64", "darwin/arm64", "linux/arm64"} {
		t.Run(platform, func(t *testing.T) {
			goos, goarch, _ := strings.Cut(platform, "/")
			fset := token.NewFileSet()
			checked := map[string]*types.Package{"unsafe": types.Unsafe}
			for _, p := range listPackages(t, goos, goarch) {
				var files []*ast.File
				for _, name := range p.GoFiles {
					file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
					if err != nil {
						t.Fatal(err)
					}
					files = append(files, file)
				}
				config := types.Config{
					IgnoreFuncBodies: !p.Module.Main,
					Importer:         importer{checked, p.ImportMap},
					Sizes:            types.SizesFor("gc", goarch),
					Error:            func(err error) { t.Error(err) },
				}
				checked[p.ImportPath], _ = config.Check(p.ImportPath, fset, files, nil)
			}
			if checked["github.com/skeinmq/skein/cmd/broker"] == nil {
				t.Error("cmd/broker is excluded from the build")
			}
		})
	}
}

type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
	Module          struct{ Main bool }
}

// listPackages returns the module's packages, each preceded by its dependencies.
func listPackages(t *testing.T, goos, goarch string) (packages []listedPackage) {
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module", "./...")
	cmd.Dir, cmd.Stderr = "../../..", t.Output()
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if p.ImportPath != "unsafe" {
			packages = append(packages, p)
		}
	}
	return packages
}

type importer struct {
	checked  map[string]*types.Package
	vendored map[string]string
}

func (i importer) Import(path string) (*types.Package, error) {
	return i.checked[cmp.Or(i.vendored[path], path)], nil
}
