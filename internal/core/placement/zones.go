package placement

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Zones holds the zone of each broker, by ordinal. A broker with the empty zone shares a zone with
// no other broker, but does not add to the number of zones.
type Zones []string

// Of returns the zone of a broker, or "" if it has none or is not listed.
func (z Zones) Of(o topology.Ordinal) string {
	if o < 0 || int(o) >= len(z) {
		return ""
	}
	return z[o]
}

// Names returns the distinct zones, sorted.
func (z Zones) Names() []string {
	names := slices.Compact(slices.Sorted(slices.Values(z)))
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// Brokers returns the brokers in a zone.
func (z Zones) Brokers(zone string) (list []topology.Ordinal) {
	for o, name := range z {
		if name == zone {
			list = append(list, topology.Ordinal(o))
		}
	}
	return list
}

// ReplicasPerZone returns how many replicas of a range one zone may have (R6).
func (z Zones) ReplicasPerZone() int { return replicasPerZone(len(z.Names())) }

func replicasPerZone(zones int) int { return (ReplicationFactor-1)/max(1, zones) + 1 }

// Fullest returns the zone that has the most of the replicas, and how many it has.
func (z Zones) Fullest(replicas []topology.Ordinal) (zone string, most int) {
	for _, a := range replicas {
		n := 0
		for _, b := range replicas {
			if z.Of(a) == z.Of(b) {
				n++
			}
		}
		if n > most && z.Of(a) != "" {
			zone, most = z.Of(a), n
		}
	}
	return zone, most
}
