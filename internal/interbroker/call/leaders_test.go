package call

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// slowPeers is a Transport on which peer n takes n seconds to respond.
type slowPeers struct{ leader topology.Ordinal }

func (p slowPeers) MayLead(peer topology.Ordinal) bool { return peer == p.leader }

func (slowPeers) Call(ctx context.Context, to topology.Ordinal, _ string, _ []byte) ([]byte, error) {
	if !wait.Sleep(ctx, time.Duration(to)*time.Second) {
		return nil, topology.ErrOutcomeUnknown
	}
	return nil, nil
}

func TestAtLeadersOmitsOnlySlowPeersThatLeadNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		transport Transport
		responded []topology.Ordinal
		took      time.Duration
	}{
		"fast leader":     {slowPeers{leader: 0}, []topology.Ordinal{0}, nonLeaderWait},
		"slow leader":     {slowPeers{leader: 1}, []topology.Ordinal{0, 1}, time.Second},
		"unknown leaders": {struct{ Transport }{slowPeers{}}, []topology.Ordinal{0, 1, 2}, 2 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			read := New[None, None](NewSet(NoSelf, tc.transport), "read", nil)
			began := time.Now()
			var responded []topology.Ordinal
			for _, r := range read.AtLeaders(t.Context(), []topology.Ordinal{0, 1, 2}, None{}) {
				if r.Err != nil {
					t.Errorf("%s: broker %d: %v", name, r.Broker, r.Err)
				}
				responded = append(responded, r.Broker)
			}
			took := time.Since(began)
			if took != tc.took || !slices.Equal(responded, tc.responded) {
				t.Errorf("%s: got %v after %v, want %v after %v", name, responded, took, tc.responded, tc.took)
			}
		})
	}
}
