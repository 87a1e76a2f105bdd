package auth

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// lapsedCluster has no lease until renewedAt.
type lapsedCluster struct {
	*fakeCluster
	renewedAt time.Time
}

func (c lapsedCluster) Serve(start token.Token) (topology.Version, error) {
	if time.Now().Before(c.renewedAt) {
		return 0, topology.ErrUnavailable
	}
	return c.fakeCluster.Serve(start)
}

func TestRevocationSurvivesLeaseLapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.withAlice(t)
		wantErr(t, a.store.tryChange(t.Context(), func(d *document) error {
			*d = document{}
			return nil
		}), nil)
		wantPrincipal(t, a, aliceLogin, "User:alice") // committed, but not yet announced

		c.brokers[0].store.cfg.Cluster = lapsedCluster{c, time.Now().Add(notifyTimeout / 2)}
		a.store.notify(t.Context())
		for _, b := range c.brokers {
			wantRejected(t, b, aliceLogin, errWrongPassword)
		}
	})
}
