package backup

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Status is what a broker has learned from the driver.
type Status struct {
	Newest time.Time `json:"newest,omitzero"` // the time of the newest cut; zero if unknown
	Error  string    `json:"error,omitempty"` // of the latest attempt
	Verdict
}

// Verdict is the latest word on whether the cluster can be restored (A20). At most one of Consistent
// and Damaged is set.
type Verdict struct {
	// Consistent is the time of the newest cut that counts: it is consistent, and an audit vouches for it.
	Consistent time.Time `json:"consistent,omitzero"`
	Damaged    int       `json:"damaged,omitempty"` // partitions of the newest cut that lack objects
	Damage     string    `json:"damage,omitempty"`  // describes one of them
	// Age is the time since that cut began or that damage was found, by no wall clock (A21). It is 0
	// without a verdict.
	Age time.Duration `json:"age,omitempty"`
}

// status spreads the driver's results, so that every broker can report them if the driver is gone.
type status struct {
	cfg      *Config
	metrics  *metrics
	call     call.Call[Status, struct{}]
	warnings zerolog.Logger // sampled
	losses   zerolog.Logger

	mu    sync.Mutex
	known Status
	since time.Time // of known.Verdict, by Config.Uptime
}

func newStatus(cfg *Config, calls *call.Set) *status {
	sampled := func() zerolog.Logger { return cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute}) }
	st := &status{cfg: cfg, warnings: sampled(), losses: sampled()}
	st.metrics = newMetrics(cfg.Registerer, st.get)
	st.call = call.New(calls, "backup/status", st.receive)
	return st
}

// Status returns the state of the cluster's backups, as far as this broker knows it.
func (s *Service) Status() Status { return s.status.get() }

func (st *status) get() Status {
	st.mu.Lock()
	defer st.mu.Unlock()
	s := st.known
	if !st.since.IsZero() {
		s.Age = max(1, st.cfg.Uptime().Sub(st.since))
	}
	return s
}

func (st *status) receive(ctx context.Context, s Status) (struct{}, error) {
	st.attempted(s.Newest, s.Error)
	if s.Age > 0 {
		st.decide(s.Verdict, st.cfg.Uptime().Add(-s.Age))
	}
	return struct{}{}, nil
}

// attempted records the time of the newest cut, unless that is zero, and the latest error.
func (st *status) attempted(newest time.Time, problem string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.known.Error = problem; !newest.IsZero() {
		st.known.Newest = newest
	}
}

// decide adopts a verdict unless a later one is known.
func (st *status) decide(v Verdict, since time.Time) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if since.After(st.since) {
		st.known.Verdict, st.since = v, since
	}
}

// vouch lets a cut count, if it is consistent.
func (st *status) vouch(t *taken) {
	if t.info.Consistent {
		st.decide(Verdict{Consistent: t.Time}, t.began)
	}
}

func (st *status) damaged(partitions int, damage string) {
	st.decide(Verdict{Damaged: partitions, Damage: damage}, st.cfg.Uptime())
	st.losses.Error().Int("partitions", partitions).Str("first", damage).
		Msg("the store has lost objects of the newest backup cut; uploading again what the disks still have")
}

// publish sends the status to the live brokers. One that misses it gets the next.
func (st *status) publish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	st.call.AtEach(ctx, st.cfg.Cluster.Live(), st.get())
}

type metrics struct {
	cuts      *prometheus.CounterVec
	cutBytes  prometheus.Gauge
	packBytes prometheus.Counter
	pause     prometheus.Histogram
}

func newMetrics(r prometheus.Registerer, status func() Status) *metrics {
	with := metric.With(r)
	m := &metrics{
		cuts:      with.CounterVec("skein_backup_cuts_total", "Backup cuts that this broker has attempted: consistent, inconsistent or failed.", "outcome"),
		cutBytes:  with.Gauge("skein_backup_cut_bytes", "Size of the last cut that this broker wrote, without records."),
		packBytes: with.Counter("skein_backup_pack_bytes_total", "Bytes of records that were uploaded for cuts, in addition to the archive."),
		pause:     with.Histogram("skein_backup_pause_seconds", "Time for which a cut delayed the commits of transactions.", prometheus.ExponentialBuckets(0.002, 4, 6)),
	}
	for _, outcome := range []string{"consistent", "inconsistent", "failed"} {
		m.cuts.WithLabelValues(outcome)
	}
	with.GaugeFunc("skein_backup_cut_age_seconds", "Age of the newest consistent cut that this broker knows to be restorable; +Inf if there is none.", func() float64 {
		if s := status(); !s.Consistent.IsZero() {
			return s.Age.Seconds()
		}
		return math.Inf(1)
	})
	with.GaugeFunc("skein_backup_damaged_partitions", "Partitions of the newest cut that cannot be restored, because the store has lost objects.", func() float64 { return float64(status().Damaged) })
	return m
}
