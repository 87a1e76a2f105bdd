//go:build (integration || kafka) && !race

package links

import (
	"flag"
	"testing"
)

// The parallel tests mostly wait, so the default does not depend on the number of processors.
func init() {
	testing.Init()
	_ = flag.Set("test.parallel", "6")
}
