//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// scenarios run against every worker. The slowest are first.
var scenarios = []struct {
	name string
	run  func(*scene)
}{
	{"crash", crash},
	{"hang", hang},
	{"blocked runtime", blockedRuntime},
	{"deleted queue", deletedQueue},
	{"lost lease", lostLease},
	{"forced cancel", forcedCancel},
	{"proxy errors", proxyErrors},
	{"wrong certificate", wrongCertificate},
	{"wrong CA", wrongCA},
	{"default port", defaultPort},
	{"failure", loggedFailure("fail")},
	{"abrupt failure", loggedFailure("panic")},
	{"new queue", newQueue},
	{"stop", gracefulStop},
	{"stop timeout", stopTimeout},
	{"stop with one delivery", stopWithOneDelivery},
	{"second signal", secondSignal},
	{"postpone", postpone},
	{"priorities", priorities},
	{"shared requests", sharedRequests},
}

func (p *project) testScenarios(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	// The scenarios mostly wait, so t.Parallel would run too few at a time.
	slots := make(chan struct{}, 15)
	var running sync.WaitGroup
	for _, scenario := range scenarios {
		for name, program := range workerPrograms(t) {
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				t.Run(scenario.name+"/"+name, func(t *testing.T) {
					scenario.run(p.newScene(t, b, program))
				})
			})
		}
	}
	running.Wait()
}

// A job that kills its worker is the only one to be dead-lettered.
func crash(s *scene) {
	s.create(`"lease":"3s","maxDeliveries":3`, "slow", "crash", "slow", "slow")
	w := s.start("CONCURRENCY=4")
	harness.Eventually(s, timeout, "all jobs are settled", func() bool {
		select {
		case <-w.Done():
			w = s.start("CONCURRENCY=4")
		default:
		}
		c := s.counts()
		return c.Acked+c.Dead == 4
	})
	s.wantCounts(counts{Acked: 3, Dead: 1})
}

// A handler that ignores its timeout does not stop the queue.
func hang(s *scene) {
	s.create(`"retryDelay":"1h"`, "hang", "ok")
	w := s.start("JOB_TIMEOUT=2")
	s.awaitCounts(w, counts{Acked: 1, Delayed: 1})
	s.wantReason("timed out after 2s")
}

// The worker keeps the queue's lease while a handler blocks its thread or event loop.
func blockedRuntime(s *scene) {
	s.create(`"lease":"4s","maxDeliveries":1`, "block")
	w := s.start()
	w.awaitOutput("start block")
	first := s.entry().Due
	w.Await("the first lease is over", func() bool { return s.entry().Due.Sub(first).Seconds() > 4 })
	s.openGate()
	s.awaitCounts(w, counts{Acked: 1})
}

func deletedQueue(s *scene) {
	s.create(`"lease":"30s"`, "ok")
	w := s.start()
	s.awaitCounts(w, counts{Acked: 1})
	s.call(http.StatusNoContent, "DELETE", "", "")
	w.awaitOutput("waiting until it is back")
	before := s.requests("receive")
	w.Await("it asks again", func() bool { return s.requests("receive") > before+2 })
	s.call(http.StatusNotFound, "GET", "", "")

	s.create(`"from":"latest"`, "slow")
	s.awaitCounts(w, counts{Acked: 1})
	if n := strings.Count(w.Output(), "start ok"); n != 1 {
		s.Errorf("the finished job ran %d times", n)
	}
}

func lostLease(s *scene) {
	s.create(`"lease":"4s"`, "wait")
	w := s.start()
	w.awaitOutput("start wait ")
	_, rest, _ := strings.Cut(w.Output(), "start wait ")
	s.call(http.StatusNoContent, "POST", "/nack?dead=true&receipt="+strings.Fields(rest)[0], "")
	w.awaitOutput("handler canceled")
	s.produce("ok")
	s.awaitCounts(w, counts{Acked: 1, Dead: 1})
}

// A running job names its worker, whose handler learns of a forced cancel.
func forcedCancel(s *scene) {
	s.create(`"lease":"4s"`, "wait")
	w := s.start()
	w.awaitOutput("start wait ")
	_, rest, _ := strings.Cut(w.Output(), "start wait ")
	id := strings.Fields(rest)[1]
	var job struct{ ID, Worker string }
	s.broker.MustJSON(s, &job, "GET", harness.AdminPort, "/v1/queues/"+s.queue+"/jobs/"+id, "")
	host, err := os.Hostname()
	check(s.T, err)
	if want := fmt.Sprint(host, ":", w.cmd.Process.Pid); job.ID != id || job.Worker != want {
		s.Errorf("the job is %+v, want the id %s and the worker %s", job, id, want)
	}

	s.call(http.StatusOK, "POST", "/jobs/"+id+"/cancel?force=true", "")
	w.awaitOutput("handler canceled")
	s.produce("ok")
	s.awaitCounts(w, counts{Acked: 1})
}

// An urgent job overtakes the backlog of a busy worker.
func priorities(s *scene) {
	urgent := s.queue + ".urgent"
	s.broker.CreateTopic(s, urgent, 1, "")
	s.create(`"lease":"1h"`, "wait", "ok", "ok")
	w := s.start("TOPICS=" + urgent + "," + s.queue)
	w.awaitOutput("start wait")
	s.broker.Must(s, http.StatusOK, "POST", harness.AdminPort, "/v1/topic/"+urgent+"/messages", "block")
	s.openGate()
	s.awaitCounts(w, counts{Acked: 4})
	started := regexp.MustCompile(`start \w+`).FindAllString(w.Output(), -1)
	if got := strings.Join(started, ", "); got != "start wait, start block, start ok, start ok" {
		s.Errorf("the order is: %s", got)
	}
}

