package consuming

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/groupadmin"
)

func TestProgressReportsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t, withGraveyard(&graveyard{}))
		topic := w.topics.Create("t", 1)
		want := func(step string, retries int, streak, letters int64) {
			t.Helper()
			var got groupadmin.Progress
			err := w.s.Admin.Progress(t.Context(), "g", servedRanges(w.s), func(p groupadmin.Progress) { got = p })
			if err != nil || got.Retries != retries || got.Failures.Streak != streak || got.Failures.DeadLetters != letters {
				t.Errorf("%s: %d retries, %+v, %v; want %d, a streak of %d and %d letters", step, got.Retries, got.Failures, err, retries, streak, letters)
			}
		}
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0", "1", "2")
		_, id := w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, "1h"), 204)
		mustStatus(t, w.nack("c", id, "1h"), 204)
		w.pollRecords("c", id)
		want("all nacked, twice", 3, 3, 0)

		w.flush()
		w.restart()
		want("new leader", 3, 3, 0)

		defer w.run()()
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "3", "4")
		_, id = w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, "1h", "t/0@4"), 204)
		w.pollRecords("c", id)
		want("one of two succeeded", 4, 0, 0)

		if _, err := w.s.Admin.PatchGroup(t.Context(), "g", []byte(`{"maxDeliveries":1}`)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Hour)
		want("given up", 0, 0, 4)
	})
}

func TestNewLeaderCountsOnlyTheFailuresAfterTheLastSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0", "1", "2", "3", "4")
		_, id := w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, "1h", "t/0@0", "t/0@1", "t/0@3", "t/0@4"), 204)
		w.pollRecords("c", id)
		w.flush()
		w.restart()
		list, err := listProgress(t, w.s, "g")
		if err != nil || len(list) != 1 || list[0].Retries != 4 || list[0].Failures.Streak != 2 {
			t.Errorf("got %+v, %v; want 4 retries and a streak of 2", list, err)
		}
	})
}
