package polar

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	recordbatch.Warm()
	goleak.VerifyTestMain(m)
}
