package httpd_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestRequireCluster(t *testing.T) {
	id, other := uuid.UUID{0xab}, uuid.UUID{2}
	for _, c := range []struct {
		own      uuid.UUID
		expected string
		status   int
	}{
		{id, "", 200}, {id, strings.ToUpper(id.String()), 200}, {id, other.String(), 412}, {id, "prod", 400},
		{uuid.Nil, "", 200}, {uuid.Nil, id.String(), 503},
	} {
		served := false
		next := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set(httpd.ClusterIDHeader, c.expected)
		httpd.RequireCluster(func() uuid.UUID { return c.own }, next).ServeHTTP(w, r)
		want := map[uuid.UUID]string{id: id.String()}[c.own]
		if w.Code != c.status || served != (c.status == 200) || w.Header().Get(httpd.ClusterIDHeader) != want {
			t.Errorf("%+v: status %d, served %t, headers %v", c, w.Code, served, w.Header())
		}
	}
}
