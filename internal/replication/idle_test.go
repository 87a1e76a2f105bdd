package replication

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// idleCluster returns three brokers whose three logs were written once and then left idle.
func idleCluster(t *testing.T) *cluster {
	c := newCluster(t, 3)
	c.connectAll()
	c.open(c.generation(1, 0))
	o := c.append(0, 1, 0, 1, 2)
	c.run()
	o.ok(t)
	c.idle(5 * time.Second)
	return c
}

func (c *cluster) idle(d time.Duration) {
	for range d / (100 * time.Millisecond) {
		c.tick(100 * time.Millisecond)
	}
}

// examined applies a decision and returns the partitions that it makes the broker examine.
func (b *broker) examined(d topology.Decision) (partitions []topology.Partition) {
	b.apply(d)
	b.c.run()
	only := b.core.transitions.succession.only(d.Next[0].ID())
	if only == nil {
		b.c.t.Fatal("all logs were examined")
	}
	for _, e := range only {
		partitions = append(partitions, e.Log.Partition)
	}
	return partitions
}

func TestP10OnlyChangedLogsAreExamined(t *testing.T) {
	c := idleCluster(t)
	c.disconnect(c.brokers[0], c.brokers[2]) // the log stays idle on broker 2, at an outdated end
	c.append(0, 1, 1)
	c.run()
	c.idle(time.Second)
	d := c.decide(1, 1, 1, 1, 2)
	if len(d.Ends) != testPartitions {
		t.Fatalf("decided ends = %v, want all logs", d.Ends)
	}
	for _, b := range c.brokers {
		if got := b.examined(d); !slices.Equal(got, []topology.Partition{1}) {
			t.Errorf("broker %d examined partitions %v, want [1]", b.ordinal, got)
		}
		for _, e := range d.Ends {
			if hw := b.log(e.Log).hw; hw == 0 || hw != e.End {
				t.Errorf("broker %d: high watermark of %v = %d, want %d", b.ordinal, e.Log, hw, e.End)
			}
		}
	}
}

func TestP10FailedWriteKeepsALogActive(t *testing.T) {
	c := idleCluster(t)
	follower := c.brokers[1]
	follower.fails[testLog(2)] = syscall.EIO
	c.disconnect(c.brokers[0], c.brokers[2])
	c.append(0, 1, 2)
	c.run()
	c.disconnect(c.brokers[0], follower)
	c.idle(5 * time.Second)
	if got := follower.examined(c.decide(1, 1, 1, 1, 2)); !slices.Equal(got, []topology.Partition{2}) {
		t.Errorf("examined partitions %v, want [2]", got)
	}
}

func TestP10RestartedFollowerCatchesUpOnIdleLogs(t *testing.T) {
	c := idleCluster(t)
	leader, follower := c.brokers[0], c.brokers[1]
	c.disconnect(leader, follower)
	delete(follower.logs, testLog(0))
	follower.log(testLog(1)).hw = 0
	follower.start(2)
	follower.step(Opened{Gen: c.generation(1, 0)})
	c.connect(leader, follower)
	c.idle(time.Second)
	for p := range testPartitions {
		if got, want := follower.log(testLog(p)), leader.log(testLog(p)); got.end() != want.end() || got.hw != want.hw {
			t.Errorf("partition %d: end %d and high watermark %d, want %d", p, got.end(), got.hw, want.hw)
		}
	}
}
