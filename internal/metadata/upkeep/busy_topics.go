package upkeep

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A topic is busy if it got a tenth of the cluster's records within topology.RateWindow, and at least
// one per second.
const (
	busyShareDivisor     = 10
	busyRecordsPerSecond = 1
)

// NarrowTopic is a busy topic whose busiest leader would have no more partitions in a smaller cluster.
type NarrowTopic struct {
	Topic            string `json:"topic"`
	Partitions       int    `json:"partitions"`
	RecordsPerSecond int64  `json:"recordsPerSecond"`
	MostLed          int    `json:"mostLed"`       // partitions at the broker that leads the most
	UsableBrokers    int    `json:"usableBrokers"` // that suffice if each leads so many
	// PartitionsHelp is false if the busiest leader would have the same share of any topic, because the
	// ranges are uneven at this size.
	PartitionsHelp bool `json:"partitionsHelp"`
}

// narrowTopics returns the busy topics that cannot use all brokers of a placement, busiest first.
func (all holders) narrowTopics(target *placement.Placement) (list []NarrowTopic) {
	recent := map[string]int64{}
	partitions := map[string]int{}
	layouts := map[string]topology.Layout{}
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
		layouts[best.Name] = best.Layout
		total += best.Recent
	}
	for name, records := range recent {
		rate := records / int64(topology.RateWindow.Seconds())
		isBusy := rate >= busyRecordsPerSecond && records >= total/busyShareDivisor
		if !isBusy {
			continue
		}
		t := NarrowTopic{Topic: name, Partitions: partitions[name], RecordsPerSecond: rate}
		t.MostLed = mostLed(target, layouts[name], t.Partitions)
		t.UsableBrokers = brokersFor(t.Partitions, t.MostLed)
		t.PartitionsHelp = t.UsableBrokers < brokersFor(token.MaxSize, mostLed(target, layouts[name], token.MaxSize))
		if t.UsableBrokers < target.Size() {
			list = append(list, t)
		}
	}
	slices.SortFunc(list, func(a, b NarrowTopic) int {
		return cmp.Or(cmp.Compare(b.RecordsPerSecond, a.RecordsPerSecond), cmp.Compare(a.Topic, b.Topic))
	})
	return list
}

// brokersFor returns how many brokers suffice for the partitions, if each leads so many.
func brokersFor(partitions, led int) int { return (partitions + led - 1) / led }

// mostLed returns the most partitions of a topic that one broker leads, and at least 1.
func mostLed(target *placement.Placement, layout topology.Layout, partitions int) int {
	led := make([]int, target.Size())
	for p := range topology.Partition(partitions) {
		led[target.At(layout.Token(p)).Leader()]++
	}
	return max(1, slices.Max(led))
}
