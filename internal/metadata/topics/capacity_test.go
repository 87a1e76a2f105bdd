package topics_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

func as(t *testing.T, principal string) context.Context {
	return core.WithCaller(t.Context(), core.Caller{Principal: principal})
}

func create(ctx context.Context, c *topics.Catalogue, name string, partitions int) error {
	_, _, err := c.Create(ctx, name, partitions, topology.TopicConfig{})
	return err
}

func wantLimit(t *testing.T, err error, text string) {
	t.Helper()
	if text == "" && err != nil || text != "" && (!errors.Is(err, topology.ErrConflict) || !strings.Contains(err.Error(), text)) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func TestPartitionLimitAppliesToEveryChange(t *testing.T) {
	d, ctx, growth := newDisk(), t.Context(), topology.TopicPatch{Partitions: 101}
	c := open(t, d, func(cfg *topics.Config) { cfg.MaxPartitions = 100 })
	wantLimit(t, create(ctx, c, "full", 100), "")
	const limit = "max-partitions is 100"
	wantLimit(t, create(ctx, c, "new", 1), limit)
	_, err := c.Ensure(ctx, "new")
	wantLimit(t, err, limit)
	_, _, err = c.ValidateCreate(ctx, "new", 1, topology.TopicConfig{})
	wantLimit(t, err, limit)
	_, err = c.Update(ctx, "full", growth)
	wantLimit(t, err, limit)
	_, err = c.ValidateUpdate(ctx, "full", growth)
	wantLimit(t, err, limit)

	// A cluster above its limit can do everything but add partitions.
	c = open(t, d, func(cfg *topics.Config) { cfg.MaxPartitions = 10 })
	wantLimit(t, create(ctx, c, "full", 100), "")
	_, err = c.Update(ctx, "full", topology.TopicPatch{Partitions: 100})
	wantLimit(t, err, "")
	wantLimit(t, c.Delete(ctx, "full"), "")
	wantLimit(t, create(ctx, c, "new", 10), "")
}

func TestOnePrincipalCannotUseUpTheLimits(t *testing.T) {
	for name, c := range map[string]struct {
		topics, partitions, perPrincipal int
		created                          int
		limit                            string
	}{
		"topics":     {topics: 20, created: 20, limit: "the limit is 20"},
		"partitions": {partitions: 102, created: 40, limit: "has 80 and may add 1; the rest of max-partitions (102) is reserved"},
		"setting":    {perPrincipal: 10, created: 5, limit: "has 10 and may add 0; max-partitions-per-principal is 10"},
	} {
		t.Run(name, func(t *testing.T) {
			cl := newCluster(t, func(cfg *topics.Config) {
				cfg.Authenticated, cfg.MaxTopics, cfg.MaxPartitions, cfg.MaxPrincipalPartitions = true, c.topics, c.partitions, c.perPrincipal
			})
			follower := cl.brokers[1].cat
			for i := range c.created {
				wantLimit(t, create(as(t, "User:a"), follower, fmt.Sprint("a", i), 2), "")
			}
			cl.lead(2)
			wantLimit(t, create(as(t, "User:a"), follower, "a", 2), c.limit)
			_, _, err := follower.ValidateCreate(as(t, "User:b"), "b", 2, topology.TopicConfig{})
			wantLimit(t, err, "")
			wantLimit(t, create(as(t, "User:b"), follower, "b", 2), "")
		})
	}
}

func TestConcurrentCreationsFillTheLimitExactly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		c := open(t, d, func(cfg *topics.Config) {
			cfg.Appender, cfg.MaxPartitions, cfg.Brokers = slowAppender{d}, 100, func() int { return 3 }
		})
		var wg sync.WaitGroup
		for i := range 200 {
			wg.Go(func() {
				if err := create(t.Context(), c, fmt.Sprint("t", i), 5); err != nil {
					wantLimit(t, err, "max-partitions")
				}
			})
		}
		wg.Wait()
		if n := len(c.List()); n != 20 {
			t.Errorf("%d topics were created, want 20", n)
		}
	})
}

func TestCreatorAndKafkaLimitsAreStored(t *testing.T) {
	d := newDisk()
	c := open(t, d, func(cfg *topics.Config) { cfg.Authenticated = true })
	wantLimit(t, create(as(t, "User:a"), c, "t", 1), "")
	if got, _ := open(t, d).Lookup("t"); got.Creator != "User:a" || !got.KafkaLimits {
		t.Errorf("stored %+v", got)
	}
}

func TestImportHasTheCapacityOfAllPrincipals(t *testing.T) {
	for name, c := range map[string]struct {
		topics, partitions, perPrincipal int
		limit                            string
	}{
		"topics":     {topics: 20, limit: "25 topics exist"},
		"partitions": {partitions: 50, limit: "max-partitions is 50"},
		"setting":    {partitions: 50, perPrincipal: 10, limit: "max-partitions is 50"},
	} {
		t.Run(name, func(t *testing.T) {
			catalog := open(t, newDisk(), func(cfg *topics.Config) {
				cfg.Authenticated, cfg.MaxTopics, cfg.MaxPartitions, cfg.MaxPrincipalPartitions = true, c.topics, c.partitions, c.perPrincipal
			})
			restore := func(i int) error {
				state := topology.TopicImport{State: topology.ImportRestoring, Source: "cuts/a"}
				_, err := catalog.CreateImport(t.Context(), fmt.Sprint("t", i), 2, topology.TopicConfig{}, state)
				return err
			}
			for i := range 25 {
				wantLimit(t, restore(i), "")
			}
			wantLimit(t, restore(25), c.limit)
		})
	}
}
