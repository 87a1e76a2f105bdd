package restore

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestQueuesOfLevel7NeedATargetOfLevel7(t *testing.T) {
	queue := manifest.Group{Queue: new(topology.Queue)}
	for _, c := range []struct {
		group          manifest.Group
		source, target topology.FeatureLevel
		rejected       bool
	}{
		{queue, topology.Level7, topology.Level6, true},
		{queue, topology.Level7, topology.LevelUnknown, true},
		{queue, topology.Level7, topology.Level7, false},
		{queue, topology.Level6, topology.Level6, false},
		{manifest.Group{}, topology.Level7, topology.Level6, false},
	} {
		p := Plan{Groups: []manifest.Group{c.group}, level: c.target}
		err := p.requireLevel7(c.source)
		if (err != nil) != c.rejected {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
