package topics_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

type slowAppender struct{ *disk }

func (a slowAppender) Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	time.Sleep(time.Millisecond)
	return a.disk.Append(ctx, log, start, records)
}

func TestConcurrentCreationsShareWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		c := open(t, d, func(cfg *topics.Config) { cfg.Appender = slowAppender{d} })
		var wg sync.WaitGroup
		var created atomic.Int32
		for i := range 800 {
			wg.Go(func() {
				if _, isNew, err := c.Create(t.Context(), fmt.Sprint("t", i/2), 1, topology.TopicConfig{}); err != nil {
					t.Error(err)
				} else if isNew {
					created.Add(1)
				}
			})
		}
		wg.Wait()
		if created.Load() != 400 || d.appends > 2*topology.TopicsTopic.Partitions {
			t.Errorf("%d topics created in %d writes", created.Load(), d.appends)
		}
		d.crash(math.MaxInt)
		if !reflect.DeepEqual(open(t, d).List(), c.List()) {
			t.Error("replaying the log gives other topics")
		}
	})
}

// T4, T5: added partitions leave the tokens of the existing ones unchanged.
func TestGrowthKeepsTheLayout(t *testing.T) {
	d := newDisk()
	c := open(t, d)
	for _, n := range []int{1, 5, 12} {
		before, _, err := c.Create(bg(t), fmt.Sprint("t", n), n, topology.TopicConfig{})
		if err != nil {
			t.Fatal(err)
		}
		for _, to := range []int{13, 24, 24, 23, 12289} {
			if _, err := c.Update(bg(t), before.Name, topology.TopicPatch{Partitions: to}); errors.Is(err, topology.ErrInvalid) != (to == 23 || to == 12289) {
				t.Errorf("to %d partitions: %v", to, err)
			}
		}
		if after, _ := open(t, d).Lookup(before.Name); after.Partitions != 24 || after.InitialPartitions != n || after.Layout() != before.Layout() {
			t.Errorf("%+v became %+v", before, after)
		}
	}
}

func TestTieringNeedsAnArchive(t *testing.T) {
	tiered := topology.TopicConfig{RemoteStorage: new(true)}
	patch := topology.TopicPatch{RemoteStorage: topology.Change[bool]{Set: true, Value: new(true)}}
	for hasArchive, want := range map[bool]error{false: topology.ErrInvalid, true: nil} {
		c := open(t, newDisk(), func(cfg *topics.Config) { cfg.Archive = hasArchive })
		if _, err := c.Ensure(bg(t), "plain"); err != nil {
			t.Fatal(err)
		}
		_, _, dryCreation := c.ValidateCreate(bg(t), "t", 1, tiered)
		_, _, creation := c.Create(bg(t), "t", 1, tiered)
		_, dryUpdate := c.ValidateUpdate(bg(t), "plain", patch)
		_, update := c.Update(bg(t), "plain", patch)
		for i, err := range []error{dryCreation, creation, dryUpdate, update} {
			if !errors.Is(err, want) {
				t.Errorf("archive %t, change %d: got %v, want %v", hasArchive, i, err, want)
			}
		}
	}
}
