// Package testgc makes the garbage collector run less often in the test binaries that import it.
// Simulations allocate quickly and keep little, so at the default setting they spend about a
// quarter of their CPU time collecting. Benchmarks and runs that set GOGC are left alone.
package testgc

import (
	"os"
	"runtime/debug"
	"slices"
	"strings"
)

func init() {
	isBench := func(arg string) bool { return strings.HasPrefix(arg, "-test.bench") }
	if os.Getenv("GOGC") == "" && !slices.ContainsFunc(os.Args, isBench) {
		debug.SetGCPercent(400)
	}
}
