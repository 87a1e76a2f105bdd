//go:build integration

package truth

import (
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// metricProbes check the lag series. Each group's come from one broker, and an absent series is how
// Prometheus spells unknown.
func metricProbes() []probe {
	want := facts{}
	series := func(value int, name, labels string, args ...any) {
		want.set(value, name+`{cluster="skein",`+fmt.Sprintf(labels, args...)+"}")
	}
	for _, g := range readers {
		status := map[string]int{"OK": 1, "ERR": 3}[g.status()]
		series(g.lag(), "skein_lag_records", "group=%q", g.name)
		series(status, "skein_lag_status", "group=%q", g.name)
		series(g.lag(), "burrow_kafka_consumer_lag_total", "consumer_group=%q", g.name)
		series(status, "burrow_kafka_consumer_status", "consumer_group=%q", g.name)
		for p, end := range ends[g.topic] {
			series(g.lagOn(p), "burrow_kafka_consumer_partition_lag", `consumer_group=%q,partition="%d",topic=%q`, g.name, p, g.topic)
			if g != work {
				series(end, "burrow_kafka_topic_partition_offset", `partition="%d",topic=%q`, p, g.topic)
			}
		}
	}
	read := func(c *nodetest.Cluster, b *nodetest.Broker) reading {
		body, r := fetch(c, "http://"+b.MetricsAddr+"/metrics")
		r.admission = "absent series"
		for line := range strings.Lines(body) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			if _, isChecked := want[key]; isChecked {
				r.facts[key] = value
			}
		}
		return r
	}
	return []probe{{route: "/metrics", name: "GET /metrics", read: read, want: want, isSharded: true, isDerived: true}}
}
