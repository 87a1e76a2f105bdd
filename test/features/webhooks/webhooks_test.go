//go:build cluster

package webhooks

import (
	"bufio"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	oldSecret = "whsec_dGhlIGZpcnN0IHRlc3Qgc2lnbmluZyBrZXk="
	newSecret = "whsec_dGhlIHNlY29uZCB0ZXN0IHNpZ25pbmcga2V5"
	port      = harness.AdminPort
)

// write replaces a file atomically, as Kubernetes does.
func write(t testing.TB, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
	return path
}

// settings returns the environment of brokers whose webhook "hook" is url.
func settings(t testing.TB, dir, url, more string) map[string]string {
	write(t, dir, "secret", oldSecret)
	file := fmt.Sprintf("webhooks: [{name: hook, url: %q, secret-file: secret, queues: [q], topics: [jobs], %s}]", url, more)
	return map[string]string{"SKEIN_WEBHOOKS_FILE": write(t, dir, "webhooks.yaml", file), "SKEIN_LAG_REFRESH": "200ms", "SKEIN_LAG_STOP_LEAST": "1s"}
}

type status struct {
	Acked, Replaced, Dead int
	Paused                bool
	PushError             string
}

func await(t *testing.T, b *harness.Broker, what string, ok func(status) bool) {
	t.Helper()
	harness.Eventually(t, 2*time.Minute, what, func() bool {
		var s status
		r, err := b.Do("GET", port, "/v1/queues/q", nil)
		return err == nil && r.Status == 200 && json.Unmarshal([]byte(r.Body), &s) == nil && ok(s)
	})
}

func TestLibrariesVerifyRequestsAcrossARotation(t *testing.T) {
	t.Parallel()
	harness.Need(t, "python3")
	packages, dir := harness.Install(t, "python3 -m pip install --no-compile --target . -r requirements.txt", "testdata/requirements.txt"), t.TempDir()
	receiver := exec.CommandContext(t.Context(), "python3", "testdata/receiver.py", write(t, dir, "receiver-secret", oldSecret))
	receiver.Env = append(os.Environ(), "PYTHONPATH="+packages)
	out, _ := receiver.StdoutPipe()
	if err := receiver.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = receiver.Wait() })
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		t.Fatal("the receiver did not start")
	}
	b := harness.Start(t, harness.Options{Env: settings(t, dir, "http://127.0.0.1:"+lines.Text(), "")})
	b.CreateTopic(t, "jobs", 3, "")
	b.Must(t, 201, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"hook","maxDeliveries":1}`)

	for i, secrets := range [][2]string{ // of the broker and of the receiver
		{oldSecret, oldSecret}, {oldSecret + "\n" + newSecret, oldSecret}, {oldSecret + "\n" + newSecret, newSecret}, {newSecret, newSecret},
	} {
		write(t, dir, "secret", secrets[0])
		write(t, dir, "receiver-secret", secrets[1])
		if i%2 == 0 {
			b.Must(t, 200, "POST", port, "/v1/topic/jobs/messages", `{"n":1.50}`, "Content-Type", "application/json",
				"ce-specversion", "1.0", "ce-id", fmt.Sprint(i), "ce-source", "/shop", "ce-type", "order", "ce-subject", "50%25%20caf%C3%A9")
		} else {
			b.Must(t, 200, "POST", port, "/v1/topic/jobs/messages",
				fmt.Sprintf(`{"specversion":"1.0","id":"%d","source":"/shop","type":"order","subject":"50%% café","data":{"n":1.50}}`, i),
				"Content-Type", "application/cloudevents+json")
		}
		await(t, b, "the event is settled", func(s status) bool {
			if s.PushError != "" {
				t.Fatalf("step %d: %s", i, s.PushError)
			}
			return s.Acked == i+1
		})
		if want := fmt.Sprintf(`{"id": "%d", "subject": "50%% caf\u00e9", "data": {"n": 1.5}}`, i); !lines.Scan() || lines.Text() != want {
			t.Fatalf("the receiver got %s, want %s", lines.Text(), want)
		}
	}
	write(t, dir, "receiver-secret", oldSecret)
	b.MustProduce(t, "jobs", "k", "{}")
	await(t, b, "the retired secret no longer verifies", func(s status) bool { return strings.Contains(s.PushError, "401") })
}

func TestPushKeepsToTheQueuesLimits(t *testing.T) {
	t.Parallel()
	const jobs, perSecond, perKey = 40, 20, 2
	var running atomic.Int32
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if n := running.Add(1); n > perKey {
			t.Errorf("%d requests for one key", n)
		}
		time.Sleep(10 * time.Millisecond)
		running.Add(-1)
	}))
	defer receiver.Close()
	b := harness.Start(t, harness.Options{Env: settings(t, t.TempDir(), receiver.URL, "")})
	b.CreateTopic(t, "jobs", 3, "")
	for range jobs {
		b.MustProduce(t, "jobs", "k", "{}")
	}
	began := time.Now()
	b.Must(t, 201, "PUT", port, "/v1/queues/q", fmt.Sprintf(`{"topics":["jobs"],"push":"hook","maxRate":"%d/s","maxPerKey":%d}`, perSecond, perKey))
	await(t, b, "all jobs are pushed", func(s status) bool {
		if elapsed := time.Since(began); float64(s.Acked) > perSecond*(1+elapsed.Seconds()) {
			t.Fatalf("%d jobs were pushed within %v", s.Acked, elapsed)
		}
		return s.Acked == jobs
	})
}

// The jobs that arrive during a request cause one more request.
func TestPushSendsTheLatestJobOfAKey(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 4)
	respond := make(chan struct{})
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a short body fails the comparison
		bodies <- string(body)
		select {
		case <-respond:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(receiver.Close)
	b := harness.Start(t, harness.Options{Env: settings(t, t.TempDir(), receiver.URL, "")})
	b.CreateTopic(t, "jobs", 3, "")
	b.Must(t, 201, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"hook","ordering":"latest"}`)
	b.MustProduce(t, "jobs", "k", "1")
	harness.Eventually(t, 2*time.Minute, "the first request", func() bool { return len(bodies) > 0 })
	for _, value := range []string{"2", "3", "4"} {
		b.MustProduce(t, "jobs", "k", value)
	}
	close(respond)
	await(t, b, "all jobs have ended", func(s status) bool { return s.Acked+s.Replaced == 4 })
	if first, second := <-bodies, <-bodies; first != "1" || second != "4" {
		t.Errorf("the receiver got %s and %s, want 1 and 4", first, second)
	}
}

