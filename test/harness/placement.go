package harness

import (
	"fmt"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// placement returns the ranges that a cluster of n brokers converges to.
func (v *ClusterView) placement(n int) []placement.Range {
	if v.FeatureLevels.Active < 3 { // only the earlier releases of test/upgrade report such a level
		return placement.Ring(n).Ranges
	}
	zones := make(placement.Zones, n)
	for _, b := range v.Brokers {
		if b.Ordinal < n {
			zones[b.Ordinal] = b.Zone
		}
	}
	return placement.New(zones).Ranges
}

// misplaced describes a range that differs from the placement of n brokers, or returns "".
func (v *ClusterView) misplaced(n int) string {
	want := v.placement(n)
	if len(v.Ranges) != len(want) {
		return fmt.Sprintf("%d ranges, want %d", len(v.Ranges), len(want))
	}
	for i, r := range want {
		g := v.Ranges[i].Generation
		stray := slices.ContainsFunc(g.Followers, func(o int) bool { return !slices.Contains(r.Replicas, topology.Ordinal(o)) })
		if g.Start != int64(r.Start) || g.Leader != int(r.Leader()) || stray {
			return fmt.Sprintf("range %+v, want %+v", g, r)
		}
	}
	return ""
}

// PartitionsLed returns how many partitions of a topic each broker leads.
func (c *Cluster) PartitionsLed(t testing.TB, topic string) []int {
	t.Helper()
	var info struct{ Logs []struct{ Leader *int } }
	c.Live()[0].MustJSON(t, &info, "GET", AdminPort, "/v1/topics/"+topic, "")
	led := make([]int, len(c.Hosts))
	for _, l := range info.Logs {
		if l.Leader != nil {
			led[*l.Leader]++
		}
	}
	return led
}
