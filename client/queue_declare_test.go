package client

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDeclareQueueReportsARejectedCreation(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			refuse(w, http.StatusConflict, "", "needs feature level 9")
			return
		}
		refuse(w, http.StatusNotFound, reasonUnknownQueue, "unknown queue")
	}))
	defer s.Close()

	c := newTestClient(t, Config{Servers: []string{s.URL}})
	err := c.DeclareQueue(t.Context(), "q", "jobs", QueueSettings{Ordering: "latest"})
	if !isStatus(err, http.StatusConflict) || !strings.Contains(err.Error(), "feature level 9") {
		t.Errorf("got %v, want the error of the creation", err)
	}
}
