package client

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// Brokers that predate Skein-Cluster-Id report the id only in GET /v1/brokers/{ordinal}.
func TestClusterCheckWithoutTheHeader(t *testing.T) {
	local := newProduceFake(t, 3)
	var seedCluster atomic.Value
	seed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/brokers/0" {
			writeJSON(w, map[string]any{"clusterId": seedCluster.Load()})
			return
		}
		local.answer(0, w, r)
	}))
	defer seed.Close()
	ctx := inTime(t, 20*time.Second)
	seedCluster.Store("remote")
	c := newTestClient(t, Config{Servers: []string{seed.URL}})
	if _, err := c.brokers(ctx); err != nil || c.ClusterID() != "remote" {
		t.Fatalf("pinned %q: %v", c.ClusterID(), err)
	}
	if to := c.route(ctx, 1); to != anySeed {
		t.Errorf("route to broker 1 = %d, which is in another cluster", to)
	}
	for _, step := range []struct {
		cluster string
		want    error
	}{{"replacement", ErrClusterMismatch}, {"remote", nil}} {
		seedCluster.Store(step.cluster)
		if refresh, ping := c.startRefresh().wait(ctx), c.Ping(ctx); !errors.Is(refresh, step.want) || !errors.Is(ping, step.want) {
			t.Errorf("%s: refresh: %v; ping: %v; want %v", step.cluster, refresh, ping, step.want)
		}
	}
}