// Neither a result nor the worker is lost to responses that are not a broker's.
func proxyErrors(s *scene) {
	s.create(`"lease":"1h"`, "wait")
	w := s.start("CONCURRENCY=2")
	w.awaitOutput("start wait")
	for _, status := range []int32{404, 403, 502, 200} {
		s.proxyStatus.Store(status)
		receives := s.requests("receive")
		acks := s.requests("ack")
		s.openGate()
		w.Await(fmt.Sprint("it gets status ", status), func() bool {
			return s.requests("receive") > receives && s.requests("ack") > acks
		})
	}
	s.proxyStatus.Store(0)
	s.produce("ok")
	s.awaitCounts(w, counts{Acked: 2})
}

// Neither a result nor the worker is lost while a proxy shows the wrong certificate.
func wrongCertificate(s *scene) {
	front := startTLSFront(s.T, "127.0.0.1:0", proxyTo(s.broker))
	s.create(`"lease":"4s"`, "wait")
	w := s.start(append(front.env, "CONCURRENCY=2")...)
	w.awaitOutput("start wait")
	front.showUntrusted(w, s.openGate)
	s.produce("ok")
	s.awaitCounts(w, counts{Acked: 2})
}

// A worker that has never reached a broker reports the certificate. All but Go's then end.
func wrongCA(s *scene) {
	front := startTLSFront(s.T, "127.0.0.1:0", proxyTo(s.broker))
	front.isUntrusted.Store(true)
	w := s.start(front.env...)
	if strings.HasSuffix(s.Name(), "/go") {
		w.awaitOutput("certificate")
		return
	}
	<-w.Done()
	if w.cmd.ProcessState.Success() || !strings.Contains(strings.ToLower(w.Output()), "cert") {
		s.Errorf("the worker ended with %v, and printed:\n%s", w.cmd.ProcessState, w.Output())
	}
}

// A proxy's route for a name need not match NAME:443.
func defaultPort(s *scene) {
	host := harness.FreeHost(s)
	proxy := proxyTo(s.broker)
	front := startTLSFront(s.T, host+":443", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != host {
			s.Errorf("%s has the Host %s", r.URL, r.Host)
		}
		proxy.ServeHTTP(w, r)
	}))
	s.create(`"lease":"1h"`, "ok")
	w := s.start(append(front.env, "SKEIN_URL=https://"+host)...)
	s.awaitCounts(w, counts{Acked: 1})
}

// A worker whose program has configured no logging shows why a job failed.
func loggedFailure(job string) func(*scene) {
	return func(s *scene) {
		s.create(`"retryDelay":"1h"`, job)
		w := s.start()
		s.awaitCounts(w, counts{Delayed: 1})
		w.awaitOutput("out of paper")
	}
}

// A mistyped name creates a queue, which runs the topic's finished jobs again.
func newQueue(s *scene) {
	s.produce("ok")
	w := s.start()
	w.Await("it reports the new queue", func() bool { return strings.Contains(strings.ToLower(w.Output()), "created") })
}

// Ctrl-C, which signals the whole process group, lets the running job finish.
func gracefulStop(s *scene) {
	s.create(`"lease":"4s"`, "wait", "ok")
	w := s.start()
	w.awaitOutput("start wait")
	w.signalGroup(s.T, syscall.SIGINT)
	before := s.requests("extend")
	w.Await("it still extends the lease", func() bool { return s.requests("extend") > before+1 })
	s.openGate()
	w.wantSuccess(s.T)
	s.wantCounts(counts{Acked: 1, Backlog: 1})
}

// An interrupted job keeps its only delivery, and is due at once.
func stopTimeout(s *scene) {
	s.create(`"maxDeliveries":2,"retryDelay":"1h"`, "wait")
	w := s.start("STOP_TIMEOUT=0.2")
	w.awaitOutput("start wait")
	w.stop(s.T, syscall.SIGTERM)
	s.wantCounts(counts{Backlog: 1}) // a counted nack would delay it
	s.awaitNoProcess()
}

func stopWithOneDelivery(s *scene) {
	s.create(`"maxDeliveries":1`, "wait")
	w := s.start("STOP_TIMEOUT=0.2")
	w.awaitOutput("start wait")
	w.stop(s.T, syscall.SIGTERM)
	harness.Eventually(s, timeout, "the job is dead", func() bool { return s.counts() == counts{Dead: 1} })
}

func secondSignal(s *scene) {
	s.create(`"lease":"1h"`, "hang")
	w := s.start()
	w.awaitOutput("start hang")
	harness.Eventually(s, timeout, "the worker exits", func() bool {
		return w.cmd.Process.Signal(syscall.SIGTERM) == os.ErrProcessDone
	})
	s.awaitNoProcess()
	s.wantCounts(counts{Backlog: 1})
}

func postpone(s *scene) {
	s.create(`"maxDeliveries":1`, "postpone")
	w := s.start()
	w.Await("the job is postponed twice", func() bool { return strings.Count(w.Output(), "start postpone") > 2 })
	s.openGate()
	s.awaitCounts(w, counts{Acked: 1})
}

// The receives of a busy worker carry its acks, and lease no job that must wait for a slot.
func sharedRequests(s *scene) {
	const jobs = 20
	s.create(`"lease":"1h"`, strings.Fields(strings.Repeat("ok ", jobs)+"wait ok")...)
	w := s.start()
	w.awaitOutput("start wait")
	s.wantCounts(counts{Acked: jobs, Backlog: 2})
	if acks := s.requests("ack"); acks > jobs/2 {
		s.Errorf("%d acks had a request of their own", acks)
	}
	s.call(http.StatusOK, "POST", "/receive?topic="+s.queue, "")
	s.openGate()
	s.awaitCounts(w, counts{Acked: jobs + 1, Backlog: 1})
}
