package kafkagroups

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

type leaderless struct{ statelog.Cluster }

func (leaderless) Leader(token.Token) (topology.Ordinal, error) { return 0, topology.ErrUnavailable }

// oneNativeGroup holds the group "native".
type oneNativeGroup struct{ NativeGroups }

func (oneNativeGroup) HasGroup(_ context.Context, name string) bool { return name == "native" }

func (oneNativeGroup) Seek(context.Context, string, topology.SeekRequest) ([]topology.PositionChange, error) {
	return nil, nil
}

func (oneNativeGroup) DeleteGroup(context.Context, string) error { return nil }

func TestNativeGroupNeedsNoCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(Config{
			Config: statelog.Config{Cluster: leaderless{}, FeatureLevel: func() topology.FeatureLevel { return topology.Level3 }},
			Native: oneNativeGroup{},
		}).Admin()
		for group, want := range map[string]error{"native": nil, "other": topology.ErrUnavailable} {
			_, seekErr := a.Seek(t.Context(), group, topology.SeekRequest{})
			if err := a.DeleteGroup(t.Context(), group); !errors.Is(seekErr, want) || !errors.Is(err, want) {
				t.Errorf("%s: seek: %v; delete: %v; want %v", group, seekErr, err, want)
			}
		}
	})
}
