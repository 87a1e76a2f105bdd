package topics_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

// An attempt at a peer ends after 5 s, whatever the caller's deadline.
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

// failingAfterALoss loses the response to the first change, and fails the later ones with err.
type failingAfterALoss struct {
	topics.Peers
	err  error
	lost bool
}

func (p *failingAfterALoss) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	if p.lost {
		return nil, p.err
	}
	_, _ = p.Peers.Call(ctx, to, name, body)
	p.lost = true
	return nil, topology.ErrOutcomeUnknown
}

func TestChangeStaysUnknownAfterALostResponse(t *testing.T) {
	for _, later := range []error{
		topology.ErrShuttingDown, topology.ErrBusy, topology.ErrDiskFull, topology.ErrTooLarge,
		topology.ErrConflict, topology.ErrInvalid, topology.ErrUnavailable, topology.ErrNotLeader,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			c.brokers[1].open(func(cfg *topics.Config) { cfg.Peers = &failingAfterALoss{Peers: cfg.Peers, err: later} })
			_, _, err := c.brokers[1].cat.Create(t.Context(), "a", 3, topology.TopicConfig{})
			if _, created := c.brokers[0].cat.Lookup("a"); !created || !errors.Is(err, topology.ErrOutcomeUnknown) {
				t.Errorf("a lost response, then %q: got %v, want an unknown outcome; the topic exists: %t", later, err, created)
			}
		})
	}
}
