package links

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
)

type metrics struct {
	s                         *Service
	bytes, skipped, forwarded *prometheus.CounterVec
}

func newMetrics(s *Service, r prometheus.Registerer) *metrics {
	f := metric.With(r)
	m := &metrics{
		s:         s,
		bytes:     f.CounterVec("skein_link_fetched_bytes_total", "Bytes of record batches fetched from a link's source.", "link"),
		skipped:   f.CounterVec("skein_link_skipped_offsets_total", "Offsets that a link's source deleted before they were mirrored.", "link"),
		forwarded: f.CounterVec("skein_link_forwarded_batches_total", "Record batches of clients that were forwarded to a link's source.", "link", "outcome"),
	}
	if r != nil {
		r.MustRegister(m)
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
	descUnknown  = gauge("skein_link_unknown_lag_partitions", "Mirrors on this broker that have not reached the source, and so are missing from skein_link_lag_offsets.")
	descFailed   = gauge("skein_link_failed_partitions", "Mirrors on this broker that have lost records, reject forwarded writes, or have stopped, for example because the source diverged.")
	descProblems = gauge("skein_link_sync_problems", "Problems of the latest copy of a link's metadata, on the broker that makes it.")
	descRetired  = gauge("skein_link_retired_topics", "Topics that keep the records of those that a link's source has deleted, on the broker that copies its metadata.")
	descFetched  = gauge("skein_link_fetch_bytes", "Memory reserved for fetches from a link's source. The links share half of memory-budget.")
	descQueued   = gauge("skein_link_forward_bytes", "Bytes of forwarded batches that are not yet acknowledged; the limit is 32 MiB.")
)

func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLag, descBehind, descUnknown, descFailed, descProblems, descRetired, descFetched, descQueued} {
		ch <- d
	}
}

// Collect also covers the partitions that no mirror has opened, and links that have left the file.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	all := map[string]map[*prometheus.Desc]float64{}
	valuesOf := func(link string) map[*prometheus.Desc]float64 {
		if all[link] == nil {
			all[link] = map[*prometheus.Desc]float64{descLag: 0, descBehind: 0, descUnknown: 0, descFailed: 0, descRetired: 0}
		}
		return all[link]
	}
	opened := map[topology.LogID]bool{}
	for name, l := range m.s.links {
		values := valuesOf(name)
		values[descProblems], values[descFetched] = 0, float64(l.memory.reserved.Load())
		if sync := l.syncer.latest.Load(); sync != nil {
			values[descProblems] = float64(len(sync.Problems))
		}
		l.mu.Lock()
		values[descQueued] = float64(l.queued)
		for log, mirror := range l.mirrors {
			opened[log] = true
			if mirror.missing && !l.Topics.Match(mirror.topic.Name) {
				continue // it was kept on purpose, and has nothing to catch up with
			}
			status := mirror.status()
			values[descLag] += float64(status.Lag())
			if status.Queues != nil {
				copied := cmp.Or(status.Queues.Time, mirror.topic.Created)
				values[descBehind] = max(values[descBehind], time.Since(copied).Seconds())
			}
			values[descBehind] = max(values[descBehind], time.Since(mirror.caughtUp).Seconds())
			if status.SourceEnd == nil {
				values[descUnknown]++
			}
			if status.Failed {
				values[descFailed]++
			}
		}
		l.mu.Unlock()
	}
	for _, t := range m.s.cfg.Catalog.List() {
		if t.Import.IsRetired() && m.s.leadsLink(t.Import.RetiredBy()) {
			valuesOf(t.Import.RetiredBy())[descRetired]++
		}
		if !isMirror(&t) || !t.Import.Closed() {
			continue
		}
		for p := range topology.Partition(t.Partitions) {
			if _, err := m.s.cfg.Led.Lead(t.PartitionToken(p)); err == nil && !opened[t.Log(p)] {
				values := valuesOf(t.Import.Source)
				values[descUnknown]++
				newest := m.s.cfg.Led.Info(t.Log(p)).Newest // of the local copy, because a scrape must not wait for peers
				values[descBehind] = max(values[descBehind], time.Since(caughtUpBound(&t, newest)).Seconds())
			}
		}
	}
	for link, values := range all {
		for desc, value := range values {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, link)
		}
	}
}
