package sqs

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func newRequestOf(userAgent, operation string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "http://localhost/", nil)
	r.Header.Set("User-Agent", userAgent)
	r.Header.Set(targetHeader, targetPrefix+operation)
	return r
}

func TestOnlyCeleryReceivesNothingInsteadOfA503(t *testing.T) {
	gate := new(httpd.Gate)
	gate.Close(topology.ErrShuttingDown)
	server := NewServer(Config{Gate: gate})
	for _, c := range []struct {
		userAgent, operation string
		want                 int
	}{
		{celeryPoller, "ReceiveMessage", http.StatusOK},
		{celeryPoller, "DeleteMessage", http.StatusServiceUnavailable},
		{"Boto3/1.45.11", "ReceiveMessage", http.StatusServiceUnavailable},
	} {
		w := httptest.NewRecorder()
		server.serveGated(w, newRequestOf(c.userAgent, c.operation))
		if w.Code != c.want {
			t.Errorf("%s of %s: got %d %s, want %d", c.operation, c.userAgent, w.Code, w.Body, c.want)
		}
	}
}

func TestCeleryLearnsOfItsOwnFaults(t *testing.T) {
	w := httptest.NewRecorder()
	writeFailure(w, newRequestOf(celeryPoller, "ReceiveMessage"), topology.ErrForbidden)
	if w.Code != http.StatusForbidden {
		t.Errorf("got %d %s, want 403", w.Code, w.Body)
	}
}
