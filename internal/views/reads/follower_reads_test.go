package reads

import (
	"errors"
	"testing"
	"testing/synctest"
)

// The leader cannot reach a follower that holds a lease, and the follower keeps serving.
func TestP14DeletionOutwaitsTheLeaseOfAnUnreachableFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(3)
		follower := c.brokers[2]
		if _, err := follower.leases.View().Follow(testTopic, 0); err != nil {
			t.Fatal(err)
		}
		follower.down = true
		if err := c.brokers[0].starts.Advance(t.Context(), testTopic, 0, 7); err != nil {
			t.Fatal(err)
		}
		if followed, err := follower.leases.View().Follow(testTopic, 0); err != nil || followed.Start != 7 {
			t.Errorf("after the acknowledgement, the follower serves from %d, %v; want 7", followed.Start, err)
		}
	})
}

func TestP14LaggingFollowerGetsNoLease(t *testing.T) {
	c := newFakeCluster(3)
	c.brokers[2].lagging = true
	if _, err := c.brokers[2].leases.View().Follow(testTopic, 0); !errors.Is(err, errNoReadLease) {
		t.Errorf("got %v, want no lease", err)
	}
}
