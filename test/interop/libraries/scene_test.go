//go:build cluster

package libraries

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// workerPrograms returns the command of each worker. A handler prints "start VALUE RECEIPT ID", and then
// does what its job's value names:
//
//	ok        return
//	slow      return after a second
//	fail      fail with the error "out of paper"
//	panic     the same, as abruptly as the language allows
//	crash     kill the worker
//	hang      never return, even if canceled
//	wait      return once the file $GATE exists; if canceled, print "handler canceled" and fail
//	block     wait for that file without yielding to an event loop
//	postpone  postpone the job unless that file exists
func workerPrograms(t *testing.T) map[string][]string {
	self, err := os.Executable()
	check(t, err)
	broker, err := harness.Binary()
	check(t, err)
	return map[string][]string{
		"python":     {"python3", "scenario_worker.py"},
		"asyncio":    {"ASYNC=1", "python3", "scenario_worker.py"},
		"typescript": {"node", "scenario.js"},
		"go":         {goWorkerEnv + "=1", self},
		"command":    {"BROKER=" + broker, "sh", "scenario.sh"},
	}
}

// A scene is a queue with a topic of the same name, and a program that reaches it through a proxy.
type scene struct {
	*testing.T
	project *project
	broker  *harness.Broker
	program []string
	queue   string
	gate    string

	proxyURL    string
	proxyStatus atomic.Int32 // unless 0, the proxy itself responds with it
	suspects    atomic.Int32 // responses that have delivered one

	mu   sync.Mutex
	seen map[string]int // requests, by the last segment of their path
}

// proxyTo returns a proxy that responds with a plain 502 while the broker is down.
func proxyTo(b *harness.Broker) http.Handler {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: b.Addr(harness.AdminPort)})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	return proxy
}

func (p *project) newScene(t *testing.T, b *harness.Broker, program []string) *scene {
	s := &scene{T: t, project: p, broker: b, program: program, seen: map[string]int{}}
	s.queue = strings.ReplaceAll(t.Name(), "/", ".")
	s.gate = filepath.Join(t.TempDir(), "gate")
	b.CreateTopic(t, s.queue, 1, "")

	proxy := proxyTo(b)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status := int(s.proxyStatus.Load())
		s.mu.Lock()
		s.seen[path.Base(r.URL.Path)]++
		s.mu.Unlock()
		if status != 0 {
			http.Error(w, "no route", status)
			return
		}
		proxy.ServeHTTP(w, r)
		if w.Header().Get("Skein-Suspect") != "" {
			s.suspects.Add(1)
		}
	}))
	t.Cleanup(server.Close)
	t.Cleanup(s.killProcesses)
	s.proxyURL = server.URL
	return s
}

func (s *scene) start(settings ...string) worker {
	defaults := []string{"SKEIN_URL=" + s.proxyURL, "QUEUE=" + s.queue, "TOPICS=" + s.queue, "GATE=" + s.gate, "CONCURRENCY=1", "JOB_TIMEOUT=3600", "STOP_TIMEOUT=3600"}
	return s.project.start(s.T, slices.Concat(defaults, settings, s.program)...)
}

// processes returns the programs of this scene and their descendants, which inherit its unique gate.
func (s *scene) processes() (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, file := range files {
		if dir, _ := os.Readlink(file); dir != s.project.dir {
			continue
		}
		process := filepath.Dir(file)
		environment, _ := os.ReadFile(process + "/environ") // it may have exited
		if bytes.Contains(environment, []byte("GATE="+s.gate)) {
			pid, err := strconv.Atoi(filepath.Base(process))
			check(s.T, err)
			pids = append(pids, pid)
		}
	}
	return pids
}

func (s *scene) killProcesses() {
	for _, pid := range s.processes() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
	}
}

func (s *scene) awaitNoProcess() {
	harness.Eventually(s, timeout, "no process is left", func() bool { return len(s.processes()) == 0 })
}

func (s *scene) openGate() { check(s.T, os.WriteFile(s.gate, nil, 0o644)) }

func (s *scene) requests(verb string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen[verb]
}

// call makes a request to the queue.
func (s *scene) call(status int, method, suffix, body string) {
	s.Helper()
	s.broker.Must(s, status, method, harness.AdminPort, "/v1/queues/"+s.queue+suffix, body)
}

func (s *scene) create(settings string, jobs ...string) {
	s.call(http.StatusCreated, "PUT", "", fmt.Sprintf(`{"topics":[%q],%s}`, s.queue, settings))
	s.produce(jobs...)
}

func (s *scene) produce(jobs ...string) {
	s.broker.Must(s, http.StatusOK, "POST", harness.AdminPort, "/v1/topic/"+s.queue+"/messages?split=lines", strings.Join(jobs, "\n"))
}

type counts struct{ Backlog, Delayed, Acked, Dead int }

func (s *scene) counts() (c counts) {
	s.broker.MustJSON(s, &c, "GET", harness.AdminPort, "/v1/queues/"+s.queue, "")
	return c
}

func (s *scene) wantCounts(want counts) {
	s.Helper()
	if got := s.counts(); got != want {
		s.Errorf("the counts are %+v, want %+v", got, want)
	}
}

func (s *scene) awaitCounts(w worker, want counts) {
	s.Helper()
	w.Await(fmt.Sprintf("the counts are %+v", want), func() bool { return s.counts() == want })
}

type entry struct {
	Reason string
	Due    time.Time
}

// entry returns the queue's only unsettled job.
func (s *scene) entry() entry {
	s.Helper()
	var list struct{ Records []entry }
	s.broker.MustJSON(s, &list, "GET", harness.AdminPort, "/v1/queues/"+s.queue+"/records", "")
	if len(list.Records) != 1 {
		s.Fatalf("the unsettled jobs are %+v", list.Records)
	}
	return list.Records[0]
}

func (s *scene) wantReason(text string) {
	s.Helper()
	if got := s.entry().Reason; !strings.Contains(got, text) {
		s.Errorf("the reason is %q, want %q", got, text)
	}
}
