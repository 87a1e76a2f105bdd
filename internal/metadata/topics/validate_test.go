package topics

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestDoubleUnderscoreRequiresLevel4(t *testing.T) {
	for level, want := range map[topology.FeatureLevel]error{topology.Level3: topology.ErrConflict, topology.Level4: nil} {
		c := &Config{FeatureLevel: func() topology.FeatureLevel { return level }}
		if err := c.checkLevel(request{Op: opCreate, Name: "__heartbeat"}); !errors.Is(err, want) {
			t.Errorf("level %d: got %v, want %v", level, err, want)
		}
	}
}
