package upkeep

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Rollout decides when a broker has caught up after a start, and when it can stop safely. It is
// built from one status report per responding broker; a broker without a report counts as down.
type Rollout struct {
	view View
	open []topology.Generation
}

// NewRollout evaluates the status reports of a cluster of the given size.
func NewRollout(size int, reports []topology.BrokerStatus) *Rollout {
	v := View{Overview: topology.Overview{Size: size}, Surveys: map[topology.Ordinal]topology.Survey{}}
	for _, s := range reports {
		v.Surveys[s.Ordinal] = topology.Survey{BrokerStatus: s}
	}
	for broker, impairment := range topology.MergeImpairments(reports) {
		v.Brokers = append(v.Brokers, topology.BrokerStatus{Ordinal: broker, Impaired: &impairment})
	}
	return &Rollout{view: v, open: v.open()}
}

// CaughtUp returns nil if the broker is a ready, in-sync and complete replica of all its ranges.
func (r *Rollout) CaughtUp(broker topology.Ordinal) error {
	err := fmt.Errorf("broker %d is not yet a replica of any range", broker)
	for i := range r.open {
		if replica, ok := r.open[i].Replica(broker); ok {
			if err = r.checkReplica(&r.open[i], replica); err != nil {
				return cmp.Or(r.view.checkReplicates(broker), err)
			}
		}
	}
	return cmp.Or(r.view.checkReplicates(broker), err)
}

// SafeToStop returns nil if every range of the broker keeps a quorum of caught-up replicas without
// it. It also returns nil where waiting cannot help: before bootstrap, and with one or two brokers.
func (r *Rollout) SafeToStop(broker topology.Ordinal) error {
	own := slices.DeleteFunc(slices.Clone(r.open), func(g topology.Generation) bool {
		_, isReplica := g.Replica(broker)
		return !isReplica
	})
	return r.checkQuorums(own, broker)
}

// SafeToLose is SafeToStop for all ranges, because others may still be copying those that the broker
// has given up.
func (r *Rollout) SafeToLose(broker topology.Ordinal) error { return r.checkQuorums(r.open, broker) }

// checkQuorums returns nil if each generation has a quorum of caught-up replicas without the broker.
func (r *Rollout) checkQuorums(generations []topology.Generation, broker topology.Ordinal) error {
	if r.view.Size < placement.ReplicationFactor {
		return nil
	}
	// A broker that fails does not wait for others that do. If all disks are full, or all certificates
	// have expired, the restart may be the remedy.
	works := r.view.checkReplicates(broker) == nil
	for i := range generations {
		g := &generations[i]
		if err := r.view.checkRelays(g, []topology.Ordinal{broker}); err != nil {
			return err
		}
		healthy := 0
		var impaired error // explains more than any other cause
		cause := fmt.Errorf("%s has %d of %d replicas", rangeName(g.Range), len(g.Replicas), placement.ReplicationFactor)
		for _, replica := range g.Replicas {
			if replica.Ordinal == broker {
				continue
			}
			failure := r.view.checkReplicates(replica.Ordinal)
			switch err := r.checkReplica(g, replica); {
			case failure != nil && works:
				impaired = failure
			case err == nil:
				healthy++
			case r.view.impairment(replica.Ordinal) != nil:
				impaired = err
			default:
				cause = err
			}
		}
		if healthy < topology.Majority(len(g.Replicas)) {
			return cmp.Or(impaired, cause)
		}
	}
	return nil
}

// AllStopping reports whether every responding broker has been asked to stop.
func (r *Rollout) AllStopping() bool {
	return !slices.ContainsFunc(slices.Collect(maps.Values(r.view.Surveys)), func(s topology.Survey) bool { return !s.StopRequested })
}

// AnyCaughtUp reports whether some broker has caught up and has not been asked to stop.
func (r *Rollout) AnyCaughtUp() bool {
	for broker, s := range r.view.Surveys {
		if !s.StopRequested && r.CaughtUp(broker) == nil {
			return true
		}
	}
	return false
}

