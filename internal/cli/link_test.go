//go:build integration

package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestFailoverWithoutMirrorsSaysWhatItDid(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/links", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `[{"name":"primary","topics":[]}]`)
	})
	mux.HandleFunc("POST /v1/links/primary/failover", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `[]`)
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	for flag, wantsRelease := range map[string]bool{"--yes": true, "--dry-run": false} {
		out := mustRun(t, nil, "", "link", "failover", "primary", flag, "--broker", server.URL)
		if strings.Contains(out, "can now use the names") != wantsRelease {
			t.Errorf("%s printed %q", flag, out)
		}
	}
}
