//go:build integration

package inprocess

import (
	"flag"
	"testing"

	_ "github.com/skeinmq/skein/internal/base/testgc"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	// These tests mostly wait for timeouts, so more can run at once than there are processors.
	// The command line is parsed later and takes precedence.
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}
