package backup

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// Status is what a broker has learned from the driver.
type Status struct {
	Newest     time.Time `json:"newest,omitzero"`     // the time of the newest cut; zero if unknown
	Consistent time.Time `json:"consistent,omitzero"` // likewise, of the newest consistent one
	Error      string    `json:"error,omitempty"`     // of the latest attempt
}

// status spreads the driver's results, so that every broker can report them if the driver is gone.
type status struct {
	cfg     *Config
	metrics *metrics
	call    statelog.Call[Status, struct{}]

	mu    sync.Mutex
	known Status
}

func newStatus(cfg *Config, handlers statelog.Handlers) *status {
	st := &status{cfg: cfg}
	st.metrics = newMetrics(cfg.Registerer, st.get)
	st.call = statelog.NewCall(&cfg.Config, handlers, "backup/status", func(_ context.Context, s Status) (struct{}, error) {
		st.merge(s)
		return struct{}{}, nil
	})
	return st
}

// Status returns the state of the cluster's backups, as far as this broker knows it.
func (s *Service) Status() Status { return s.status.get() }

func (st *status) get() Status {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.known
}

func (st *status) merge(s Status) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.known.Error = s.Error; s.Newest.After(st.known.Newest) {
		st.known.Newest = s.Newest
	}
	if s.Consistent.After(st.known.Consistent) {
		st.known.Consistent = s.Consistent
	}
}

// learn adopts a listing, which is not empty.
func (st *status) learn(cuts []cut.Info) {
	consistent, _ := cut.Select(cuts, time.Time{})
	st.merge(Status{Newest: cuts[len(cuts)-1].Time, Consistent: consistent.Time, Error: st.get().Error})
}

// report publishes the result of an attempt. A broker that misses it gets the next.
func (st *status) report(ctx context.Context, info cut.Info, err error) {
	s, outcome := Status{Newest: info.Time}, "inconsistent"
	if err != nil {
		s.Error, outcome = err.Error(), "failed"
	} else if st.metrics.cutBytes.Set(float64(info.Bytes)); info.Consistent {
		s.Consistent, outcome = info.Time, "consistent"
	}
	st.merge(s)
	st.metrics.cuts.WithLabelValues(outcome).Inc()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, peer := range st.cfg.Cluster.Live() {
		wg.Go(func() { _, _ = st.call.At(ctx, peer, st.get()) })
	}
	wg.Wait()
}

type metrics struct {
	cuts      *prometheus.CounterVec
	cutBytes  prometheus.Gauge
	packBytes prometheus.Counter
	pause     prometheus.Histogram
}

func newMetrics(r prometheus.Registerer, status func() Status) *metrics {
	m := &metrics{
		cuts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "skein_backup_cuts_total", Help: "Backup cuts that this broker has attempted: consistent, inconsistent or failed.",
		}, []string{"outcome"}),
		cutBytes: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "skein_backup_cut_bytes", Help: "Size of the last cut that this broker wrote, without records.",
		}),
		packBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "skein_backup_pack_bytes_total", Help: "Bytes of records that were uploaded for cuts, in addition to the archive.",
		}),
		pause: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "skein_backup_pause_seconds", Help: "Time for which a cut delayed the commits of transactions.",
			Buckets: prometheus.ExponentialBuckets(0.002, 4, 6),
		}),
	}
	for _, outcome := range []string{"consistent", "inconsistent", "failed"} {
		m.cuts.WithLabelValues(outcome)
	}
	age := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "skein_backup_cut_age_seconds", Help: "Age of the newest consistent cut that this broker knows of; +Inf if there is none.",
	}, func() float64 {
		if at := status().Consistent; !at.IsZero() {
			return max(0, time.Since(at).Seconds())
		}
		return math.Inf(1)
	})
	if r != nil {
		r.MustRegister(m.cuts, m.cutBytes, m.packBytes, m.pause, age)
	}
	return m
}
