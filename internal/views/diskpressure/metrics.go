package diskpressure

import "github.com/prometheus/client_golang/prometheus"

var (
	storedDesc = prometheus.NewDesc("skein_topic_stored_bytes",
		"Space that a topic takes on this broker's disk, as a leader or follower.", []string{"topic"}, nil)
	writtenDesc = prometheus.NewDesc("skein_topic_written_bytes_total",
		"Bytes appended to a topic on this broker's disk, as a leader or follower.", []string{"topic"}, nil)
)

// Describe implements prometheus.Collector.
func (m *Monitor) Describe(ch chan<- *prometheus.Desc) {
	ch <- storedDesc
	ch <- writtenDesc
}

// Collect implements prometheus.Collector. A topic of which this broker has no log has no series.
func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	seen := map[string]bool{} // a topic may be deleted and created again during the loop
	for id, size := range m.cfg.Disk.TopicSizes() {
		t, ok := m.userTopic(id)
		if !ok || seen[t.Name] {
			continue
		}
		seen[t.Name] = true
		ch <- prometheus.MustNewConstMetric(storedDesc, prometheus.GaugeValue, float64(size.Stored), t.Name)
		ch <- prometheus.MustNewConstMetric(writtenDesc, prometheus.CounterValue, float64(size.Written), t.Name)
	}
}
