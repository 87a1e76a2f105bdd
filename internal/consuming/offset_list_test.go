package consuming

import (
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/consuming/offsets"
)

// listed returns the offsets of a group on the partitions that w leads.
func (w *testBroker) listed(group string) []offsets.GroupOffset {
	w.t.Helper()
	list, err := w.s.store.List(w.t.Context(), group, true)
	if err != nil {
		w.t.Fatal(err)
	}
	return list
}

func TestListedOffsetHoldsDuringAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.create("t", 1)
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0")
		w.want(w.poll("c"), "t@0=0")
		w.poll("c")
		check := func(when string) {
			synctest.Wait()
			if list := w.listed("g"); len(list) != 1 || list[0].Offset != 1 {
				t.Errorf("%s the flush: %+v, want offset 1", when, list)
			}
		}
		check("before")
		w.logs.hold = make(chan struct{})
		go w.s.store.FlushOrRetry(t.Context())
		check("during")
		close(w.logs.hold)
		check("after")
	})
}
