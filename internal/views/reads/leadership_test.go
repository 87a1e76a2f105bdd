package reads

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/ownership"
)

func TestP12EveryRangeNeedsAConfirmedLeader(t *testing.T) {
	for name, harm := range map[string]func(*fakeCluster){
		"healthy":       nil,
		"leader down":   func(c *fakeCluster) { c.brokers[0].down = true },
		"lease expired": func(c *fakeCluster) { c.brokers[0].unleased = true },
		"reelected":     func(c *fakeCluster) { c.brokers[0].onConfirm = func() { c.generation.Version++ } },
	} {
		c := newFakeCluster(3)
		if harm != nil {
			harm(c)
		}
		var queries []call.Query[call.Raw, call.Raw]
		for _, b := range c.brokers {
			queries = append(queries, call.NewQuery(b.calls, "test/read", b.leadership, call.InternalLogs, func(context.Context, call.Raw, call.Ranges) (call.Raw, error) {
				return nil, nil
			}))
		}
		if err := queries[1].Confirmed().Gather(t.Context(), call.All, nil, 0).Err(); errors.Is(err, topology.ErrUnavailable) != (harm != nil) {
			t.Errorf("%s: %v", name, err)
		}
		if name == "leader down" {
			continue // it cannot be asked
		}
		err := c.brokers[0].leadership.ConfirmLed(t.Context(), []topology.GenerationID{c.generation.ID()})
		if errors.Is(err, topology.ErrUnavailable) != (harm != nil) {
			t.Errorf("%s: ConfirmLed = %v", name, err)
		}
	}
}

// A single broker renews a lapsed lease on demand, but still waits for that of its previous run (P8).
func TestSingleBrokerServesOnlyUnderALease(t *testing.T) {
	b := newFakeCluster(1).brokers[0]
	b.unleased = true
	if _, err := b.leadership.Serve(testToken); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("before the lease begins: %v, want ErrUnavailable", err)
	}
	b.onConfirm = func() { b.unleased = false }
	if _, err := b.leadership.Serve(testToken); err != nil {
		t.Errorf("after a pause: %v", err)
	}
}

// withRoutes replaces the routes of an Ownership.
type withRoutes struct {
	Ownership
	routes []ownership.Route
}

func (o withRoutes) Routes() []ownership.Route { return o.routes }

func TestRangeWithoutAGenerationHasNoLeader(t *testing.T) {
	thirds := token.Ranges(3)
	route := func(i int) ownership.Route { return ownership.Route{Generation: topology.Generation{Range: thirds[i]}} }
	l := newFakeCluster(3).brokers[0].leadership

	l.cfg.Ownership = withRoutes{routes: []ownership.Route{route(0), route(2)}}
	if got := call.LedBy(l, call.NoLeader); !slices.Equal(got, call.Ranges{thirds[1]}) {
		t.Errorf("with a gap: %v have no leader", got)
	}
	l.cfg.Ownership = withRoutes{}
	if got := call.LedBy(l, call.NoLeader); !got.HoldPartOf(&topology.GroupsTopic) {
		t.Errorf("before the first election: %v have no leader", got)
	}
}
