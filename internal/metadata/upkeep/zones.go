package upkeep

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// zones returns the zone of each broker, including those that are down.
func (v *View) zones() placement.Zones {
	zones := make(placement.Zones, v.Size)
	for _, b := range v.Brokers {
		if b.Ordinal >= 0 && int(b.Ordinal) < v.Size {
			zones[b.Ordinal] = b.Zone
		}
	}
	return zones
}

// zonesAfter returns the zones of a cluster scaled to n brokers. If added is empty, it assumes that
// each new broker joins the smallest zone, as under a topology spread constraint.
func (v *View) zonesAfter(n int, added []string) (placement.Zones, error) {
	if want := max(0, n-v.Size); len(added) > 0 && len(added) != want {
		return nil, fmt.Errorf("%w zones: got %d; must be one for each added broker (%d)", topology.ErrInvalid, len(added), want)
	}
	zones := v.zones()
	for _, zone := range added {
		zones = append(zones, strings.ToLower(zone))
	}
	names, sizes := zones.Names(), map[string]int{}
	if len(names) == 0 {
		return make(placement.Zones, n), nil
	}
	for o := range n {
		if o == len(zones) {
			zones = append(zones, slices.MinFunc(names, func(a, b string) int { return sizes[a] - sizes[b] }))
		}
		sizes[zones[o]]++
	}
	return zones[:n], nil
}

// checkZones finds violations of R6, and brokers that have no zone although others do.
func (v *View) checkZones(open []topology.Generation) (list []Finding) {
	zones := v.zones()
	if len(zones.Names()) == 0 {
		return nil
	}
	for _, o := range zones.Brokers("") {
		if _, up := v.Surveys[o]; up {
			list = append(list, Finding{
				Kind: kindZone, Where: fmt.Sprintf("broker %d", o), What: "has no zone, so it may share one with another replica",
				Do: "Set SKEIN_ZONE and restart the broker.",
			})
		}
	}
	const remedy = "Start the brokers that are down; replicas then move automatically."
	allowed := zones.ReplicasPerZone()
	for i := range open {
		g := &open[i]
		if zone, n := zones.Fullest(g.Ordinals()); n > allowed {
			list = append(list, Finding{
				Kind: kindZone, Where: rangeName(g.Range), Do: remedy,
				What: fmt.Sprintf("%d of %d replicas are in zone %s", n, len(g.Replicas), zone),
			})
		}
	}
	return list
}

// tooFewZones returns a warning if there are zones, but too few to survive the loss of one.
func tooFewZones(zones placement.Zones) (warning string, ok bool) {
	n := len(zones.Names())
	return fmt.Sprintf("the brokers span %s; surviving a zone loss takes three", units.Count(n, "zone")),
		n > 0 && n < placement.ReplicationFactor
}

// PlanZoneLoss predicts the effects of losing every broker in a zone. The error for an unknown zone
// wraps topology.ErrInvalid.
func PlanZoneLoss(v View, zone string) (Plan, error) {
	zones, zone := v.zones(), strings.ToLower(zone)
	switch names := zones.Names(); {
	case len(names) == 0:
		return Plan{}, fmt.Errorf("%w zone %q: no broker has a zone; set SKEIN_ZONE", topology.ErrInvalid, zone)
	case !slices.Contains(names, zone):
		return Plan{}, fmt.Errorf("%w zone %q: must be one of %s", topology.ErrInvalid, zone, strings.Join(names, ", "))
	}
	lost := zones.Brokers(zone)
	return v.planOutage(fmt.Sprintf("loss of zone %s (%s)", zone, brokers(lost)), lost)
}
