//go:build integration

package feeds

import (
	"fmt"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// A broker shares a reader between the streams of a view if there are at least so many.
const (
	sharingStreams           = 8
	sharingUnfilteredStreams = 2
)

func joinedAt(b *nodetest.Broker) int { return int(b.Metric("skein_consume_shared_streams")) }

// crowdedAt returns how many streams of a broker must share a reader once they have caught up.
func (w *world) crowdedAt(b *nodetest.Broker) (n int) {
	all := map[view]int{}
	unfiltered := map[view]int{}
	for _, s := range w.streamsWhere(func(s *stream) bool { return s.broker.Load() == b }) {
		all[s.view]++
		if s.filter.isEmpty() {
			unfiltered[s.view]++
		}
	}
	for v := range all {
		if all[v] >= sharingStreams || unfiltered[v] >= sharingUnfilteredStreams {
			n += all[v]
		}
	}
	return n
}

// checkJoined fails if a stream in a crowd reads by itself, or the gauge counts one that has ended.
func (w *world) checkJoined() error {
	for _, b := range w.Running() {
		open := len(w.streamsWhere(func(s *stream) bool { return s.broker.Load() == b }))
		joined := joinedAt(b)
		crowded := w.crowdedAt(b)
		if joined < crowded || joined > open {
			return fmt.Errorf("broker %d has %d streams, and %d in crowds, but %d have joined", b.Ordinal(), open, crowded, joined)
		}
	}
	return nil
}

// awaitLeave lets a stalled stream read one event at a time, until it no longer counts as joined. The
// gauge falls only when the write that was blocked has returned.
func (w *world) awaitLeave(s *stream) {
	w.t.Helper()
	b := s.broker.Load()
	joined := joinedAt(b)
	w.await(eventually, func() error {
		if joinedAt(b) < joined {
			return nil
		}
		s.readsOne.Store(true)
		return fmt.Errorf("%v has not left its shared reader", s)
	})
}
