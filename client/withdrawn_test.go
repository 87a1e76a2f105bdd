package client

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestWithdrawnServerIsSkipped(t *testing.T) {
	withdrawn := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Skein-Reason", "withdrawn")
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer withdrawn.Close()
	healthy := newProduceFake(t, 1).addr(0)
	c := newTestClient(t, Config{Servers: []string{withdrawn.URL, healthy}})
	c.endpoints.skipSeed(healthy)
	if _, err := c.send(t.Context(), anySeed, &call{method: http.MethodGet, path: "/status"}); err != nil {
		t.Errorf("the request did not move on to the healthy server: %v", err)
	}
}
