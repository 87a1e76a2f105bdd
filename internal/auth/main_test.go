package auth

import (
	"testing"

	"github.com/skeinmq/skein/internal/recordbatch"
)

func TestMain(m *testing.M) {
	recordbatch.Warm() // shared codecs must not be created inside a synctest bubble
	m.Run()
}
