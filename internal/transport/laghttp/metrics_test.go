package laghttp

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/lag"
)

func TestIdleGroupsHaveBoundedPartitionSeries(t *testing.T) {
	s, err := lag.NewState(lag.Config{Cluster: "lab"})
	if err != nil {
		t.Fatal(err)
	}
	s.Observe(lag.Health{Up: true, Ready: true}, lag.Topics{Topics: []lag.Topic{{Name: "orders", Partitions: 4}}})
	for hours := range 20 {
		committed := time.Now().Add(-time.Duration(hours) * time.Hour)
		s.Observe(lag.Commits{Commits: []lag.Commit{{Group: fmt.Sprint(20 - hours), Topic: "orders", Order: 1, Time: committed}}})
	}
	collector := NewCollector(s)
	collector.MaxIdlePartitions = 10
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	series := map[string]map[string]int{} // by metric and group
	for _, f := range families {
		series[f.GetName()] = map[string]int{}
		for _, m := range f.Metric {
			if len(m.Label) > 1 {
				series[f.GetName()][m.Label[1].GetValue()]++
			}
		}
	}
	if n := len(series["skein_lag_status"]); n != 20 {
		t.Errorf("%d of 20 groups have a status", n)
	}
	const activeAndTwoIdle = "map[18:4 19:4 20:4]"
	if got := fmt.Sprint(series["burrow_kafka_consumer_partition_lag"]); got != activeAndTwoIdle {
		t.Errorf("partition series by group: %s, want %s", got, activeAndTwoIdle)
	}
}
