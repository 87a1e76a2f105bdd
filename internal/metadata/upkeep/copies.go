package upkeep

import (
	"fmt"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// checkSpace adds a risk for each broker that has no space for its copy. It does not count on the
// logs that a broker gives up, because those are deleted only after other copies have finished.
func (p *Plan) checkSpace(v *View) {
	for i := range p.Copies {
		c := &p.Copies[i]
		s := v.Surveys[c.Broker]
		if s.Usage == nil {
			continue // the broker is new, or down, which is a risk of its own
		}
		available := s.Usage.FreeBytes // older releases do not report their reserve
		if s.Repair != nil {
			available = s.Repair.AvailableBytes
		}
		c.Shortfall = topology.RepairShortfall(s.Usage.DiskBytes, available, c.Bytes)
		if c.Shortfall > 0 {
			p.Risks = append(p.Risks, Risk{Where: fmt.Sprintf("broker %d", c.Broker), What: fmt.Sprintf(
				"the change does not fit: the broker must copy %s and leave space for producers, but has %s available; "+
					"free at least %s first, or the copy cannot finish",
				units.RoundSize(c.Bytes), units.RoundSize(available), units.RoundSize(c.Shortfall))})
		}
	}
}

// checkComplete finds the brokers that report missing records or lag, without reading any.
func checkComplete(v *View) (list []Finding) {
	missing := map[topology.Ordinal]int64{}
	for _, r := range v.Ranges {
		for _, replica := range r.Replicas {
			missing[replica.Ordinal] += max(replica.Missing, 0)
			if replica.Connected && !replica.InStep {
				missing[replica.Ordinal] += replica.LagRecords
			}
		}
	}
	for o := range topology.Ordinal(v.Size) {
		if missing[o] == 0 {
			continue
		}
		what := "missing " + count(missing[o], "record", "records")
		if repair := v.Surveys[o].Repair; repair != nil && repair.Waits != "" {
			what += "; repair waits for " + repair.Waits
		}
		list = append(list, Finding{Kind: kindReplica, Where: fmt.Sprintf("broker %d", o), What: what, Do: awaitRepair, Records: missing[o]})
	}
	return list
}

const awaitRepair = "Wait for repair before stopping another broker. It runs at repair-rate; 'broker cluster status' shows progress."

// Unreplicated returns a reason why a cluster is not known to be fully replicated. It returns "" if
// every range is on the brokers where it belongs, and all of them are in sync and complete.
func Unreplicated(cluster topology.Overview) string {
	if cluster.StaleList != "" {
		return cluster.StaleList
	}
	v := View{Overview: cluster}
	open, err := v.begun()
	if err != nil {
		return "not every range has a leader"
	}
	for _, r := range v.Ranges {
		if r.State != topology.RangeOpen || len(r.Replicas) == 0 {
			return rangeName(r.Generation.Range) + " has no working leader"
		}
		for _, replica := range r.Replicas {
			switch {
			case !replica.Connected:
				return fmt.Sprintf("broker %d is disconnected", replica.Ordinal)
			case replica.Missing < 0:
				return fmt.Sprintf("broker %d has not reported its missing records", replica.Ordinal)
			case replica.Missing > 0 || !replica.InStep:
				return fmt.Sprintf("broker %d is catching up", replica.Ordinal)
			}
		}
	}
	target := placement.New(v.FeatureLevels.Active, v.zones())
	for _, piece := range target.Pieces(startsOf(open)) {
		g, _ := covering(open, piece.Start)
		if want := target.At(piece.Start).Replicas; !sameMembers(members(&g), want) {
			return fmt.Sprintf("%s has yet to move to %s", rangeName(piece), brokers(want))
		}
	}
	return ""
}
