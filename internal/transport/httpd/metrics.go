package httpd

import (
	"cmp"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
)

// metrics of one listener.
type metrics struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	turned   prometheus.Counter
	cache    sync.Map // requestKey → *series: WithLabelValues would cost more than all else here
}

type requestKey struct {
	route, method string
	code          int
}

type series struct {
	count   prometheus.Counter
	seconds prometheus.Observer
}

func newMetrics(reg prometheus.Registerer, listener string, open, running func() float64) *metrics {
	with := metric.With(prometheus.WrapRegistererWith(prometheus.Labels{"door": listener}, reg))
	m := &metrics{
		requests: with.CounterVec("skein_http_requests_total", "HTTP requests by listener (door), route, method and status. Status 0 means the response was aborted.", "route", "method", "code"),
		seconds:  with.HistogramVec("skein_http_request_seconds", "Time from the end of the request headers to the end of the handler, including the wait of long polls.", []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, 1, 5, 30}, "route", "method"),
		turned:   with.Counter("skein_http_connections_refused_total", "Connections closed because the listener was at its connection limit."),
	}
	with.GaugeFunc("skein_http_connections", "Open client connections, by listener (door).", open)
	with.GaugeFunc("skein_http_requests_running", "Requests in progress, by listener (door).", running)
	return m
}

// observe counts one request. cut says that its connection was cut instead of an answer.
func (m *metrics) observe(w *response, method string, cut bool, took time.Duration) {
	key := requestKey{w.route, knownMethod(method), w.status}
	switch {
	case cut:
		key.code = 0
	case key.code == 0:
		key.code = http.StatusOK // nothing written is an empty 200
	}
	key.route = cmp.Or(key.route, "none")
	v, ok := m.cache.Load(key)
	if !ok {
		v, _ = m.cache.LoadOrStore(key, &series{
			count:   m.requests.WithLabelValues(key.route, key.method, strconv.Itoa(key.code)),
			seconds: m.seconds.WithLabelValues(key.route, key.method),
		})
	}
	s := v.(*series)
	s.count.Inc()
	s.seconds.Observe(took.Seconds())
}

// knownMethod keeps clients from making labels.
func knownMethod(m string) string {
	switch m {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
		return m
	}
	return "other"
}
