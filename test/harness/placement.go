package harness

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/placement"
	"github.com/skeinmq/skein/internal/topology"
)

// placement returns the ranges that a cluster of n brokers converges to.
func (v *ClusterView) placement(n int) []placement.Range {
	zones := make(placement.Zones, n)
	for _, b := range v.Brokers {
		if b.Ordinal < n {
			zones[b.Ordinal] = b.Zone
		}
	}
	return placement.New(v.FeatureLevels.Active, zones).Ranges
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
