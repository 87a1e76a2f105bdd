package topics_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A call to a peer ends after 5 s, whatever the caller's deadline.
func TestDeletionWaitsForASlowLeaderUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()
		if _, _, err := c.brokers[1].cat.Create(ctx, "a", 3, topology.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		responsive := time.Now().Add(20 * time.Second)
		c.fault = func(topology.Ordinal, string) fault {
			if time.Now().Before(responsive) {
				return dropped
			}
			return fine
		}
		if err := c.brokers[1].cat.Delete(ctx, "a"); err != nil {
			t.Error(err)
		}
	})
}
