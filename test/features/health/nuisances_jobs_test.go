//go:build integration

package health

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// jobNuisances returns the nuisances that one job or one queue causes.
func jobNuisances() []nuisance {
	return []nuisance{
		crashingJob("crashing-job"),
		besideAHungJob(crashingJob("crashing-job-beside-a-hung-one")),
		killedWorker("killed-worker", 16),
		besideAHungJob(killedWorker("killed-worker-with-a-hung-job", 1)),
		jobsThatIgnoreTheirTimeout(),
		growthBeforeReminders("key", 1),
		growthBeforeReminders("latest", 60),
		readerAttachesAQueue(),
	}
}

// shortLease keeps the wait for the jobs of a killed worker within patience.
const shortLease = 3 * time.Second

// atLeast checks a count of the nuisance's own work.
func atLeast(want int, what string, count *atomic.Int32) check {
	return func(*scene) error {
		if got := int(count.Load()); got < want {
			return fmt.Errorf("%d of %d %s", got, want, what)
		}
		return nil
	}
}

func (s *scene) cancelJob(queue, id string) {
	s.t.Helper()
	s.do(fmt.Sprintf("POST /v1/queues/%s/jobs/%s/cancel?force=true", queue, id), "")
}

// crashingJob kills each process that runs it, as when it runs out of memory.
func crashingJob(name string) nuisance {
	const (
		maxCrashes = 6
		// A new leader does not count the crash of a worker that it has never heard from.
		uncounted    = 4
		restartDelay = 10 * time.Second
	)
	var crashes atomic.Int32
	return nuisance{
		name: name,
		uses: []string{usesWorker},
		setup: func(st *stage) {
			st.worker.Lease = shortLease
			st.restartDelay = restartDelay
		},
		start: func(s *scene) {
			s.onJob(`"crash"`, func(context.Context, *client.Job) error {
				crashes.Add(1)
				s.worker().kill()
				return nil
			})
			s.enqueue(`"crash"`, "")
		},
		lasts: maxCrashes * restartDelay,
		waits: map[string]time.Duration{goWorker: (maxCrashes + uncounted) * restartDelay}, // it has no process meanwhile
		named: shows("GET /v1/queues/"+goWorker+"/dead-letters/errors", "may crash its worker"),
		cure:  func(s *scene) { s.do("POST /v1/queues/"+goWorker+"/dead-letters/discard", `{"all":true}`) },
		caughtUp: func(s *scene) error {
			if n := crashes.Load(); n > maxCrashes && s.isAlone {
				return fmt.Errorf("the job has crashed %d workers", n)
			}
			return nil
		},
	}
}

// killedWorker is killed once, while it runs long jobs that have failed twice before.
func killedWorker(name string, jobs int) nuisance {
	var started, finished atomic.Int32
	return nuisance{
		name: name,
		uses: []string{usesWorker},
		setup: func(st *stage) {
			st.worker.Lease = shortLease
			st.worker.Concurrency = jobs + 1
		},
		start: func(s *scene) {
			s.onJob(`"long"`, func(ctx context.Context, job *client.Job) error {
				if job.Deliveries <= 2 {
					return errors.New("a service is down")
				}
				started.Add(1)
				if wait.Sleep(ctx, 8*time.Second) {
					finished.Add(1)
				}
				return ctx.Err()
			})
			for range jobs {
				s.enqueue(`"long"`, "")
			}
			s.expect("the third deliveries", atLeast(jobs, "jobs have started", &started))
			s.worker().kill()
		},
		lasts:    20 * time.Second,
		caughtUp: atLeast(jobs, "long jobs have finished", &finished),
	}
}

// besideAHungJob adds a job that takes one more slot of goWorker until it is canceled.
func besideAHungJob(n nuisance) nuisance {
	var id string
	both := n
	both.setup = func(st *stage) {
		n.setup(st)
		st.worker.Concurrency = max(st.worker.Concurrency, 1) + 1
	}
	both.start = func(s *scene) {
		s.onJob(`"hung"`, func(ctx context.Context, _ *client.Job) error {
			<-ctx.Done()
			return ctx.Err()
		})
		id = s.enqueue(`"hung"`, "")
		n.start(s)
	}
	both.named = func(s *scene) error {
		err := shows("GET /v1/queues/"+goWorker+"/jobs?state=leased", id, s.worker().host)(s)
		if err == nil && n.named != nil {
			return n.named(s)
		}
		return err
	}
	both.cure = func(s *scene) {
		s.cancelJob(goWorker, id)
		if n.cure != nil {
			n.cure(s)
		}
	}
	return both
}

