package auth

import (
	"testing"

	"github.com/skeinmq/skein/internal/recordbatch"
	_ "github.com/skeinmq/skein/internal/testgc"
)

func TestMain(m *testing.M) {
	recordbatch.Warm() // shared codecs must not be created inside a synctest bubble
	m.Run()
}
