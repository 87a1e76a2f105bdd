package apiclient

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestWithdrawnBrokerIsSkipped(t *testing.T) {
	const view = `{"epoch":%d,"brokers":[{"impaired":{"cause":"disk-stalled"}}]}`
	const staleEpoch, currentEpoch = 1, 2
	withdrawn := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/cluster" {
			fmt.Fprintf(w, view, staleEpoch)
			return
		}
		w.Header().Set("Skein-Reason", "withdrawn")
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer withdrawn.Close()
	healthy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/cluster" {
			fmt.Fprintf(w, view, currentEpoch)
			return
		}
		fmt.Fprint(w, "{}")
	}))
	defer healthy.Close()
	withFallback := func(fallback *httptest.Server) *Client {
		c, err := New(Config{Brokers: withdrawn.URL + "," + fallback.URL})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}

	if _, err := withFallback(healthy).Upgrade(t.Context()); err != nil {
		t.Errorf("a write did not fail over: %v", err)
	}
	overview, err := withFallback(healthy).Overview(t.Context())
	if err != nil || overview.Epoch != currentEpoch {
		t.Errorf("Overview: epoch %d, %v; want the healthy broker's view", overview.Epoch, err)
	}
	info, _, err := withFallback(healthy).Cluster(t.Context())
	if err != nil || info.Epoch != currentEpoch {
		t.Errorf("Cluster: epoch %d, %v; want the healthy broker's view", info.Epoch, err)
	}
	info, _, err = withFallback(withdrawn).Cluster(t.Context())
	if err != nil || info.Epoch != staleEpoch {
		t.Errorf("Cluster without a healthy broker: epoch %d, %v; want the withdrawn broker's view", info.Epoch, err)
	}
}
