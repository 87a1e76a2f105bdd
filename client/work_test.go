package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

// queueFake is a queue at feature level 6 behind a proxy. By default each receive delivers a job, and
// each other request succeeds.
type queueFake struct {
	// intercept gets the last segment of the path and the request's number for it, from 1. It reports
	// whether it has responded.
	intercept func(w http.ResponseWriter, verb string, n int) bool

	mu     sync.Mutex
	bodies map[string][]string // by verb
}

func fakeJobs(receipts ...string) string {
	var jobs []string
	for _, receipt := range receipts {
		jobs = append(jobs, fmt.Sprintf(`{"receipt":%q,"topic":"t","deliveries":1}`, receipt))
	}
	return "[" + strings.Join(jobs, ",") + "]"
}

func (f *queueFake) requests(verb string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.bodies[verb])
}

// workOnce runs a worker until it has reported one job.
func (f *queueFake) workOnce(t *testing.T, cfg Config, handler func(context.Context, *Job) error) {
	t.Helper()
	f.bodies = map[string][]string{}
	discovery := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: newProduceFake(t, 1).addr(0)})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/queues/") {
			discovery.ServeHTTP(w, r)
			return
		}
		verb := path.Base(r.URL.Path)
		body, _ := io.ReadAll(r.Body) // the test checks it
		f.mu.Lock()
		f.bodies[verb] = append(f.bodies[verb], string(body))
		n := len(f.bodies[verb])
		f.mu.Unlock()

		switch {
		case f.intercept(w, verb, n):
		case verb == "receive":
			fmt.Fprint(w, fakeJobs("r"))
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	t.Cleanup(server.Close)

	cfg.Servers = []string{server.URL}
	cfg.Via = Through // the advertised broker has no queues
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := newTestClient(t, cfg).Work(ctx, WorkConfig{Queue: "q", Topic: "t", MaxJobs: 1}, handler); err != nil {
		t.Fatal(err)
	}
}

func succeed(context.Context, *Job) error { return nil }

func TestWorkOutlastsASlowTransfer(t *testing.T) {
	integration.Test(t)
	const requestTimeout = 2 * time.Second
	f := &queueFake{intercept: func(w http.ResponseWriter, verb string, n int) bool {
		switch {
		case verb == "receive" && n == 1:
			w.Header().Set("Skein-Lease-Ms", "4000")
			for range 25 {
				fmt.Fprint(w, " ")
				w.(http.Flusher).Flush()
				time.Sleep(requestTimeout / 20)
			}
			fmt.Fprint(w, fakeJobs("taken", "slow"))
		case verb == "extend":
			fmt.Fprint(w, `{"lost":["taken"]}`)
		default:
			return false
		}
		return true
	}}
	f.workOnce(t, Config{RequestTimeout: requestTimeout}, func(_ context.Context, job *Job) error {
		if job.Receipt != "slow" {
			t.Errorf("the job %q ran, want only the one whose lease outlasted the transfer", job.Receipt)
		}
		return nil
	})
}

func TestWorkGivesUpASilentTransfer(t *testing.T) {
	over := make(chan struct{})
	defer close(over)
	f := &queueFake{intercept: func(w http.ResponseWriter, verb string, n int) bool {
		if verb != "receive" || n > 1 {
			return false
		}
		w.(http.Flusher).Flush()
		<-over
		return true
	}}
	f.workOnce(t, Config{RequestTimeout: time.Second}, succeed)
}

func TestWorkRepeatsTheHandlersNack(t *testing.T) {
	integration.Test(t)
	for want, settle := range map[string]func(context.Context, *Job) error{
		`"dead":true`:      func(ctx context.Context, j *Job) error { return j.DeadLetter(ctx, "corrupt") },
		`"count":false`:    func(ctx context.Context, j *Job) error { return j.Postpone(ctx, NackOptions{}) },
		`"delay":"1h0m0s"`: func(ctx context.Context, j *Job) error { return j.Nack(ctx, NackOptions{Delay: time.Hour}) },
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			var recovered atomic.Bool
			f := &queueFake{intercept: func(w http.ResponseWriter, verb string, _ int) bool {
				failing := verb == "nack" && !recovered.Load()
				if failing {
					w.WriteHeader(http.StatusBadGateway)
				}
				return failing
			}}
			f.workOnce(t, Config{RequestTimeout: time.Second}, func(ctx context.Context, job *Job) error {
				defer recovered.Store(true)
				return settle(ctx, job)
			})
			nacks := f.requests("nack")
			if last := nacks[len(nacks)-1]; !strings.Contains(last, want) {
				t.Errorf("the broker got %s", last)
			}
		})
	}
}

func TestProxyPageIsNoAck(t *testing.T) {
	for _, page := range []string{"<h1>Maintenance</h1>", `{"status":"maintenance"}`} {
		f := &queueFake{intercept: func(w http.ResponseWriter, verb string, n int) bool {
			first := verb == "ack" && n == 1
			if first {
				fmt.Fprint(w, page)
			}
			return first
		}}
		f.workOnce(t, Config{}, succeed)
		if n := len(f.requests("ack")); n != 2 {
			t.Errorf("after %s, the worker sent %d acks, want 2", page, n)
		}
		f.workOnce(t, Config{}, func(ctx context.Context, job *Job) error {
			err := job.Ack(ctx)
			if !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("after %s, Ack returned %v, want an unknown outcome", page, err)
			}
			return err
		})
	}
}

func TestWorkOutlastsAProxyWhileItsTopicIsMissing(t *testing.T) {
	f := &queueFake{intercept: func(w http.ResponseWriter, verb string, n int) bool {
		switch {
		case verb == "receive" && n == 1:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
		case verb == "receive" && n == 2:
			http.Error(w, "no route", http.StatusForbidden)
		default:
			return false
		}
		return true
	}}
	f.workOnce(t, Config{}, succeed)
}
