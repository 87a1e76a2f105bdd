package links

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	s                         *Service
	bytes, skipped, forwarded *prometheus.CounterVec
}

func newMetrics(s *Service, r prometheus.Registerer) *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, append([]string{"link"}, labels...))
	}
	m := &metrics{
		s:         s,
		bytes:     counter("skein_link_fetched_bytes_total", "Bytes of record batches fetched from a link's source."),
		skipped:   counter("skein_link_skipped_offsets_total", "Offsets that a link's source deleted before they were mirrored."),
		forwarded: counter("skein_link_forwarded_batches_total", "Record batches of clients that were forwarded to a link's source.", "outcome"),
	}
	if r != nil {
		r.MustRegister(m, m.bytes, m.skipped, m.forwarded)
	}
	return m
}

// init makes a link's counters visible from 0, so that their first increase counts.
func (m *metrics) init(link string) {
	m.bytes.WithLabelValues(link)
	m.skipped.WithLabelValues(link)
	m.forwarded.WithLabelValues(link, "written")
}

func gauge(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"link"}, nil)
}

var (
	descLag      = gauge("skein_link_lag_offsets", "Offsets that the mirrors on this broker lacked at their last contact with the source.")
	descBehind   = gauge("skein_link_lag_seconds", "Time since the slowest mirror on this broker was last known to have caught up.")
	descFailed   = gauge("skein_link_failed_partitions", "Mirrors on this broker that have stopped, for example because the source diverged.")
	descProblems = gauge("skein_link_sync_problems", "Problems of the latest copy of a link's metadata, on the broker that makes it.")
	descFetched  = gauge("skein_link_fetch_bytes", "Bytes of fetched batches that are being imported; about 8 MiB at most per source broker.")
	descQueued   = gauge("skein_link_forward_bytes", "Bytes of forwarded batches that are not yet acknowledged; the limit is 32 MiB.")
)

func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLag, descBehind, descFailed, descProblems, descFetched, descQueued} {
		ch <- d
	}
}

func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for name, l := range m.s.links {
		values := map[*prometheus.Desc]float64{descLag: 0, descBehind: 0, descFailed: 0, descProblems: 0, descFetched: float64(l.importing.Load())}
		if sync := l.syncer.latest.Load(); sync != nil {
			values[descProblems] = float64(len(sync.Problems))
		}
		l.mu.Lock()
		values[descQueued] = float64(l.queued)
		for _, mirror := range l.mirrors {
			values[descLag] += float64(mirror.status().Lag())
			if values[descBehind] = max(values[descBehind], time.Since(mirror.caughtUp).Seconds()); mirror.failed {
				values[descFailed]++
			}
		}
		l.mu.Unlock()
		for desc, value := range values {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, name)
		}
	}
}
