package ledger

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// watchedJobs holds the jobs that were unfinished at the last check, and that OnEnd has not reported since.
type watchedJobs map[topology.Offset]bool

func (w watchedJobs) wake(_ string, from, to topology.Offset) {
	maps.DeleteFunc(w, func(offset topology.Offset, _ bool) bool { return from <= offset && offset < to })
}

// checkEndings requires a report for each job that has finished since its last call.
func (w *world) checkEndings() {
	for _, job := range w.q().Jobs(w.records) {
		if job.State.IsFinished() && w.q().IsKnownUnfinished(job.Offset) {
			w.t.Fatalf("job %d is %s, but its callers would wait", job.Offset, job.State)
		}
		if !job.State.IsFinished() {
			w.watched[job.Offset] = true
		} else if w.watched[job.Offset] {
			w.t.Fatalf("job %d is %s, but its end was not reported", job.Offset, job.State)
		}
	}
}

// The models check the endings of single jobs.
func TestQ12DroppedJobsAreReported(t *testing.T) {
	for name, drop := range map[string]func(*world){
		"a forward seek": func(w *world) {
			d := *w.q().Definition
			d.Revision, d.Skip, d.Start = 2, 2, 3
			w.m.Define(w.now, &d)
		},
		"a reset": func(w *world) {
			d := *w.q().Definition
			d.Revision, d.Reset, d.Start = 2, 2, 3
			w.m.Define(w.now, &d)
		},
		"deleted records": func(w *world) { w.q().Trim(Log{Start: 3}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, `{"ordering":"key"}`)
			w.produce(1, time.Hour)
			w.produce(1, 0)
			w.receive()
			w.produceMany(2, 2, 0)
			w.checkEndings()
			drop(w)
			w.check(w.q().Job(w.records[2]).State.IsFinished(), "the unread job was not dropped")
			w.checkEndings()
		})
	}
}

func TestQ12ShownEndingsSurviveAFailover(t *testing.T) {
	for state, end := range map[topology.QueueState]func(*world, delivery){
		topology.StateAcked: func(w *world, d delivery) { w.q().StageAcks([]Ref{d.Ref}) },
		topology.StateDead:  func(w *world, _ delivery) { w.advance(time.Minute) },
	} {
		t.Run(string(state), func(t *testing.T) {
			w := newWorld(t, `{"maxDeliveries":1,"deadLetterTopic":""}`)
			w.produce(0, 0)
			d := w.receive(0)[0]
			end(w, d)
			w.q().StoreEndings()
			w.failover()
			w.settle(d, core.VerdictExtend)
			got := w.q().Job(w.records[0]).State
			w.check(got == state, fmt.Sprintf("the job is %s after the failover", got))
		})
	}
}
