package auth

import (
	"testing"

	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

func TestMain(m *testing.M) {
	recordbatch.Warm() // shared codecs must not be created inside a synctest bubble
	m.Run()
}
