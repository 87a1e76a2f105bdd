package upkeep

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A topic is busy if it got a tenth of the cluster's records within topology.RateWindow, and at least
// one per second.
const (
	busyShareDivisor     = 10
	busyRecordsPerSecond = 1
)

// NarrowTopic is a busy topic with fewer partitions than brokers, so that some brokers lead none of it.
type NarrowTopic struct {
	Topic            string `json:"topic"`
	Partitions       int    `json:"partitions"`
	RecordsPerSecond int64  `json:"recordsPerSecond"`
}

// narrowTopics returns the busy topics that cannot use n brokers, busiest first.
func (all holders) narrowTopics(n int) (list []NarrowTopic) {
	recent := map[string]int64{}
	partitions := map[string]int{}
	var total int64
	for _, replicas := range all {
		var best topology.Holding // a replica that lags or is being copied has fewer recent records
		for _, h := range replicas {
			if h.Recent > best.Recent {
				best = h
			}
		}
		if best.Recent == 0 {
			continue
		}
		recent[best.Name] += best.Recent
		partitions[best.Name] = max(partitions[best.Name], best.TopicPartitions)
		total += best.Recent
	}
	for name, records := range recent {
		rate := records / int64(topology.RateWindow.Seconds())
		isBusy := rate >= busyRecordsPerSecond && records >= total/busyShareDivisor
		if isBusy && partitions[name] < n {
			list = append(list, NarrowTopic{Topic: name, Partitions: partitions[name], RecordsPerSecond: rate})
		}
	}
	slices.SortFunc(list, func(a, b NarrowTopic) int {
		return cmp.Or(cmp.Compare(b.RecordsPerSecond, a.RecordsPerSecond), cmp.Compare(a.Topic, b.Topic))
	})
	return list
}
