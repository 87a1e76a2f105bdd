package restore

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestTargetNeedsTheLevelOfTheCut(t *testing.T) {
	const base = topology.BaseLevel
	for _, test := range []struct {
		cut, target topology.FeatureLevel
		want        error
	}{
		{base, base, nil},
		{base, topology.LevelUnknown, nil},
		{topology.LevelUnknown, base, nil},
		{topology.LevelUnknown, base - 1, topology.ErrConflict},
		{base + 1, base, topology.ErrConflict},
	} {
		store := storetest.NewMemory()
		c := &cut.Cut{Cluster: "source", Time: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), Level: test.cut}
		if _, err := cut.Write(t.Context(), store, c); err != nil {
			t.Fatal(err)
		}
		_, err := NewPlan(t.Context(), store, Request{Cluster: c.Cluster}, Target{Cluster: "target", Level: test.target})
		if !errors.Is(err, test.want) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}
