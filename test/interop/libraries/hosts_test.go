//go:build cluster

package libraries

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// testHosts runs the packages inside the programs that usually host them.
func (p *project) testHosts(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	tool := func(name string) string { return filepath.Join(p.npm, "node_modules", ".bin", name) }
	for _, host := range []struct {
		name    string
		check   func(*scene)
		program []string
	}{
		{"node-server", serverEndsAfterJob, []string{"SERVE=1", "node", "scenario.js"}},
		{"node-server-with-execa", serverEndsAfterJob, []string{"SERVE=1", "SIGNAL_EXIT=1", "node", "scenario.js"}},
		{"node-blocking-in-turn", blockingInTurn, []string{"node", "scenario.js"}},
		{"node-blocked-for-good", blockedForGood, []string{"node", "scenario.js"}},
		{"closed-terminal", closedTerminal, append([]string{"env", "--default-signal=HUP"}, workerPrograms(t)["command"]...)},
		{"node-hung-handler", endsDespiteHungHandler, []string{"node", "scenario.js"}},
		{"gunicorn", preforkedServer, []string{"HOME=" + t.TempDir(), "python3", "-m", "gunicorn", "--preload", "--workers=3", "--threads=4", "--bind=127.0.0.1:0", "hosts:wsgi()"}},
		{"uvicorn", serverEndsAfterJob, []string{"python3", "-m", "uvicorn", "--host=127.0.0.1", "--port=0", "hosts:asgi"}},
		{"exiting-handler", serverEndsAfterJob, []string{"EXIT_AT_SIGTERM=1", "python3", "scenario_worker.py"}},
		{"multiprocessing", processPools, []string{"python3", "hosts.py"}},
		{"npm-start", npmStart, []string{"SIGNAL_EXIT=1", "npm", "--script-shell=bash", "start"}},
		{"jest", succeeds, []string{tool("jest"), "--no-watchman", "--cacheDirectory=" + t.TempDir(), "--rootDir=commonjs"}},
		{"tsc-commonjs", succeeds, []string{tool("tsc"), "--strict", "--noEmit", "--skipLibCheck", "--target", "es2025", "--module", "commonjs", "commonjs/user.ts"}},
		{"tsc-node16", succeeds, []string{tool("tsc"), "--strict", "--noEmit", "--skipLibCheck", "--module", "node16", "commonjs/user.ts"}},
		{"tracing-python", tracing("python", "recipe.py"), []string{"python3", "tracing.py"}},
		{"tracing-typescript", tracing("js", "recipe.js"), []string{"node", "tracing.js"}},
	} {
		t.Run(host.name, func(t *testing.T) {
			t.Parallel()
			host.check(p.newScene(t, b, host.program))
		})
	}
}

func succeeds(s *scene) { s.start().wantSuccess(s.T) }

// One SIGTERM ends both the worker and its host, after the running job.
func serverEndsAfterJob(s *scene) {
	finishesJob(s, func(w worker) { check(s.T, w.cmd.Process.Signal(syscall.SIGTERM)) })
}

// A handler that has timed out, but still holds a timer or socket, does not keep the process alive.
func endsDespiteHungHandler(s *scene) {
	s.create(`"retryDelay":"1h"`, "linger")
	w := s.start("STOP_TIMEOUT=0.2")
	w.awaitOutput("start linger")
	check(s.T, w.cmd.Process.Signal(syscall.SIGTERM))
	s.awaitNoProcess()
	s.wantCounts(counts{Backlog: 1})
}

// Jobs that block the event loop one after another neither time out nor lose their leases, although
// together they take longer than both.
func blockingInTurn(s *scene) {
	const jobs = 8
	s.create(`"lease":"4s","maxDeliveries":1`, slices.Repeat([]string{"compute"}, jobs)...)
	w := s.start(fmt.Sprint("CONCURRENCY=", jobs), "JOB_TIMEOUT=3")
	w.Await("the jobs end", func() bool { return s.counts().Backlog == 0 })
	s.wantCounts(counts{Acked: jobs})
}

// A handler that blocks the event loop beyond its timeout loses its job.
func blockedForGood(s *scene) {
	s.create(`"lease":"2s","maxDeliveries":1`, "block")
	w := s.start("JOB_TIMEOUT=1")
	s.awaitCounts(w, counts{Dead: 1})
}

// A closing terminal sends SIGHUP more than once. No command outlives its worker.
func closedTerminal(s *scene) {
	s.create(`"lease":"1h"`, "hang")
	w := s.start()
	w.awaitOutput("start hang")
	harness.Eventually(s, timeout, "the worker exits", func() bool {
		return w.cmd.Process.Signal(syscall.SIGHUP) == os.ErrProcessDone
	})
	s.awaitNoProcess()
}

// The worker gets a Ctrl-C twice: from the terminal and from npm.
func npmStart(s *scene) {
	finishesJob(s, func(w worker) { w.signalGroup(s.T, syscall.SIGINT) })
}

func finishesJob(s *scene, signal func(worker)) {
	s.create(`"lease":"1h"`, "wait")
	w := s.start()
	w.awaitOutput("start wait")
	signal(w)
	w.awaitOutput("finishing the running jobs")
	s.openGate()
	s.awaitNoProcess()
	s.wantCounts(counts{Acked: 1})
}

// Each request gets the offset of its own record.
func preforkedServer(s *scene) {
	w := s.start()
	w.awaitOutput("Booting worker")
	url := regexp.MustCompile(`Listening at: (\S+)`).FindStringSubmatch(w.Output())[1]
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
	offsets := make([]string, 100)
	var requests sync.WaitGroup
	for n := range offsets {
		requests.Go(func() {
			res, err := web.Get(fmt.Sprint(url, "/", n))
			if err != nil {
				s.Error(err)
				return
			}
			defer res.Body.Close()
			body, _ := io.ReadAll(res.Body) // it is checked below
			offsets[n] = string(body)
		})
	}
	requests.Wait()
	w.stop(s.T, syscall.SIGTERM)

	records := s.broker.ReadAll(s, s.queue, 1)[0]
	if len(records) != len(offsets) {
		s.Errorf("%d records are stored for %d requests", len(records), len(offsets))
	}
	for _, r := range records {
		n, err := strconv.Atoi(string(r.Value))
		check(s.T, err)
		if offsets[n] != fmt.Sprint(r.Offset) {
			s.Errorf("request %d got %q, but its record is at %d", n, offsets[n], r.Offset)
		}
	}
}

func processPools(s *scene) {
	s.create(`"maxDeliveries":1`, "pools")
	w := s.start()
	w.Await("the job ends", func() bool { return s.counts().Backlog == 0 })
	s.wantReason("from a child")
}

// tracing saves a language's recipe in docs/libraries/tracing.md as a module, which the scene's program tests.
func tracing(language, module string) func(*scene) {
	return func(s *scene) {
		page, err := os.ReadFile("../../../docs/libraries/tracing.md")
		check(s.T, err)
		recipe := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(string(page))[1]
		check(s.T, os.WriteFile(filepath.Join(s.project.dir, module), []byte(recipe), 0o644))
		succeeds(s)
	}
}
