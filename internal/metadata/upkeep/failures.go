package upkeep

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// status returns a broker's survey, or else its entry in the overview.
func (v *View) status(broker topology.Ordinal) topology.BrokerStatus {
	if s, ok := v.Surveys[broker]; ok {
		return s.BrokerStatus
	}
	for _, b := range v.Brokers {
		if b.Ordinal == broker {
			return b
		}
	}
	return topology.BrokerStatus{}
}

// checkWork returns an error that names the broker and its own error if any of the work fails.
func (v *View) checkWork(broker topology.Ordinal, work ...topology.Work) error {
	status := v.status(broker)
	for _, w := range work {
		if t, fails := status.Failure(w); fails {
			return fmt.Errorf("broker %d: %s", broker, t.What)
		}
	}
	return nil
}

// checkReplicates fails if no quorum can count on a broker, because of its own errors or because it
// does not keep up. One with an expired certificate still replicates, but only until any of its
// connections closes.
func (v *View) checkReplicates(broker topology.Ordinal) error {
	if err := v.checkWork(broker, topology.WorkWrites, topology.WorkPeers); err != nil {
		return err
	}
	// Every follower lags briefly after a restart.
	return v.checkFaults(broker, func(f *topology.ReplicaFault) bool { return f.Lasting || f.Cause == topology.FaultFailing })
}

// checkKeepsUp fails if any leader has recently found a broker lagging or failing, however briefly.
func (v *View) checkKeepsUp(broker topology.Ordinal) error {
	return v.checkFaults(broker, func(*topology.ReplicaFault) bool { return true })
}

// checkFaults describes the first fault that counts, of those that leaders report of a follower (P22).
func (v *View) checkFaults(broker topology.Ordinal, counts func(*topology.ReplicaFault) bool) error {
	reports := [][]topology.RangeStatus{v.Ranges}
	for _, o := range slices.Sorted(maps.Keys(v.Surveys)) {
		reports = append(reports, v.Surveys[o].Ranges)
	}
	for _, ranges := range reports {
		for i := range ranges {
			for _, replica := range ranges[i].Replicas {
				if replica.Ordinal == broker && replica.Fault != nil && counts(replica.Fault) {
					return fmt.Errorf("broker %d: %s", broker, replica.Fault.Trouble(ranges[i].Generation.Leader).What)
				}
			}
		}
	}
	return nil
}

// checkConnected fails if a follower of g runs, but its leader reports no connection to it.
func (v *View) checkConnected(g *topology.Generation, follower topology.Replica) error {
	state, atLeader := v.replicaAt(g.Leader, g, follower.Ordinal)
	if state == topology.RangeOpen && !atLeader.Connected && v.serves(follower) {
		return fmt.Errorf("broker %d is disconnected from the leader, broker %d", follower.Ordinal, g.Leader)
	}
	return nil
}

// checkAccepted fails if one of two running brokers rejects the other. No relay can help with that.
func (v *View) checkAccepted(a, b topology.Ordinal) error {
	for _, link := range [][2]topology.Ordinal{{a, b}, {b, a}} {
		from, to := link[0], link[1]
		for _, t := range v.status(from).Troubles {
			if t.Peer != nil && *t.Peer == to {
				return fmt.Errorf("broker %d: %s", from, t.What)
			}
		}
	}
	return nil
}
