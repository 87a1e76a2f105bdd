package upkeep

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// checkSpace adds a risk for each broker that has no space for its copy. It does not count on the
// logs that a broker gives up, because those are deleted only after other copies have finished.
//
// Expired records give way to a copy, so neither those on the broker count, nor those that it would fetch.
func (p *Plan) checkSpace(v *View, expired map[topology.Ordinal]int64) {
	for i := range p.Copies {
		c := &p.Copies[i]
		s := v.Surveys[c.Broker]
		if s.Usage == nil || s.Repair == nil {
			continue // the broker is new, or down, which is a risk of its own
		}
		available := s.Repair.AvailableBytes
		for _, h := range v.Logs[c.Broker] {
			available += h.Expired
		}
		needed := c.Bytes - expired[c.Broker]
		c.Shortfall = topology.RepairShortfall(s.Usage.DiskBytes, available, needed)
		toFree := topology.SpaceToFree(s.Usage.DiskBytes, s.Usage.StoredBytes, available, needed)
		isShortAlready := available < topology.SpaceThreshold(topology.ShortSpacePercent, s.Usage.DiskBytes, s.Usage.StoredBytes)
		where := fmt.Sprintf("broker %d", c.Broker)
		switch {
		case c.Shortfall > 0:
			p.Risks = append(p.Risks, Risk{Where: where, What: fmt.Sprintf(
				"the change does not fit: the broker must copy %s and leave space for producers, but has %s available; "+
					"free %s first, or the copy may not finish",
				units.RoundSize(needed), units.RoundSize(available), units.RoundSize(toFree))})
		case toFree > 0 && !isShortAlready:
			p.Risks = append(p.Risks, Risk{Where: where, What: fmt.Sprintf(
				"the copy leaves its disk space short, so the largest topics can get 507; free %s first",
				units.RoundSize(toFree))})
		}
	}
}

// checkComplete finds the brokers that report missing records or lag, or have not checked, without
// reading any record.
func checkComplete(v *View) (list []Finding) {
	missing := map[topology.Ordinal]int64{}
	unknown := map[topology.Ordinal]bool{}
	for _, r := range v.Ranges {
		for _, replica := range r.Replicas {
			missing[replica.Ordinal] += max(replica.Missing, 0)
			if replica.Missing < 0 {
				unknown[replica.Ordinal] = true
			}
			if replica.Connected && !replica.InStep {
				missing[replica.Ordinal] += replica.LagRecords
			}
		}
	}
	for o := range topology.Ordinal(v.Size) {
		survey, responds := v.Surveys[o] // a silent broker has a finding of its own
		var what string
		switch {
		case missing[o] > 0:
			what = "missing " + units.Count(missing[o], "record")
		case unknown[o] && responds:
			what = "has not reported its missing records"
		default:
			continue
		}
		if repair := survey.Repair; repair != nil && repair.Waits != "" {
			what += "; repair waits for " + repair.Waits
		}
		list = append(list, Finding{Kind: kindReplica, Where: fmt.Sprintf("broker %d", o), What: what, Do: awaitRepair, Records: missing[o]})
	}
	return list
}

const awaitRepair = "Wait for repair before stopping another broker. It runs at repair-rate; 'broker cluster status' shows progress."

// Unreplicated returns a reason why a cluster is not known to be fully replicated, or "".
func Unreplicated(cluster topology.Overview) string {
	if reason := Unrepaired(cluster); reason != "" {
		return reason
	}
	for _, b := range cluster.Brokers {
		if b.Repair != nil && b.Repair.LostOffsets > 0 {
			return fmt.Sprintf("broker %d lacks %s that no broker has; all other records are replicated",
				b.Ordinal, units.Count(b.Repair.LostOffsets, "offset"))
		}
	}
	return ""
}

// Unrepaired is Unreplicated without lost records, for which waiting does not help. It returns "" if
// every range is on the brokers where it belongs, and all of them are in sync and complete.
func Unrepaired(cluster topology.Overview) string {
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
			if err := v.checkCopy(replica); err != nil {
				return err.Error()
			}
		}
	}
	target := placement.New(v.zones())
	for _, piece := range target.Pieces(startsOf(open)) {
		g, _ := covering(open, piece.Start)
		if want := target.At(piece.Start).Replicas; !sameMembers(g.Ordinals(), want) {
			return fmt.Sprintf("%s has yet to move to %s", rangeName(piece), brokers(want))
		}
	}
	return ""
}

// checkCopy returns nil if a replica is known to hold all records of its range.
func (v *View) checkCopy(replica topology.ReplicaStatus) error {
	var behind error
	switch {
	case !replica.Connected:
		behind = fmt.Errorf("broker %d is disconnected", replica.Ordinal)
	case replica.Missing < 0:
		behind = fmt.Errorf("broker %d has not reported its missing records", replica.Ordinal)
	case replica.Missing > 0 || !replica.InStep:
		behind = fmt.Errorf("broker %d is catching up", replica.Ordinal)
	default:
		return v.checkWork(replica.Ordinal, topology.WorkReads)
	}
	return cmp.Or(v.checkReplicates(replica.Ordinal), behind)
}

// Backlogs returns the brokers with all that each has to copy. A broker's own report omits its lag in
// the open generations, which only their leaders know. The size of that part is unknown.
func Backlogs(cluster topology.Overview) []topology.BrokerStatus {
	lag := map[topology.Ordinal]int64{}
	for _, r := range cluster.Ranges {
		for _, replica := range r.Replicas {
			if !replica.InStep {
				lag[replica.Ordinal] += replica.LagRecords
			}
		}
	}
	list := slices.Clone(cluster.Brokers)
	for i, b := range list {
		if b.Repair == nil || lag[b.Ordinal] == 0 {
			continue
		}
		repair := *b.Repair
		if repair.MissingRecords == 0 { // otherwise the older records dominate, and their size is the best estimate
			repair.MissingBytes = -1
			repair.SecondsLeft = -1
		}
		repair.MissingRecords += lag[b.Ordinal]
		if _, unwritable := b.Failure(topology.WorkWrites); unwritable {
			repair.Waits = cmp.Or(repair.Waits, topology.RepairWaitsForDisk)
		}
		list[i].Repair = &repair
	}
	return list
}
