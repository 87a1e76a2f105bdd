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

// T2: a retry recognizes the topic of an earlier attempt, and no other. Kafka clients get
// TOPIC_ALREADY_EXISTS unless the topic is reported as created.
func TestT2RetriedCreation(t *testing.T) {
	create := func(c *churning) { c.create("a") }
	for name, tc := range map[string]struct {
		first             fault
		between           func(*churning) // runs between the attempts
		created, replaced bool
	}{
		"lost response":        {first: lostReply, between: func(*churning) {}, created: true},
		"new leader":           {first: lostReply, between: func(c *churning) { c.lead(2) }, created: true},
		"deleted":              {first: lostReply, between: func(c *churning) { c.delete("a") }, created: true, replaced: true},
		"recreated by another": {first: lostReply, between: func(c *churning) { c.delete("a"); create(c) }, replaced: true},
		"created by another":   {first: dropped, between: create, replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &churning{t: t, cluster: newCluster(t)}
				c.fault = func(_ topology.Ordinal, name string) fault {
					return map[string]fault{"topics/change": tc.first}[name]
				}
				result := make(chan topology.Topic)
				go func() {
					got, created, err := c.brokers[1].cat.Create(t.Context(), "a", 0, topology.TopicConfig{})
					if err != nil || created != tc.created {
						t.Errorf("created = %t, %v; want %t", created, err, tc.created)
					}
					result <- got
				}()
				synctest.Wait()
				first, _ := c.brokers[0].cat.Lookup("a")
				c.set(func() { c.fault = nil })
				tc.between(c)
				got := <-result
				if replaced := got.ID != first.ID; replaced != tc.replaced {
					t.Errorf("ID = %s after %s; want another ID: %t", got.ID, first.ID, tc.replaced)
				}
				c.wantAll("a", got.ID)
			})
		})
	}
}

func TestT2CreationRetriedAfterALateWrite(t *testing.T) {
	for through := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			faults := map[string]error{"append": errLate}
			c.log.breakAt(func(step string) error {
				defer delete(faults, step)
				return faults[step]
			})
			_, created, err := c.brokers[through].cat.Create(t.Context(), "a", 3, topology.TopicConfig{})
			if err != nil || !created || len(faults) > 0 {
				t.Errorf("through broker %d: created = %t, %v; unused faults: %v", through, created, err, faults)
			}
		})
	}
}
