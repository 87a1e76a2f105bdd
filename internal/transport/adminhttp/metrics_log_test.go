package adminhttp_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

type disconnectedScraper struct{ http.ResponseWriter }

func (disconnectedScraper) Write([]byte) (int, error) { return 0, errors.New("broken pipe") }

func TestAbortedScrapeIsLoggedOnceWithItsCause(t *testing.T) {
	var log strings.Builder
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector())
	api, r := newWorld().api(t), httpd.NewRouter()
	api.Gatherer, api.Logger = reg, zerolog.New(&log)
	api.RegisterMetrics(r)
	r.ServeHTTP(disconnectedScraper{httptest.NewRecorder()}, httptest.NewRequest("GET", "/metrics", nil))
	if lines := strings.Count(log.String(), "\n"); lines != 1 || !strings.Contains(log.String(), "broken pipe") {
		t.Errorf("%d lines: %.200s", lines, log.String())
	}
}
