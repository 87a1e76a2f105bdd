package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestCreateFeedTokenReturnsOnlyALimitedToken(t *testing.T) {
	for response, want := range map[string]string{
		`{"topic":"activity","key":"ann","secret":"s"}`: "s",
		`{"topic":"activity","key":"bob","secret":"s"}`: "",
		`{"id":"own-1","user":"feed","secret":"s"}`:     "",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); string(body) != `{"key":"ann","topic":"activity","ttl":"1m0s"}` {
				t.Errorf("sent %s", body)
			}
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusCreated)
			_, _ = io.WriteString(w, response)
		}))
		t.Cleanup(server.Close)
		got, err := newTestClient(t, Config{Servers: []string{server.URL}}).CreateFeedToken(t.Context(), "activity", "ann", time.Minute)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v", response, got, err)
		}
	}
}