func TestOnlyTheListedURLIsRequested(t *testing.T) {
	t.Parallel()
	var respond, strays atomic.Int32
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { strays.Add(1) }))
	defer elsewhere.Close()
	receiver := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "hunter2" || r.URL.RawQuery != "key=hunter2" {
			t.Errorf("request for %s with the password %q", r.URL, password)
		}
		w.Header().Set("Location", elsewhere.URL)
		w.WriteHeader(int(respond.Load()))
	}))
	defer receiver.Close()
	dir := t.TempDir()
	write(t, dir, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: receiver.Certificate().Raw})))
	b := harness.Start(t, harness.Options{Env: settings(t, dir, "https://me:hunter2@"+receiver.Listener.Addr().String()+"/?key=hunter2", "ca-file: ca.pem")})
	b.CreateTopic(t, "jobs", 1, "")
	b.CreateTopic(t, "private", 1, "")
	b.Must(t, 400, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"other"}`)
	b.Must(t, 400, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"`+elsewhere.URL+`"}`)
	b.Must(t, 400, "PUT", port, "/v1/queues/q", `{"topics":["jobs","private"],"push":"hook"}`)
	b.Must(t, 400, "PUT", port, "/v1/queues/other", `{"topics":["jobs"],"push":"hook"}`)
	b.Must(t, 201, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"hook","maxDeliveries":1}`)
	b.Must(t, 400, "PATCH", port, "/v1/queues/q", `{"topics":["private"]}`)

	respond.Store(307)
	b.MustProduce(t, "jobs", "k", "redirected")
	await(t, b, "the redirect fails", func(s status) bool { return strings.Contains(s.PushError, "307") })
	respond.Store(410)
	await(t, b, "410 pauses the queue", func(s status) bool { return s.Paused && s.Dead == 0 })
	respond.Store(200)
	b.Must(t, 200, "PATCH", port, "/v1/queues/q", `{"paused":false}`)
	await(t, b, "the queue resumes", func(s status) bool { return s.Acked == 1 })

	b.Must(t, 200, "PATCH", port, "/v1/queues/q", `{"push":""}`)
	b.MustProduce(t, "jobs", "k", "pulled")
	if got := b.Must(t, 200, "POST", port, "/v1/queues/q/receive?topic=jobs&wait=10s", "").Body; !strings.Contains(got, `"deliveries":1`) {
		t.Errorf("after push was turned off, a worker got %s", got)
	}
	if strays.Load() > 0 || strings.Contains(b.Log(), "hunter2") {
		t.Errorf("%d requests went elsewhere; log:\n%s", strays.Load(), b.Log())
	}
}

// The outage lasts five minutes with SKEIN_SOAK=1. One delivery is all that a record may use.
func TestOutageAndFailoverDeadLetterNothing(t *testing.T) {
	t.Parallel()
	const records = 60
	var (
		down     atomic.Bool
		failures atomic.Int32
		ids      sync.Map // webhook-id by body
	)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if first, _ := ids.LoadOrStore(string(body), r.Header.Get("webhook-id")); first != r.Header.Get("webhook-id") {
			t.Errorf("record %s has the ids %s and %s", body, first, r.Header.Get("webhook-id"))
		}
		if !down.Load() {
			return
		}
		if fault := []int{0, 500, 502, 503, 504}[failures.Add(1)%5]; fault != 0 {
			w.WriteHeader(fault)
		} else {
			<-r.Context().Done()
		}
	}))
	defer receiver.Close()
	cluster := harness.StartCluster(t, harness.ClusterOptions{Env: settings(t, t.TempDir(), receiver.URL, "timeout: 2s")})
	b := cluster.Broker(0)
	b.CreateTopic(t, "jobs", 6, "")
	for i := range records {
		b.MustProduce(t, "jobs", fmt.Sprint(i), fmt.Sprint(i))
	}
	down.Store(true)
	end := time.Now()
	if os.Getenv("SKEIN_SOAK") != "" {
		end = end.Add(5 * time.Minute)
	}
	b.Must(t, 201, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"hook","maxDeliveries":1}`)
	harness.Eventually(t, time.Minute, "the lag status names the outage", func() bool {
		var lag struct{ Status, Cause string }
		b.MustJSON(t, &lag, "GET", port, "/v1/groups/q/lag", "")
		return lag.Status == "ERR" && strings.Contains(lag.Cause, "last push error")
	})
	cluster.Kill(2)
	time.Sleep(time.Until(end))
	down.Store(false)
	await(t, b, "all records are pushed", func(s status) bool {
		if s.Dead > 0 {
			t.Fatalf("%+v", s)
		}
		return s.Acked == records
	})
	distinct := map[any]bool{}
	for _, id := range ids.Range {
		distinct[id] = true
	}
	if len(distinct) != records {
		t.Errorf("%d records have %d ids", records, len(distinct))
	}
	t.Logf("%d requests failed", failures.Load())
}
