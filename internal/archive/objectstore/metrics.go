package objectstore

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
)

type instrumented struct {
	store    Store
	requests *prometheus.CounterVec
	bytes    *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
}

// Instrument returns a store that exports metrics of its requests.
func Instrument(store Store, registry prometheus.Registerer) Store {
	with := metric.With(registry)
	s := &instrumented{
		store:    store,
		requests: with.CounterVec("skein_object_store_requests_total", "Requests to the object store, by operation and result: ok, not_found, canceled or error. A listing counts once.", "operation", "result"),
		bytes:    with.CounterVec("skein_object_store_bytes_total", "Bytes of successful put and get requests to the object store.", "operation"),
		seconds:  with.HistogramVec("skein_object_store_request_seconds", "Duration of requests to the object store.", prometheus.ExponentialBuckets(0.004, 4, 8), "operation"),
	}
	for _, op := range []string{"put", "get", "list", "delete"} {
		s.requests.WithLabelValues(op, "ok")
		s.requests.WithLabelValues(op, "error")
		s.seconds.WithLabelValues(op)
	}
	s.bytes.WithLabelValues("put")
	s.bytes.WithLabelValues("get")
	return s
}

// observe records a request and returns its error.
func (s *instrumented) observe(op string, started time.Time, bytes int, err error) error {
	result := "error"
	switch {
	case err == nil:
		result = "ok"
		if bytes > 0 {
			s.bytes.WithLabelValues(op).Add(float64(bytes))
		}
	case errors.Is(err, ErrNotFound):
		result = "not_found"
	case errors.Is(err, context.Canceled):
		result = "canceled"
	}
	s.requests.WithLabelValues(op, result).Inc()
	s.seconds.WithLabelValues(op).Observe(time.Since(started).Seconds())
	return err
}

func (s *instrumented) Put(ctx context.Context, key string, data []byte) error {
	started := time.Now()
	return s.observe("put", started, len(data), s.store.Put(ctx, key, data))
}

func (s *instrumented) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	started := time.Now()
	data, err := s.store.Get(ctx, key, offset, length)
	return data, s.observe("get", started, len(data), err)
}

func (s *instrumented) List(ctx context.Context, prefix string) ([]Object, error) {
	started := time.Now()
	objects, err := s.store.List(ctx, prefix)
	return objects, s.observe("list", started, 0, err)
}

func (s *instrumented) ListPage(ctx context.Context, prefix, after string) ([]Object, bool, error) {
	started := time.Now()
	page, more, err := s.store.ListPage(ctx, prefix, after)
	return page, more, s.observe("list", started, 0, err)
}

func (s *instrumented) Delete(ctx context.Context, key string) error {
	started := time.Now()
	return s.observe("delete", started, 0, s.store.Delete(ctx, key))
}