// jobsThatIgnoreTheirTimeout block until their process ends, as on a socket without a deadline.
func jobsThatIgnoreTheirTimeout() nuisance {
	const jobs = 50
	var first *process
	var ids []string
	return nuisance{
		name: "jobs-that-ignore-their-timeout",
		uses: []string{usesWorker},
		setup: func(st *stage) {
			st.worker.Concurrency = jobs + 1
			st.worker.JobTimeout = time.Second
		},
		start: func(s *scene) {
			first = s.worker()
			s.onJob(`"blocked"`, func(context.Context, *client.Job) error {
				<-s.worker().ctx.Done()
				return nil
			})
			for range jobs {
				ids = append(ids, s.enqueue(`"blocked"`, ""))
			}
		},
		lasts: 40 * time.Second,
		// Before each restart, the worker waits 7 s for the jobs that it has just started.
		waits: map[string]time.Duration{goWorker: 10 * time.Second},
		named: func(*scene) error {
			return contains("the worker's log", first.log.String(), "Work has returned", "100 handlers ignore")
		},
		cure: func(s *scene) {
			for _, id := range ids {
				s.cancelJob(goWorker, id)
			}
		},
	}
}

// growthBeforeReminders adds a partition to the topic of an ordered queue, whose keyed jobs are due in a month.
func growthBeforeReminders(ordering string, reminders int) nuisance {
	const growth = "PATCH /v1/topics/" + orderedTopic
	oneMore := fmt.Sprintf(`{"partitions":%d}`, sharedPartitions+1)
	var ids []string
	var response nodetest.Response
	return nuisance{
		name: "growth-with-ordering-" + ordering,
		uses: []string{usesQuorum, orderedTopic}, // a growth needs every broker
		prepare: func(s *scene) {
			s.do("DELETE /v1/queues/"+orderedWorker, "")
			s.do("PUT /v1/queues/"+orderedWorker, fmt.Sprintf(`{"topics":[%q],"ordering":%q}`, orderedTopic, ordering))
		},
		start: func(s *scene) {
			for key := range reminders {
				ids = append(ids, s.enqueueOn(orderedTopic, `"reminder"`, fmt.Sprint("delay=30d&partitionKey=", key)))
			}
			response = s.operator.Do(growth, oneMore)
		},
		lasts: 20 * time.Second,
		named: func(*scene) error {
			return contains("the error", response.Body, orderedWorker, "cancel", "keepKeyOrder")
		},
		cure: func(s *scene) {
			for _, id := range ids {
				s.cancelJob(orderedWorker, id)
			}
			s.do(growth, oneMore)
		},
	}
}

// readerAttachesAQueue may only read the schedule's topic. Its queue would keep the records beyond
// their retention, on disks that are short already.
func readerAttachesAQueue() nuisance {
	var response nodetest.Response
	return nuisance{
		name:  "reader-attaches-a-queue",
		uses:  []string{usesDisk, ticksTopic, usesAccounts},
		setup: (*stage).withAccounts,
		prepare: func(s *scene) {
			s.addUser("reader")
			s.allow("reader", "read", "topic", ticksTopic)
			s.allow("reader", "all", "group", "curious")
			s.do("PATCH /v1/topics/"+ticksTopic, `{"config":`+shortRetention+`}`)
			for broker := range s.Size() {
				s.fillWithOtherFiles(broker)
			}
		},
		start: func(s *scene) {
			response = s.operator.Do("POST /v1/queues/curious/receive?topic="+ticksTopic, "", as("reader")...)
		},
		lasts: 20 * time.Second,
		named: func(*scene) error { return contains("the error", response.Body, "declare the queue") },
		caughtUp: func(s *scene) error {
			topic := nodetest.Decode[core.TopicInfo](s.t, s.do("GET /v1/topics/"+ticksTopic, ""))
			if topic.Logs[0].Start == 0 {
				return errors.New("retention has deleted no tick")
			}
			return nil
		},
	}
}
