package client

import (
	"context"
	"testing"
	"testing/synctest"
)

// A source waits for a prefetched response to be processed. If a rejected commit makes the decoder skip that
// response, nothing else wakes the source.
func TestSkippedResponseWakesItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(&Consumer{decoding: 1}, anySeed)
		o := &origin{src: s}
		rejected := &pendingResponse{origin: o, incomplete: true}
		prefetched := &pendingResponse{origin: o, unprocessed: 1}
		o.pending = []*pendingResponse{rejected, prefetched}
		s.origins[""] = o
		s.responses <- queuedResponse{response: prefetched}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.decodeLoop(ctx)
		synctest.Wait()
		if len(s.wake) == 0 {
			t.Fatal("the source was not woken")
		}
		if r, ok := s.next(); !ok || !r.reset {
			t.Errorf("its next action is %+v, want a reset", r)
		}
	})
}
