package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestQ10RetentionWaitsForStoredSettlementsOfAllQueues(t *testing.T) {
	w := withRecords(t, "", 0, 0)
	list := w.receive(0, 1)
	w.settle(list[0], core.VerdictAck)
	w.write()
	outdated := w.m.Confirm(map[string]int64{"q": 1, "other": 1}, 2)
	w.check(len(outdated) == 1 && w.m.Release(w.now, topology.TopicConfig{}, 2) == 0, "retention passed a queue that the ledger lacks")
	w.m.Confirm(map[string]int64{"q": 1}, 2)
	w.check(w.m.Release(w.now, topology.TopicConfig{}, 2) == 1, "retention did not stop at the leased job")
	w.check(errors.Is(w.q().Redeliver(w.records[0]), topology.ErrGone), "a released record was redelivered")
	w.settle(list[1], core.VerdictAck)
	w.check(w.m.Release(w.now, topology.TopicConfig{}, 2) == 1, "retention passed an ack that is not stored")
	w.write()
	w.check(w.m.Release(w.now, topology.TopicConfig{}, 2) == 2, "retention did not pass a stored ack")
	w.define(2, 2, "")
	w.check(w.m.Release(w.now, topology.TopicConfig{}, 2) == 0, "retention ignored a seek")
	w.m.Define(w.now, &Definition{Queue: topology.Queue{Name: "q"}, Revision: 3, Deleted: true})
	if allowed := w.m.Release(w.now, topology.TopicConfig{}, 2); allowed != 0 {
		t.Errorf("without a queue, retention may go to %d", allowed)
	}
}

// A stored definition does not say that SQS has created its queue, until the leader has compared it with
// the coordinator's.
func TestQ10StoredSQSQueueExpiresOnceItsDefinitionIsCompleted(t *testing.T) {
	w := emptyWorld(t, 64<<20)
	w.load()
	var stored Definition
	err := json.Unmarshal([]byte(`{"name":"q","lease":"30s","maxLeased":50000,"ordering":"none","revision":7,"reset":7,"start":0}`), &stored)
	if err != nil {
		t.Fatal(err)
	}
	w.m.Define(w.now, &stored)
	w.failover()
	_, awaited := w.m.Floor(w.now, topology.TopicConfig{})
	w.check(awaited == "q", "retention does not wait for a queue of unknown origin")

	current := stored
	current.SQS = &topology.SQSDefinition{Created: w.now}
	w.m.Define(w.now, &current)
	_, awaited = w.m.Floor(w.now, topology.TopicConfig{})
	w.check(awaited == "", "retention waits for an SQS queue")
}

func TestQ10ParkedJobHoldsRetention(t *testing.T) {
	w := withRecords(t, "", 0)
	w.pool.Charge("other", w.pool.Limit()/2)
	w.produce(0, time.Hour)
	w.settle(w.receive(0)[0], core.VerdictAck)
	floor, _ := w.m.Floor(w.now, topology.TopicConfig{})
	w.check(len(w.q().entries.active) == 0 && floor == 1, "the floor omits the parked job")
}

// expire drives Retain until it allows start, and returns the number of letters.
func (w *world) expire(start topology.Offset) (letters int) {
	for round := 0; w.q().Retain(start) < start; round++ {
		if round > 1000 {
			w.t.Fatal("retention does not finish, or writes one letter at a time")
		}
		plan := w.q().PlanRetain(start)
		if !plan.Reexamine.IsEmpty() {
			w.q().Reexamine(w.read(plan.Reexamine))
		}
		if !plan.Examine.IsEmpty() {
			w.q().Examine(w.read(plan.Examine))
		}
		letters += len(w.writeLetters(nil))
	}
	return letters
}

func TestRetentionAccountsForEveryJob(t *testing.T) {
	const n = 2500
	for _, key := range []uint64{0, 1} {
		for _, want := range []int{0, 10} { // without and with a worker that asks
			w := withRecords(t, `{"ordering":"key"}`, key)
			w.receive(0)
			w.produceMany(n, key, time.Hour)
			w.produceMany(n+1, key, 0)
			w.prepare(want, MaxPage)
			w.survey(10, MaxPage)
			letters := w.expire(2*n + 1)
			s := w.status()
			w.check(letters == n+1 && s.Dead == n+1 && s.Lost == n && s.Backlog == 1 && s.LostAt.Equal(w.now), fmt.Sprintf("%d letters, and %+v", letters, s))
			w.receive(2*n + 1)
		}
	}
}

func TestDeletedSuccessorsAreLost(t *testing.T) {
	const n = 3 * maxSuccessors
	w := newWorld(t, `{"ordering":"key"}`)
	w.produceMany(n, 1, 0)
	head := w.receive(0)[0]
	gone := &Page{Reset: 1, To: n, Lost: n}
	w.q().Trim(Log{Start: n})
	w.q().Survey(gone)
	s := w.q().Status(n, n, nil)
	w.check(s.Lost == n-1 && s.Backlog == 1, fmt.Sprintf("behind a lease: %+v", s))
	w.settle(head, core.VerdictAck)
	w.q().Trim(Log{Start: n})
	w.q().Reexamine(gone)
	w.failover()
	s = w.q().Status(n, n, nil)
	w.check(s.Lost == n-1 && s.Acked == 1 && s.Backlog == 0, fmt.Sprintf("in the end: %+v", s))
}

func TestSurveyFollowsTheClock(t *testing.T) {
	w := withRecords(t, `{"paused":true}`, 0)
	w.produceMany(maxDueRun+1, 0, time.Hour)
	w.check(w.status().Estimated, "unread records are not reported")
	w.survey(100, MaxPage)
	w.advance(time.Minute)
	s := w.status()
	w.check(!s.Estimated && s.Backlog == 1 && s.Runnable == 0 && s.OldestSeconds == 60, fmt.Sprintf("%+v", s))
	w.advance(time.Hour)
	w.check(w.status().Backlog == maxDueRun+2 && len(w.q().entries.active) == 0, "due jobs are not counted")
}

func TestCanceledJobIsNotLostToo(t *testing.T) {
	compacted := &Page{Reset: 1, To: 3, Records: []Seen{{Offset: 2}}, Lost: 2}
	for name, notice := range map[string]func(*Queue){
		"scan":     func(q *Queue) { q.Examine(compacted) },
		"survey":   func(q *Queue) { q.Survey(compacted) },
		"deletion": func(q *Queue) { q.Trim(Log{Start: 2}) },
	} {
		w := withRecords(t, "", 0, 0, 0)
		w.must(w.cancel(1))
		w.must(w.cancel(2))
		notice(w.q())
		s := w.status()
		w.check(s.Canceled == 2 && s.Lost == 1, fmt.Sprintf("after the %s: %+v", name, s))
	}
}
