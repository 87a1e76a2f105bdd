package interbroker

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// testStreams is small, so that a test can fill the slots.
const testStreams = 4096

func TestFloodsOfCallsLeaveSlotsForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := newCallSlots(testStreams)
		// flood returns how many of its calls have started.
		flood := func(name string, calls, bodyBytes int) int {
			var started atomic.Int32
			for range calls {
				go slots.run(t.Context(), name, bodyBytes, func() {
					started.Add(1)
					<-t.Context().Done()
				})
			}
			synctest.Wait()
			return int(started.Load())
		}
		if started := flood("large", 6, largeBody+1); started != maxLarge {
			t.Errorf("%d large calls have started", started)
		}
		first, second := flood("first", 1500, 0), flood("second", 1500, 0)
		if first != second {
			t.Errorf("the first flood holds %d slots, and the second %d", first, second)
		}
		total := first + second
		for i := range 150 { // more names than a broker has
			started := flood(fmt.Sprint(i), reservedPerName+1, 0)
			if started < reservedPerName {
				t.Fatalf("only %d calls of another name have started", started)
			}
			total += started
		}
		if free := testStreams - total; free < 256 {
			t.Errorf("%d streams are left for ownership", free)
		}
	})
}

func TestParkedCallsDisplaceNoOthers(t *testing.T) {
	const calls = testStreams + 100
	arrived := make(chan error, 2*calls)
	leave := make(chan struct{})
	nodes := newWorld(t, 2).startAll(setup{before: func(g *gossiper) {
		g.HandleCall("park", func(context.Context, topology.Ordinal, []byte) ([]byte, error) {
			arrived <- nil
			<-leave
			return nil, nil
		})
	}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var parked sync.WaitGroup
	defer parked.Wait()
	defer close(leave)
	for i := range calls {
		parked.Go(func() {
			_, err := nodes[0].Call(ctx, 1, "park", nil)
			arrived <- err
		})
		if err := <-arrived; err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
	}
	if _, err := nodes[0].ReadBrokerIsUp(ctx, 1, 0); err != nil {
		t.Error(err)
	}
}
