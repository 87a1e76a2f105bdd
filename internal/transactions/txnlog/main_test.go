package txnlog

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

func TestMain(m *testing.M) {
	recordbatch.Warm() // a zstd encoder that is created in one synctest bubble fails in the next
	m.Run()
}
