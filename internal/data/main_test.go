package data_test

import (
	"testing"

	_ "github.com/skeinmq/skein/internal/base/testgc"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
