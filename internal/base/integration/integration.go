// Package integration keeps slow tests out of a plain go test. A marked test runs with the build
// tag "integration", when -run selects it, or when its package is given a flag such as -seeds.
//
// The mark must be the first statement of a top-level test, which is where .ci/run looks for it.
//
// A skipped test is still compiled and linked. So a test file that imports a whole broker has the
// build tag itself, however quick its tests are.
package integration

import (
	"flag"
	"strings"
	"testing"
)

// Test marks a slow test that depends on real time. CI runs no other suite beside it.
func Test(t *testing.T) {
	t.Helper()
	if !tagged && !requestedByFlag() {
		t.Skip("slow: needs -tags integration, or -run with its name")
	}
}

// Simulation marks a slow test that has no deadline in real time. CI runs it while other suites wait.
func Simulation(t *testing.T) {
	t.Helper()
	Test(t)
}

func requestedByFlag() (requested bool) {
	flag.Visit(func(f *flag.Flag) {
		ownFlag := !strings.Contains(f.Name, ".") // those of testing and rapid have a prefix
		if ownFlag || f.Name == "test.run" {
			requested = true
		}
	})
	return requested
}
