package guard

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// expiring accepts all credentials until a deadline, and then returns err.
type expiring struct {
	core.Authorizer
	deadline time.Time
	err      error
}

func (e expiring) Authenticate(context.Context, core.Credentials) (string, error) {
	if time.Now().Before(e.deadline) {
		return "User:alice", nil
	}
	return "", e.err
}

func (e expiring) AccessKeyOwner(string) (string, error) { return "", core.ErrBadAccessKey }

func (e expiring) Expiry(core.Credentials) time.Time { return e.deadline }

func (expiring) Groups(core.Credentials) core.UserGroups { return core.UserGroups{} }

func (expiring) AdmitConn(core.Caller) error         { return nil }
func (expiring) LoginFailed(core.Credentials, error) {}

func (expiring) SignedIn(core.Caller)         {}
func (expiring) SignedOut(core.Caller, error) {}

func (e expiring) serve(route string, header http.Header, h http.HandlerFunc) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader("{}"))
	r.Header = header
	(&Guard{Authenticator: e, Authorizer: e}).Protect(route, h).ServeHTTP(w, r)
	return w
}

func TestUndeclaredRouteIsDenied(t *testing.T) {
	if w := (expiring{deadline: time.Now().Add(time.Hour)}).serve("POST /v1/new", nil, http.NotFound); w.Code != 403 {
		t.Fatalf("got %d, want 403", w.Code)
	}
}

func TestExpiryEndsARequestAndItsUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := expiring{deadline: time.Now().Add(time.Minute), err: topology.ErrUnauthenticated}
		w := e.serve("POST /v1/topics", nil, func(w http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			if _, err := io.ReadAll(r.Body); err != nil {
				httpd.RefuseError(w, httpd.BodyError(err, 100))
			}
		})
		if late := time.Since(e.deadline); w.Code != 401 || late < 0 || late > recheckInterval {
			t.Fatalf("got %d, %v after expiry", w.Code, late)
		}
	})
}

func TestThrottledLogin(t *testing.T) {
	e := expiring{err: &core.Throttled{Limit: "login limit", RetryAfter: 2500 * time.Millisecond}}
	if w := e.serve(streamRoute, nil, http.NotFound); w.Code != 429 || w.Header().Get("Retry-After") != "3" {
		t.Errorf("got %d %v, want 429 with Retry-After 3", w.Code, w.Header())
	}
	eventSource := http.Header{"Accept": {"text/event-stream"}, "Cache-Control": {"no-cache"}, "Sec-Fetch-Mode": {"cors"}}
	if w := e.serve(streamRoute, eventSource, http.NotFound); w.Code != 200 || !strings.Contains(w.Body.String(), "event: unavailable") {
		t.Errorf("an EventSource would not reconnect after %d %s", w.Code, w.Body)
	}
}
