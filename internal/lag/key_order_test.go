package lag

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

var waitsForFirst = topology.Waits{{Partition: 0, End: 1000}}

func TestPartitionThatWaitsForAnother(t *testing.T) {
	for name, c := range map[string]struct {
		offset           func(i int64) int64 // of the first partition
		awaited, waiting Status
	}{
		"that advances":       {func(i int64) int64 { return 10 * i }, OK, OK},
		"that is stuck":       {func(int64) int64 { return 7 }, Stall, OK},
		"that just finished":  {func(i int64) int64 { return min(1000, 36*i) }, OK, OK},
		"that finished early": {func(int64) int64 { return 1000 }, OK, Stall},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, Config{})
			for i := range int64(30) {
				w.now = w.now.Add(10 * time.Second)
				w.Observe(
					Ends{Partitions: []PartitionEnd{{Topic: "t", End: 1000}, {Topic: "t", Partition: 1, End: 50}}},
					Commits{[]Commit{
						{Group: "g", Topic: "t", Offset: c.offset(i), Time: w.now, Order: i},
						{Group: "g", Topic: "t", Partition: 1, Time: w.now, Order: i, Follows: waitsForFirst},
					}},
				)
			}
			g, _ := w.Group("g")
			awaited, waiting := g.Partitions[0], g.Partitions[1]
			if awaited.Status != c.awaited || waiting.Status != c.waiting {
				t.Errorf("statuses %v and %v, want %v and %v", awaited.Status, waiting.Status, c.awaited, c.waiting)
			}
			namesWait := waiting.Cause == "waits for partition 0 to reach offset 1000"
			if namesWait != (awaited.Lag > 0) {
				t.Errorf("the cause is %q while the first partition has a lag of %d", waiting.Cause, awaited.Lag)
			}
		})
	}
}

func TestRewindEndsWhileAPartitionWaits(t *testing.T) {
	w := newWorld(t, Config{})
	sought := w.now.Add(10 * time.Second)
	w.Observe(Commits{[]Commit{{Group: "g", Topic: "t", Partition: 1, Offset: 20, Time: w.now}}})
	for _, want := range []Status{Rewind, Rewind, OK} {
		w.now = w.now.Add(50 * time.Second)
		w.Observe(
			Ends{Partitions: []PartitionEnd{{Topic: "t", End: 1000}, {Topic: "t", Partition: 1, End: 50}}},
			Commits{[]Commit{
				{Group: "g", Topic: "t", Time: sought, Order: 1},
				{Group: "g", Topic: "t", Partition: 1, Time: sought, Order: 1, Follows: waitsForFirst},
			}},
		)
		g, _ := w.Group("g")
		if got := g.Partitions[1].Status; got != want {
			t.Errorf("%v after the seek, the status is %v, want %v", w.now.Sub(sought), got, want)
		}
	}
}

// The oldest job of each partition has no place in key order. The whole queue stalls.
func TestQueueBlamesTheJobThatHoldsUpKeys(t *testing.T) {
	w := newWorld(t, Config{})
	w.sampleQueue(20, func(i int64, a, b *QueueSample) {
		a.Start, a.KeyStart, a.Next = 5, 1000, 1000
		a.Backlog, a.OldestSeconds, a.WaitsFor = 50, float64(100+10*i), topology.Waits{{Partition: 1, End: 40}}
		b.Start, b.KeyStart, b.Next = 3, 30, 40
		b.Backlog, b.OldestSeconds, b.WaitsFor = 50, float64(10*i), waitsForFirst
	})
	g, _ := w.Group("g")
	if !strings.Contains(g.Cause, "offset 30 of partition 1") || g.Partitions[0].Status != OK || len(g.Partitions[1].WaitsFor) > 0 {
		t.Errorf("got %+v", g)
	}
}

func TestQueuePartitionThatWaitsForAnother(t *testing.T) {
	for name, c := range map[string]struct {
		samples int
		step    topology.Offset // of the first partition's floor
		awaited Status
	}{
		"that advances":               {20, 10, OK},
		"whose first job is stuck":    {20, 0, Warn},
		"whose first job stays stuck": {70, 0, Stall},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, Config{})
			w.sampleQueue(c.samples, func(i int64, a, b *QueueSample) {
				a.Start, a.Acked, a.Backlog, a.Leased = topology.Offset(i)*c.step, 100*i, 5, 5
				b.Backlog, b.OldestSeconds, b.WaitsFor = 50, float64(10*i), waitsForFirst
			})
			g, _ := w.Group("g")
			awaited, waiting := g.Partitions[0], g.Partitions[1]
			if awaited.Status != c.awaited || waiting.Status != OK || len(waiting.WaitsFor) != 1 {
				t.Errorf("got %+v", g)
			}
			if c.awaited != OK && !strings.Contains(g.Cause, "partition 1 waits for it") {
				t.Errorf("the cause is %q", g.Cause)
			}
		})
	}
}