// CheckKnown fails if a listed broker runs but has sent no report, so that nobody can tell whether
// it has caught up. It runs if isUp says so, or if it rejects a broker that has reported.
func (r *Rollout) CheckKnown(isUp func(topology.Ordinal) bool) error {
	for broker := range topology.Ordinal(r.view.Size) {
		if _, reported := r.view.Surveys[broker]; reported {
			continue
		}
		if isUp(broker) {
			return fmt.Errorf("broker %d has not reported its state", broker)
		}
		for _, reporter := range slices.Sorted(maps.Keys(r.view.Surveys)) {
			if err := r.view.checkAccepted(reporter, broker); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckCopied returns nil if a broker is known to hold all earlier records of its ranges, so that
// their former replicas may leave (O10).
func (r *Rollout) CheckCopied(broker topology.Ordinal) error {
	status, ok := r.view.Surveys[broker]
	if !ok {
		return fmt.Errorf("broker %d does not respond", broker)
	}
	var missing int64
	unknown := len(checkTiles(r.open)) > 0
	for i := range r.open {
		g := &r.open[i]
		if len(g.Replicas) < min(placement.ReplicationFactor, r.view.Size) {
			unknown = true // a replica is about to be added
		}
		if _, isReplica := g.Replica(broker); !isReplica {
			continue
		}
		_, own := r.view.replicaAt(broker, g, broker)
		missing += max(0, own.Missing)
		unknown = unknown || own.Missing < 0
	}
	switch {
	case missing > 0 && status.Repair != nil && status.Repair.Waits != "":
		return fmt.Errorf("broker %d still has to fetch %d records, and waits for %s", broker, missing, status.Repair.Waits)
	case missing > 0:
		return fmt.Errorf("broker %d still has to fetch %d records", broker, missing)
	case unknown:
		return fmt.Errorf("broker %d has not finished checking for missing records", broker)
	}
	return r.view.checkWork(broker, topology.WorkReads)
}

// checkReplica returns nil if a quorum can count on the replica.
func (r *Rollout) checkReplica(g *topology.Generation, replica topology.Replica) error {
	impaired := r.view.checkUnimpaired(replica.Ordinal)
	if r.view.isStalled(replica.Ordinal) {
		return impaired
	}
	err := r.checkInSync(g, replica)
	if err != nil && impaired != nil {
		return fmt.Errorf("%w; %w", err, impaired)
	}
	return err
}

// checkInSync needs two reports: only the leader knows whether a replica is in sync in the open
// generation, and only the replica knows what it lacks of earlier ones.
func (r *Rollout) checkInSync(g *topology.Generation, replica topology.Replica) error {
	broker := replica.Ordinal
	status, up := r.view.Surveys[broker]
	own, atLeader := r.reported(broker, g, broker), r.reported(g.Leader, g, broker)
	switch {
	case !up:
		return fmt.Errorf("broker %d is not responding", broker)
	case !status.Ready:
		return fmt.Errorf("broker %d is not ready", broker)
	case own.Missing > 0:
		return fmt.Errorf("broker %d has %s of %s left to fetch", broker, units.Count(own.Missing, "record"), rangeName(g.Range))
	case own.Missing < 0 || !r.view.serves(replica) || !atLeader.Connected || !atLeader.InStep:
		return fmt.Errorf("broker %d is not in sync on %s", broker, rangeName(g.Range))
	}
	return nil
}

// reported is replicaAt for a generation that accepts writes.
func (r *Rollout) reported(reporter topology.Ordinal, g *topology.Generation, replica topology.Ordinal) topology.ReplicaStatus {
	state, status := r.view.replicaAt(reporter, g, replica)
	if state != topology.RangeOpen {
		return topology.ReplicaStatus{Missing: -1}
	}
	return status
}
