package topics_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

// missGrowth grows a topic from three partitions to six while broker 2 is cut off, and returns the
// topic as that broker knows it.
func missGrowth(t *testing.T) (*cluster, topology.Topic) {
	c := newCluster(t, func(cfg *topics.Config) { cfg.HoldTimeout = time.Millisecond })
	stale, _, err := c.brokers[2].cat.Create(bg(t), "t", 3, topology.TopicConfig{})
	if err != nil {
		t.Fatal(err)
	}
	c.set(func() { c.down[2] = true })
	if _, err := c.brokers[0].cat.Update(bg(t), "t", topology.TopicPatch{Partitions: 6}); err != nil {
		t.Fatal(err)
	}
	return c, stale
}

func TestFindPartitionRejectsOnlyWhatTheLeaderConfirms(t *testing.T) {
	c, stale := missGrowth(t)
	want := func(p topology.Partition, wantErr error) {
		t.Helper()
		got, err := c.brokers[2].cat.FindPartition(bg(t), stale, p)
		if !errors.Is(err, wantErr) {
			t.Errorf("partition %d: %v, want %v", p, err, wantErr)
		}
		if err == nil && int(p) >= got.Partitions {
			t.Errorf("partition %d: the topic has only %d", p, got.Partitions)
		}
	}
	want(2, nil)
	want(-1, topology.ErrInvalid)
	want(5, topology.ErrUnavailable)

	c.set(func() { c.down[2] = false })
	want(5, nil)
	want(6, topology.ErrInvalid)

	c.set(func() { c.unconfirmed = true }) // a successor could have added more
	want(5, nil)
	want(6, topology.ErrUnavailable)
}

func TestPartitionLookupAsksOncePerTopic(t *testing.T) {
	c, stale := missGrowth(t)
	c.set(func() {
		c.down[2] = false
		c.calls = 0
	})
	var lookup core.PartitionLookup
	for p := topology.Partition(100); p >= 0; p-- {
		var want error
		if p >= 6 {
			want = topology.ErrUnknownTopic
		}
		topic := stale
		if err := lookup.Resolve(bg(t), c.brokers[2].cat, &topic, p); !errors.Is(err, want) {
			t.Errorf("partition %d: %v, want %v", p, err, want)
		}
	}
	if c.calls != 1 {
		t.Errorf("%d calls, want 1", c.calls)
	}
}

func TestCurrentNeverReturnsAStaleTopic(t *testing.T) {
	c, stale := missGrowth(t)
	_, err := c.brokers[2].cat.Current(bg(t), stale.Name)
	if !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("without the leader: %v", err)
	}
	c.set(func() { c.down[2] = false })
	current, err := c.brokers[2].cat.Current(bg(t), stale.Name)
	if err != nil || current.Partitions != 6 {
		t.Errorf("with the leader: %+v, %v", current, err)
	}
}
