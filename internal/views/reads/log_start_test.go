package reads

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestP9LeaderStoresAStartOnlyAfterAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(3)
		leader := c.brokers[0]
		c.brokers[1].down, c.brokers[2].down = true, true
		if err := leader.starts.Advance(t.Context(), testTopic, 0, 7); !errors.Is(err, topology.ErrUnavailable) || leader.start.Load() != 0 {
			t.Errorf("without followers: %v, and the leader starts at %d", err, leader.start.Load())
		}
		c.brokers[1].down = false
		if err := leader.starts.Advance(t.Context(), testTopic, 0, 7); err != nil || leader.start.Load() != 7 || c.brokers[1].start.Load() != 7 {
			t.Errorf("with one follower: %v, and the starts are %d and %d", err, leader.start.Load(), c.brokers[1].start.Load())
		}
	})
}
