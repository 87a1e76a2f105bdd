package growth

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// oneRange is a ring that broker 0 leads.
type oneRange struct{ call.Ring }

func (oneRange) Leaders() []call.Leader { return []call.Leader{{Range: token.Ranges(1)[0]}} }

func (oneRange) Serving(context.Context, token.Range, call.Needs) (topology.Version, error) {
	return 1, nil
}

// oneTopic is a catalog that records the last call of DropBoundaries.
type oneTopic struct {
	Catalog
	topic       topology.Topic
	droppedUpTo int
}

func (c *oneTopic) Lookup(string) (topology.Topic, bool) { return c.topic, true }
func (c *oneTopic) List() []topology.Topic               { return []topology.Topic{c.topic} }

func (c *oneTopic) DropBoundaries(_ context.Context, _ *topology.Topic, partitions int) error {
	c.droppedUpTo = partitions
	return nil
}

func TestT7BoundariesGoWithTheirRecords(t *testing.T) {
	for name, c := range map[string]struct {
		starts []topology.Offset
		age    time.Duration
		want   int
	}{
		"one partition has a record left": {[]topology.Offset{50, 19, 50, 0}, time.Hour, 0},
		"the first is passed":             {[]topology.Offset{10, 20, 0, 0}, time.Hour, 3},
		"both are passed":                 {[]topology.Offset{30, 30, 5, 0}, time.Hour, 4},
		"clients may not know them yet":   {[]topology.Offset{30, 30, 5, 0}, time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			grown := time.Now().Add(-c.age)
			catalog := &oneTopic{topic: topology.Topic{Name: "t", Partitions: 4, FixedLayout: 3, KeyOrder: &topology.KeyOrder{Boundaries: []topology.Boundary{
				{From: 2, To: 3, Ends: []topology.Offset{10, 20}, Time: grown},
				{From: 3, To: 4, Ends: []topology.Offset{30, 30, 5}, Time: grown},
			}}}}
			s := New(Config{
				Calls: call.NewSet(0, nil), Ring: oneRange{}, Catalog: catalog,
				LogStart: func(log topology.LogID) topology.Offset { return c.starts[log.Partition] },
			})
			s.dropExpired(t.Context())
			if catalog.droppedUpTo != c.want {
				t.Errorf("%s: dropped the boundaries up to %d partitions, want %d", name, catalog.droppedUpTo, c.want)
			}
		})
	}
}
