package kafkagroups

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

func (f *fakeLeader) Leader(token.Token) (topology.Ordinal, error) { return 0, f.leaseErr }

// oneNativeGroup holds the group "native".
type oneNativeGroup struct{ NativeGroups }

func (oneNativeGroup) Group(_ context.Context, name string) (topology.GroupDetail, bool) {
	return topology.GroupDetail{}, name == "native"
}

func (oneNativeGroup) Seek(context.Context, string, topology.SeekRequest) ([]topology.PositionChange, error) {
	return nil, nil
}

func (oneNativeGroup) DeleteGroup(context.Context, string) error { return nil }

func TestNativeGroupNeedsNoCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := Admin{oneNativeGroup{}, (&fakeLeader{leaseErr: topology.ErrUnavailable}).start(t)}
		for group, want := range map[string]error{"native": nil, "other": topology.ErrUnavailable} {
			_, seekErr := a.Seek(t.Context(), group, topology.SeekRequest{})
			if err := a.DeleteGroup(t.Context(), group); !errors.Is(seekErr, want) || !errors.Is(err, want) {
				t.Errorf("%s: seek: %v; delete: %v; want %v", group, seekErr, err, want)
			}
		}
	})
}
