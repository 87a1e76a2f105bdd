// Package integration keeps slow tests out of a plain go test. A marked test runs with the build
// tag "integration", or when -run selects it.
//
// The mark must be the first statement of a top-level test, which is where .ci/run looks for it.
package integration

import (
	"flag"
	"testing"
)

// Test marks a slow test that depends on real time. CI runs no other suite beside it.
func Test(t *testing.T) {
	t.Helper()
	selected := flag.Lookup("test.run").Value.String() != ""
	if !tagged && !selected {
		t.Skip("slow: needs -tags integration, or -run with its name")
	}
}

// Simulation marks a slow test that has no deadline in real time. CI runs it while other suites wait.
func Simulation(t *testing.T) {
	t.Helper()
	Test(t)
}
