package node

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
)

// contactTimeouts is how long, in failure timeouts, all ranges of a broker may be without a quorum
// before it counts as cut off. An election takes less.
const contactTimeouts = 4

var errCutOff = fmt.Errorf("%w: this broker cannot reach a quorum of any range", topology.ErrUnavailable)

// quorumWatch detects that this broker is cut off. One range with a quorum is enough, so that the
// loss of some ranges does not take the brokers of the others out of service.
type quorumWatch struct {
	n       *cluster
	joined  atomic.Bool               // it has reached a quorum since it started
	resumed atomic.Bool               // and that quorum had its disks
	contact atomic.Pointer[time.Time] // when replication last worked; nil before the first sample
}

// observe records a sample of replication, which can fail while the peers are up.
func (w *quorumWatch) observe(ranges []replication.RangeStatus) {
	replicates, works := false, false
	for _, r := range ranges {
		replicates = replicates || r.Role != "none"
		works = works || !r.Sealed && (r.Lease || r.Role == "follower" && r.Heard < w.n.cfg.FailureTimeout)
	}
	if !w.reachesQuorum() || works || !replicates { // returning peers get time for an election
		w.contact.Store(new(time.Now()))
	}
}

// reachesMajority reports whether most replicas of a range are up.
func (w *quorumWatch) reachesMajority(g topology.Generation) bool {
	up := 0
	for _, replica := range g.Replicas {
		if w.n.gossip.IsHostUp(replica.Ordinal) {
			up++
		}
	}
	return up >= topology.Majority(len(g.Replicas))
}

func (w *quorumWatch) reachesLeader(g topology.Generation) bool {
	return w.n.gossip.IsHostUp(g.Leader) && w.reachesMajority(g)
}

func (w *quorumWatch) reachesQuorum() bool {
	reached := slices.ContainsFunc(w.n.owner.Routes(), func(r ownership.Route) bool { return w.reachesMajority(r.Generation) })
	if reached {
		w.joined.Store(true)
	}
	return reached
}

// countPeers classifies the listed brokers that are not up.
func (w *quorumWatch) countPeers() (stopped, unreachable int) {
	for o := range topology.Ordinal(w.n.members.Size()) {
		switch {
		case w.n.gossip.IsHostUp(o):
		case w.n.gossip.IsHostStopped(o):
			stopped++
		default:
			unreachable++
		}
	}
	return stopped, unreachable
}

// checkReady is the readiness check. A starting broker passes while it only waits for brokers that
// are not running: their start may depend on its readiness, and no other broker could serve.
func (w *quorumWatch) checkReady() error {
	if !w.reachesQuorum() {
		if stopped, unreachable := w.countPeers(); !w.joined.Load() && stopped > 0 && unreachable == 0 {
			return nil
		}
		return errCutOff
	}
	if waiting, err := w.checkRanges(w.n.owner.Ranges(), w.awaitsLaterPods); waiting {
		return err
	}
	limit := contactTimeouts*w.n.cfg.FailureTimeout + w.n.cfg.Lease
	if at := w.contact.Load(); at != nil && time.Since(*at) > limit {
		return fmt.Errorf("%w: none of this broker's ranges has a leader with a quorum", topology.ErrUnavailable)
	}
	return nil
}

// checkRanges reports whether every range waits for a quorum although most brokers are up, as after a
// power loss (O21). Readiness then fails, unless that would keep the missing brokers from starting.
func (w *quorumWatch) checkRanges(ranges []ownership.RangeInfo, awaitsLaterPods func() bool) (waiting bool, _ error) {
	if len(ranges) == 0 || slices.ContainsFunc(ranges, func(r ownership.RangeInfo) bool { return r.Waits == "" }) {
		w.resumed.Store(true)
		return false, nil
	}
	if !w.resumed.Load() && awaitsLaterPods() {
		return true, nil
	}
	return true, fmt.Errorf("%w: no range has a quorum (%s)", topology.ErrUnavailable, ranges[0].Waits)
}

// awaitsLaterPods reports whether the only missing brokers are pods that a StatefulSet with ordered
// starts creates once this one is ready. After a power loss, a majority must wait for them (O21).
func (w *quorumWatch) awaitsLaterPods() bool {
	stopped, unreachable := w.countPeers()
	for o := range topology.Ordinal(w.n.members.Size() - stopped) {
		if !w.n.gossip.IsHostUp(o) {
			return false
		}
	}
	return w.n.cfg.StatefulSet != "" && stopped > 0 && unreachable == 0
}

// checkConnected fails if the cluster may be making progress without this broker.
func (w *quorumWatch) checkConnected() error {
	if _, unreachable := w.countPeers(); unreachable > 0 && !w.reachesQuorum() {
		return errCutOff
	}
	return nil
}

// accountsReady fails while the accounts are too stale to serve. It passes while they await a review,
// which affects all brokers and needs the superuser to reach one.
func (n *services) accountsReady() error {
	err := n.accounts.Serving()
	if n.cfg.Auth.Mode == conf.AuthOptional || errors.Is(err, auth.ErrReviewRequired) {
		return n.accounts.Ready()
	}
	return err
}
