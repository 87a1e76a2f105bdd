package arch

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
)

// Each such binary costs go test ./... several seconds, before any of its tests has run.
func TestFewQuickTestsLinkABroker(t *testing.T) {
	integration.Test(t)
	allowed := []string{"api", "cmd/broker", "internal/node"}
	for _, line := range outputLines(t, "go", "list", "-test", "-f", `{{.ImportPath}} {{join .Deps " "}}`, "./...") {
		words := strings.Fields(line)
		name, isBinary := strings.CutSuffix(strings.TrimPrefix(words[0], module+"/"), ".test")
		linksBroker := isBinary && slices.Contains(words, module+"/internal/node")
		if linksBroker && !slices.Contains(allowed, name) {
			t.Errorf("%s: a test file that imports a broker needs //go:build integration", name)
		}
	}
}

func TestGateRunsWhatGoTestLeavesOut(t *testing.T) {
	integration.Test(t)
	const script = `set -euo pipefail
		source .ci/commands
		for_each_line() { cat; }
		integration_tests ./...
		simulations ./test/features/...
		other_simulations`
	runs := map[string][]step{} // the calls of go test for each package
	for _, line := range outputLines(t, "bash", "-c", script) {
		words := strings.Split(strings.Replace(line, "-skip=", "-skip ", 1), " ")
		dir := path.Clean(words[0])
		runs[dir] = append(runs[dir], step{command: append([]string{"gotest"}, words...)})
	}
	marked := regexp.MustCompile(`func (Test\w+)\(t \*testing\.T\) {\n\tintegration\.`)
	for _, file := range readTestFiles(t) {
		if file.module != "." || !file.buildsWith("integration") {
			continue
		}
		leftOut := file.tests()
		if file.buildsWith("") {
			leftOut = nil
			for _, match := range marked.FindAllStringSubmatch(file.source, -1) {
				leftOut = append(leftOut, match[1])
			}
		}
		for _, name := range leftOut {
			count := 0
			for _, run := range runs[path.Dir(file.path)] {
				if run.compiles(file) {
					count += len(run.selects([]string{name}))
				}
			}
			if count != 1 {
				t.Errorf("%s: the gate runs %s %d times, want once", file.path, name, count)
			}
		}
	}
}
