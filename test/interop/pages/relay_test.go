//go:build cluster

package pages

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// TestRelayLetsThePageResume checks what the guide's relay makes of a broker's rejections. The page's
// stream retries a 5xx, and starts over after the reason topic-changed.
func TestRelayLetsThePageResume(t *testing.T) {
	type rejection struct {
		path       string
		status     int
		reason     string
		wantStatus int
		wantReason string
	}
	const tokens, stream = "/v1/tokens", "/v1/topic/activity/stream"
	var current atomic.Pointer[rejection]
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rejected := current.Load()
		if r.URL.Path != rejected.path {
			_, _ = io.WriteString(w, `{"topic":"activity","key":"ann","secret":"skein_feed_x"}`)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Skein-Reason", rejected.reason)
		w.WriteHeader(rejected.status)
		_, _ = io.WriteString(w, `{"detail":"rejected"}`)
	}))
	defer broker.Close()

	project := newProject(t)
	installLibrary(t, project)
	site := newSite(t, "ann", harness.NewSecurity(t))
	site.install(t, project, broker.URL, "secret", true)
	site.startBackend(t)

	for _, r := range []rejection{
		{tokens, 404, "unknown-topic", 500, ""},
		{stream, 404, "unknown-topic", 503, "unknown-topic"},
		{stream, 401, "unauthenticated", 503, "unauthenticated"},
		{stream, 400, "topic-changed", 400, "topic-changed"},
	} {
		current.Store(&r)
		response, err := broker.Client().Get("http://" + site.addr + stream)
		check(t, err)
		check(t, response.Body.Close())
		reason := response.Header.Get("Skein-Reason")
		if response.StatusCode != r.wantStatus || reason != r.wantReason {
			t.Errorf("%+v: got %d with the reason %q", r, response.StatusCode, reason)
		}
	}
}
