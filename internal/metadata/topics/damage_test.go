package topics_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The leader's replay finds damage that repair does not know of yet. If it went on without those records,
// its next snapshot would delete them on every replica.
func TestT6LeaderWaitsForTheRepairOfDamage(t *testing.T) {
	const count = 3
	log := topology.TopicsTopic.Log(0)
	for damaged := range count {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk()
			c := open(t, d)
			var names []string
			for i := 0; len(names) < count; i++ {
				name := fmt.Sprint("t", i)
				if topology.TopicsTopic.PartitionOf(tokenOf(name)) != log.Partition {
					continue
				}
				if _, err := c.Ensure(t.Context(), name); err != nil {
					t.Fatal(err)
				}
				names = append(names, name)
			}

			d.kv = map[string][]byte{}
			d.damaged[log] = damaged
			d.hasCopies = true
			c = open(t, d)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if err := c.Delete(ctx, names[0]); !errors.Is(err, topology.ErrUnavailable) {
				t.Errorf("a change while batch %d is damaged: %v, want ErrUnavailable", damaged, err)
			}

			delete(d.damaged, log)
			if err := c.CatchUp(ctx); err != nil || len(c.List()) != count {
				t.Errorf("after the repair of batch %d: %d topics, %v", damaged, len(c.List()), err)
			}
		})
	}
}
