//go:build integration

package queues_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/queues"
)

func TestSeekCountsJobsThatAreStoredMeanwhile(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 1).Broker(0), t}
		f.Create("jobs", 1)
		f.change(core.QueueChange{AddTopics: []string{"jobs"}})
		f.add(0, "a", "b", "c")
		f.must(f.settle(core.Settlement{}, f.receive("a", "b", "c")[1:]...))

		synctest.Wait() // the service is idle
		service := f.Core.Queues.(*queues.Service)
		service.AroundPlanSeek(func() { f.add(0, "new") })

		request := topology.SeekRequest{Topic: "jobs", To: topology.SeekLatest, DryRun: true}
		changes, err := f.Core.GroupAdmin.SeekGroup(t.Context(), core.Caller{}, "q", request)
		f.must(err)
		c := changes[0]
		const skipped = 2 // "a", and the job that was stored before the target was resolved
		if c.To != 4 || c.MaxSkipped < skipped || c.MaxRepeated != 0 {
			t.Errorf("got %+v, want a seek to offset 4 that may skip %d jobs and repeats none", c, skipped)
		}
	})
}

// seekToNow returns a seek to the time of the call.
func seekToNow() topology.SeekRequest {
	time.Sleep(time.Second)
	return topology.SeekRequest{Topic: "jobs", To: topology.SeekTime, Time: time.Now().Format(time.RFC3339Nano)}
}

func (f fixture) addDelayed(partition int, value string) {
	headers := []client.Header{{Name: topology.HeaderDelay, Value: []byte("10m")}}
	f.Add("jobs", partition, client.Record{Key: []byte(value[:1]), Value: []byte(value), Headers: headers})
}

func (f fixture) cancel(partition topology.Partition, offset topology.Offset) {
	f.t.Helper()
	id := topology.JobID{Topic: "jobs", Partition: partition, Offset: offset}
	_, err := f.Core.Jobs.CancelJob(f.t.Context(), core.Caller{}, "q", id, false)
	f.must(err)
}

// seek expects r to repeat so many jobs, and to skip none.
func (f fixture) seek(r topology.SeekRequest, want int64) {
	f.t.Helper()
	changes, err := f.Core.GroupAdmin.SeekGroup(f.t.Context(), core.Caller{}, "q", r)
	f.must(err)
	var repeated int64
	for _, c := range changes {
		repeated += c.MaxRepeated
		if c.MaxSkipped > 0 || c.To > *c.From {
			f.t.Errorf("the seek skips jobs: %+v", c)
		}
	}
	if repeated != want {
		f.t.Errorf("the seek repeats %d jobs, want %d", repeated, want)
	}
}

func TestQ15SeekToTimeRepeatsOnlyFinishedJobs(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 3).Broker(0), t}
		f.Create("jobs", 3)
		f.change(core.QueueChange{AddTopics: []string{"jobs"}})
		f.addDelayed(0, "early reminder")
		f.add(1, "old")
		f.must(f.settle(core.Settlement{}, f.receive("old")...))

		request := seekToNow()
		for p, value := range []string{"a", "b", "c"} {
			f.add(p, value)
		}
		f.must(f.settle(core.Settlement{}, f.receiveAll("a", "b", "c")...))
		f.add(2, "canceled")
		f.cancel(2, 1)
		f.addDelayed(1, "late reminder")
		f.add(0, "failed")
		f.must(f.settle(core.Settlement{Verdict: core.VerdictNack, Delay: new(10 * time.Minute)}, f.receive("failed")...))
		f.add(2, "running")
		running := f.receive("running")

		preview := request
		preview.DryRun = true
		f.seek(preview, 3)
		f.receive()
		request.To = "Time" // as any target may be spelled
		f.seek(request, 3)
		f.must(f.settle(core.Settlement{}, running...))
		f.must(f.settle(core.Settlement{}, f.receiveAll("a", "b", "c")...))
		f.receive()

		time.Sleep(11 * time.Minute)
		for _, j := range f.receiveAll("early reminder", "failed", "late reminder") {
			if j.value == "failed" && j.deliveries != 2 {
				t.Errorf("the failed job has %d deliveries, want 2", j.deliveries)
			}
		}
	})
}

// receiveAll is like receive for jobs that several brokers have.
func (f fixture) receiveAll(want ...string) (all []job) {
	f.t.Helper()
	var got []string
	for range want {
		jobs, err := f.tryReceive(f.t.Context(), 1, 20*time.Second, nil)
		f.must(err)
		all = append(all, jobs...)
	}
	for _, j := range all {
		got = append(got, j.value)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		f.t.Fatalf("received %q, want %q", got, want)
	}
	return all
}

func TestQ15SeekToTimeKeepsKeyOrderAcrossAGrowth(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 3).Broker(0), t}
		f.Do("POST /v1/topics", `{"name":"jobs","partitions":1,"config":{"keepKeyOrder":true}}`, nil)
		f.change(core.QueueChange{AddTopics: []string{"jobs"}, Settings: []byte(`{"ordering":"key"}`)})
		f.addDelayed(0, "reminder")
		f.cancel(0, 0)
		request := seekToNow()
		f.add(0, "a1", "a2")
		f.Do("PATCH /v1/topics/jobs", `{"partitions":2}`, nil)
		f.add(1, "a3")
		runInOrder := func() {
			for _, value := range []string{"a1", "a2", "a3"} {
				jobs := f.receive(value)
				time.Sleep(time.Second)
				f.receive()
				f.must(f.settle(core.Settlement{}, jobs...))
			}
		}
		runInOrder()
		f.seek(request, 3)
		runInOrder()

		f.add(1, "a4")
		f.receive("a4")
		_, err := f.Core.GroupAdmin.SeekGroup(t.Context(), core.Caller{}, "q", request)
		if !errors.Is(err, core.ErrQueueInUse) {
			t.Errorf("a seek beside a leased job: got %v", err)
		}
		request.Force = true
		f.seek(request, 3)
		runInOrder()
		f.receive("a4")
	})
}
