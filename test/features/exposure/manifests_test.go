//go:build integration

package exposure

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/test/harness"
)

// variablesIn returns NAME=VALUE for each match of a pattern whose two groups capture those.
func variablesIn(t *testing.T, file, pattern string) (environ []string) {
	text, err := os.ReadFile(filepath.Join(harness.Root(), file))
	must(t, err)
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		environ = append(environ, match[1]+"="+match[2])
	}
	if len(environ) == 0 {
		t.Fatalf("%s sets no variables", file)
	}
	return environ
}

func TestContainersStartOnlyWithAuthSet(t *testing.T) {
	image := variablesIn(t, "Dockerfile", `(?m)^ENV (SKEIN_\w+)=(.*)$`)
	compose := variablesIn(t, "docker-compose.yaml", `(SKEIN_\w+): "?([^"\s]+)`)
	base := variablesIn(t, "deploy/kubernetes/statefulset.yaml", `name: (SKEIN_\w+)\s+value: "?([^"\s]+)`)
	overlay := variablesIn(t, "docs/deploy/gitops.md", `\{name: (SKEIN_AUTH), value: "(\w+)"\}`)
	for name, tc := range map[string]struct {
		variables []string
		starts    bool
	}{
		"image":             {nil, false},
		"Compose":           {compose, true},
		"kustomize base":    {base, false},
		"kustomize overlay": {append(overlay, base...), true},
	} {
		environ := append([]string{"SKEIN_ORDINAL=0"}, image...)
		settings, err := conf.LoadStrict(nil, append(environ, tc.variables...))
		if err == nil {
			err = settings.CheckExposure(settings.Hosts)
		}
		if tc.starts != (err == nil) {
			t.Errorf("%s: got %v, want to start: %t", name, err, tc.starts)
		}
	}
}
