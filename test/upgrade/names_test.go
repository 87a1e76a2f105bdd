//go:build cluster

package upgrade

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// testNames checks that no released command, flag, setting, route, field, metric or chart value
// has disappeared. Other tests keep the OpenAPI document and the metrics page true.
func testNames(t *testing.T, old, current release) {
	for kind, list := range map[string]func(release) []string{
		"command or flag": func(r release) []string { return commandNames(t, r.binary) },
		"chart value":     func(r release) []string { return yamlPaths(t, readFile(t, r.src, "deploy/helm/skein/values.yaml")) },
		"route or field": func(r release) []string {
			name := regexp.MustCompile(`^ paths \S+ (get|put|post|patch|delete)$|^ components schemas \S+ properties \S+$`)
			paths := yamlPaths(t, readFile(t, r.src, "api/openapi.yaml"))
			return slices.DeleteFunc(paths, func(p string) bool { return !name.MatchString(p) })
		},
		"metric": func(r release) []string {
			return regexp.MustCompile("(?m)^\\| `(skein|burrow)_\\w+`").FindAllString(readFile(t, r.src, "docs/metrics.md"), -1)
		},
	} {
		released, have := list(old), list(current)
		if len(released) < 20 {
			t.Errorf("found only %d released names of kind %q", len(released), kind)
		}
		for _, name := range released {
			if !slices.Contains(have, name) {
				t.Errorf("released %s is gone: %s", kind, name)
			}
		}
	}
}

// commandNames lists a command's flags and subcommands, recursively, through shell completion.
func commandNames(t *testing.T, binary string, command ...string) []string {
	prefixes := []string{"-"}
	if strings.Contains(run(t, "", binary, slices.Concat(command, []string{"--help"})...), "[command]") {
		prefixes = append(prefixes, "")
	}
	var names []string
	for _, prefix := range prefixes {
		for line := range strings.Lines(run(t, "", binary, slices.Concat([]string{"__complete"}, command, []string{prefix})...)) {
			name, _, ok := strings.Cut(line, "\t")
			if !ok {
				continue
			}
			sub := slices.Concat(command, []string{name})
			names = append(names, strings.Join(sub, " "))
			if !strings.HasPrefix(name, "-") {
				names = append(names, commandNames(t, binary, sub...)...)
			}
		}
	}
	return names
}

// yamlPaths lists the path of every mapping key, with a space before each element.
func yamlPaths(t *testing.T, text string) []string {
	var root any
	if err := yaml.Unmarshal([]byte(text), &root); err != nil {
		t.Fatal(err)
	}
	var paths []string
	var walk func(path string, node any)
	walk = func(path string, node any) {
		paths = append(paths, path)
		children, _ := node.(map[string]any)
		for key, child := range children {
			walk(fmt.Sprint(path, " ", key), child)
		}
	}
	walk("", root)
	return paths
}
