package consuming

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The new leader of a partition has none of its offsets log.
func TestNothingIsDeletedBeforeTheOffsetsArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		r.brokers[0].visit("g")
		r.brokers[0].flush()
		leader := r.brokers[1]
		r.set(func() { leader.partial, leader.bare = true, true })
		r.lead(0, 1)

		// The expiry and the deletion of groups act on this list.
		if list, err := leader.s.store.List(t.Context(), ""); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("the list of offsets is %v, %v, want ErrUnavailable", list, err)
		}
		if allowed := leader.s.BeforeRetain(topic.Log(0), 5); allowed != 0 {
			t.Errorf("retention may go to %d before the retries are known", allowed)
		}

		r.set(func() {
			leader.partial, leader.bare = false, false
			leader.copied = map[topology.LogID]topology.Offset{topic.Log(0): 0}
		})
		if list, err := leader.s.store.List(t.Context(), ""); len(list) != 1 || err != nil {
			t.Errorf("the list of offsets is %v, %v, want one", list, err)
		}
		if allowed := leader.s.BeforeRetain(topic.Log(0), 5); allowed != 5 {
			t.Errorf("retention is held at %d, although only the partition's records are missing", allowed)
		}
	})
}
