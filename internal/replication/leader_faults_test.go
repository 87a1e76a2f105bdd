package replication

import (
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// produceFor appends a record every 100 ms.
func (c *cluster) produceFor(d time.Duration, version topology.Version) {
	for range d / (100 * time.Millisecond) {
		c.append(0, version, 0)
		c.tick(100 * time.Millisecond)
	}
}

// expectFault requires that broker 0 has that record of broker 2, and has reported the same.
func (c *cluster) expectFault(cause topology.ReplicaFaultCause, lasting bool) {
	c.t.Helper()
	leader := c.brokers[0]
	var got topology.ReplicaFault
	if fault := leader.core.Status(c.now)[0].Followers[1].Fault; fault != nil {
		got = *fault
	}
	if got.Cause != cause || got.Lasting != lasting {
		c.t.Fatalf("the fault is %+v, want cause %q and lasting=%v", got, cause, lasting)
	}
	var reported []topology.FaultyFollower
	for _, effect := range leader.notes {
		if change, ok := effect.(FaultsChanged); ok {
			reported = change.Followers
		}
	}
	if cause == "" && len(reported) == 0 {
		return
	}
	if len(reported) != 1 || reported[0] != (topology.FaultyFollower{Ordinal: 2, Lasting: lasting}) {
		c.t.Fatalf("ownership was told %+v", reported)
	}
}

func TestP22FollowerThatTrailsTheQuorumLags(t *testing.T) {
	c := three(t)
	c.brokers[2].stalled = true
	c.tick(5 * time.Second)
	c.expectFault("", false) // the range is idle

	c.produceFor(2100*time.Millisecond, 1)
	c.expectFault(topology.FaultLagging, false)
	c.produceFor(3*time.Second, 1)
	c.expectFault(topology.FaultLagging, true)

	c.brokers[2].stalled = false
	c.produceFor(3*time.Second, 1)
	c.expectFault(topology.FaultLagging, true)
	c.produceFor(3*time.Second, 1)
	c.expectFault("", false)
}

func TestP22FollowersThatAreAllSlowKeepUp(t *testing.T) {
	c := three(t)
	for range 4 {
		c.brokers[1].stalled = true
		c.brokers[2].stalled = true
		c.produceFor(3*time.Second, 1)
		c.brokers[1].stalled = false
		c.brokers[2].stalled = false
		c.run()
		c.expectFault("", false)
	}
}

func TestP22FailedWriteCountsAtOnce(t *testing.T) {
	c := three(t)
	c.brokers[2].fails[testLog(0)] = syscall.ENOSPC
	c.append(0, 1, 0)
	c.run()
	c.expectFault(topology.FaultFailing, false)
	c.tick(6 * time.Second)
	c.expectFault("", false)
}

func TestP22FaultOutlastsAGenerationAndADisconnection(t *testing.T) {
	c := three(t)
	c.brokers[2].stalled = true
	c.produceFor(6*time.Second, 1)
	c.brokers[2].stalled = false
	c.applyAll(c.decide(1, 1, 0, 0, 1))
	c.expectFault(topology.FaultLagging, true)

	c.disconnect(c.brokers[0], c.brokers[2])
	c.tick(10 * time.Second)
	c.expectFault(topology.FaultLagging, true)
}

func TestP22CrashLeavesNoFault(t *testing.T) {
	c := three(t)
	c.brokers[2].stalled = true // the leader has not noticed the crash yet
	c.produceFor(2100*time.Millisecond, 1)
	c.disconnect(c.brokers[0], c.brokers[2])
	c.produceFor(5*time.Second, 1)
	c.brokers[2].stalled = false
	c.connect(c.brokers[0], c.brokers[2])
	c.produceFor(2*time.Second, 1)
	c.expectFault("", false)
}
