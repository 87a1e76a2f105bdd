package sqs

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestLongHostIsRejected(t *testing.T) {
	server := NewServer(Config{
		Broker:       core.Broker{SQSQueues: new(memoryBroker)},
		FeatureLevel: func() topology.FeatureLevel { return topology.LatestLevel },
	})
	for length, want := range map[int]int{maxHostBytes: http.StatusOK, maxHostBytes + 1: http.StatusBadRequest} {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Host = strings.Repeat("h", length)
		r.Header.Set(targetHeader, targetPrefix+"ListQueues")
		w := httptest.NewRecorder()
		server.Mount(http.NotFoundHandler()).ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("a host of %d bytes got %d %s", length, w.Code, w.Body)
		}
	}
}
