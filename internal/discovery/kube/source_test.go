package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// server is an API server that knows one StatefulSet, prod/skein. Its fields other than mu are guarded by it.
type server struct {
	*httptest.Server
	account string // folder of a service account that it accepts

	mu      sync.Mutex
	token   string
	object  string        // the StatefulSet; "" is none
	refuse  int           // answer all requests with this status, unless 0
	noWatch bool          // the Role allows get only
	events  chan string   // lines of the watch that is open, or will be
	watches []string      // the versions that were watched from
	cut     chan struct{} // ends the watch that takes from it
}

func newServer(t *testing.T, object string) *server {
	s := &server{token: "first", object: object, events: make(chan string, 10), cut: make(chan struct{}), account: t.TempDir()}
	s.Server = httptest.NewTLSServer(http.HandlerFunc(s.serve))
	t.Cleanup(s.Close)
	s.write(t, "ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	s.write(t, "namespace", "prod\n")
	s.write(t, "token", "first\n")
	return s
}

func (s *server) write(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(s.account, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *server) with(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *server) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	token, object, refuse, noWatch := s.token, s.object, s.refuse, s.noWatch
	s.mu.Unlock()
	q := r.URL.Query()
	watch := q.Get("watch") == "true"
	no := func(code int, message string) {
		w.WriteHeader(code)
		fmt.Fprintf(w, `{"kind":"Status","code":%d,"message":%q}`, code, message)
	}
	switch {
	case r.Header.Get("Authorization") != "Bearer "+token:
		no(401, "Unauthorized")
	case refuse != 0:
		no(refuse, "refused")
	case watch && (noWatch || q.Get("fieldSelector") != "metadata.name=skein"):
		no(403, `statefulsets.apps "skein" is forbidden: User cannot watch`)
	case watch && r.URL.Path == "/apis/apps/v1/namespaces/prod/statefulsets":
		s.with(func() { s.watches = append(s.watches, q.Get("resourceVersion")) })
		w.WriteHeader(200)
		for {
			_ = http.NewResponseController(w).Flush()
			select {
			case line := <-s.events:
				fmt.Fprintln(w, line)
			case <-s.cut:
				return
			case <-r.Context().Done():
				return
			}
		}
	case r.URL.Path == "/apis/apps/v1/namespaces/prod/statefulsets/skein" && object != "":
		fmt.Fprint(w, object)
	case r.URL.Path == "/api/v1/nodes/worker":
		fmt.Fprint(w, `{"metadata":{"labels":{"topology.kubernetes.io/zone":"eu-1a"}}}`)
	default:
		no(404, `statefulsets.apps "skein" not found`)
	}
}

// object is a StatefulSet as the API server writes it, as far as it matters.
func object(generation, version, replicas int) string {
	return fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":"skein","namespace":"prod","generation":%d,"resourceVersion":"%d",`+
		`"creationTimestamp":"2026-01-02T03:04:05Z"},"spec":{"replicas":%d,"serviceName":"skein-brokers"},"status":{"replicas":1}}`, generation, version, replicas)
}

func event(kind, object string) string { return fmt.Sprintf(`{"type":%q,"object":%s}`, kind, object) }

// created is the epoch of generation 0 of objects.
const created = 1767323045 * generations

// run follows s until the test ends. What the source tells comes out of the channel.
func run(t *testing.T, s *server) (<-chan discovery.Cluster, *logs) {
	t.Helper()
	lines := &logs{}
	source, err := New(Config{StatefulSet: "skein", Server: s.URL, Account: s.account, Logger: zerolog.New(lines)})
	if err != nil {
		t.Fatal(err)
	}
	told := make(chan discovery.Cluster, 10)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		source.Run(ctx, func(c discovery.Cluster) { told <- c })
	}()
	t.Cleanup(func() { cancel(); <-done })
	return told, lines
}

// logs are the lines of a log; wait waits for one.
type logs struct {
	mu      sync.Mutex
	text    bytes.Buffer
	written chan struct{}
}

func (l *logs) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written != nil {
		close(l.written)
		l.written = nil
	}
	return l.text.Write(p)
}

func (l *logs) wait(t *testing.T, message string) {
	t.Helper()
	for {
		l.mu.Lock()
		if strings.Contains(l.text.String(), message) {
			l.mu.Unlock()
			return
		}
		if l.written == nil {
			l.written = make(chan struct{})
		}
		written := l.written
		l.mu.Unlock()
		<-written
	}
}

func (l *logs) count(message string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), message)
}

func expect(t *testing.T, told <-chan discovery.Cluster, size int, epoch int64) {
	t.Helper()
	if c := <-told; c.Size() != size || c.Epoch != epoch {
		t.Fatalf("told %d brokers of epoch %d, want %d of %d", c.Size(), c.Epoch, size, epoch)
	}
}

// R4: the replicas are N, pods are ordinals, and the hosts are those of the headless service.
func TestFollowsTheReplicas(t *testing.T) {
	s := newServer(t, object(1, 100, 3))
	told, lines := run(t, s)
	c := <-told
	if want := []string{"skein-0.skein-brokers.prod", "skein-1.skein-brokers.prod", "skein-2.skein-brokers.prod"}; !slices.Equal(c.Hosts, want) || c.Epoch != created+1 {
		t.Fatalf("told %v of epoch %d", c.Hosts, c.Epoch)
	}
	s.events <- event("MODIFIED", object(1, 101, 3)) // its status
	s.events <- event("MODIFIED", object(2, 102, 6))
	expect(t, told, 6, created+2)
	s.events <- event("MODIFIED", object(3, 103, 0)) // all pods stop, the cluster stays as large
	s.events <- event("MODIFIED", object(4, 104, 4))
	expect(t, told, 4, created+4)
	if n := lines.count(`spec.replicas: 0; a cluster has 1 to`); n != 1 {
		t.Errorf("%d lines about no replicas", n)
	}
}

// What the StatefulSet says now can be asked while a watch has not told of it.
func TestAsk(t *testing.T) {
	s := newServer(t, object(1, 100, 3))
	source, err := New(Config{StatefulSet: "skein", Server: s.URL, Account: s.account})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	told, done := make(chan discovery.Cluster, 10), make(chan struct{})
	defer func() { stop(); <-done }()
	go func() {
		defer close(done)
		source.Run(ctx, func(c discovery.Cluster) { told <- c })
	}()
	expect(t, told, 3, created+1)
	s.with(func() { s.object = object(2, 101, 2) })
	if c, err := source.Ask(ctx); err != nil || c.Size() != 2 || c.Epoch != created+2 {
		t.Errorf("%+v, %v", c, err)
	}
	s.with(func() { s.object = object(3, 102, 0) })
	if _, err := source.Ask(ctx); !errors.Is(err, topology.ErrInvalid) {
		t.Errorf("no replicas: %v", err)
	}
	s.with(func() { s.refuse = 403 })
	if _, err := source.Ask(ctx); err == nil {
		t.Error("a refusal is no error")
	}
}

// A watch that ends, or whose version is too old (410), begins anew with what the API server has then: nothing is missed.
func TestWatchesAgain(t *testing.T) {
	s := newServer(t, object(1, 100, 3))
	told, lines := run(t, s)
	expect(t, told, 3, created+1)
	s.with(func() { s.object = object(2, 200, 4) })
	s.cut <- struct{}{}
	expect(t, told, 4, created+2)
	s.with(func() { s.object = object(3, 300, 5) })
	s.events <- event("ERROR", `{"kind":"Status","code":410,"message":"too old resource version"}`)
	expect(t, told, 5, created+3)
	s.events <- event("MODIFIED", object(4, 301, 6))
	expect(t, told, 6, created+4)
	s.with(func() {
		if want := []string{"0", "0", "0"}; !slices.Equal(s.watches, want) {
			t.Errorf("watched from %v, want %v", s.watches, want)
		}
	})
	if lines.count("\n") != 0 {
		t.Errorf("what is as usual was logged:\n%s", &lines.text)
	}
}

// What keeps the source from asking is logged once, and it goes on by itself when it has passed.
func TestTroubleIsLoggedOnce(t *testing.T) {
	for _, tc := range []struct {
		name        string
		begin, mend func(*testing.T, *server)
		line        string
	}{
		{"missing rights", func(_ *testing.T, s *server) { s.refuse = 403 }, func(_ *testing.T, s *server) { s.refuse = 0 }, "must allow get and watch"},
		{"not found", func(_ *testing.T, s *server) { s.object = "" }, func(_ *testing.T, s *server) { s.object = object(1, 1, 3) }, "StatefulSet not found"},
		{"overloaded", func(_ *testing.T, s *server) { s.refuse = 429 }, func(_ *testing.T, s *server) { s.refuse = 0 }, "returned an error"},
		{"rubbish", func(_ *testing.T, s *server) { s.object = "<html>" }, func(_ *testing.T, s *server) { s.object = object(1, 1, 3) }, "cannot be reached"},
		{"a token that has run out", func(_ *testing.T, s *server) { s.token = "second" }, func(t *testing.T, s *server) { s.write(t, "token", "second") }, "rejected the service account token"},
		{"no authority", func(t *testing.T, s *server) { s.write(t, "ca.crt", "") },
			func(t *testing.T, s *server) {
				s.write(t, "ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
			}, "ca.crt has no certificate"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newServer(t, object(1, 1, 3))
			s.with(func() { tc.begin(t, s) })
			told, lines := run(t, s)
			lines.wait(t, tc.line)
			s.with(func() { tc.mend(t, s) })
			expect(t, told, 3, created+1)
			lines.wait(t, "watch resumed")
			if n := lines.count(tc.line); n != 1 {
				t.Errorf("logged %d times:\n%s", n, &lines.text)
			}
		})
	}
}

// With a Role that lacks watch, the number of brokers is still read now and then.
func TestWithoutTheRightToWatch(t *testing.T) {
	s := newServer(t, object(1, 1, 3))
	s.with(func() { s.noWatch = true })
	told, lines := run(t, s)
	expect(t, told, 3, created+1)
	lines.wait(t, "must allow get and watch")
	s.with(func() { s.object = object(2, 2, 4) })
	expect(t, told, 4, created+2)
}

// A deleted StatefulSet changes nothing. The one that takes its place begins with generation 1 again, and counts all the same.
func TestStatefulSetThatIsMadeAgain(t *testing.T) {
	s := newServer(t, object(7, 100, 3))
	told, lines := run(t, s)
	expect(t, told, 3, created+7)
	s.with(func() { s.object = "" })
	s.events <- event("DELETED", object(7, 101, 3))
	lines.wait(t, "the StatefulSet was deleted")
	s.with(func() { s.object = strings.Replace(object(1, 200, 4), "03:04:05Z", "03:04:06Z", 1) })
	expect(t, told, 4, created+generations+1)
}

func TestStatefulSetsThatMakeNoList(t *testing.T) {
	for name, tc := range map[string]struct{ spec, want string }{
		"no replicas":       {`{"replicas":0,"serviceName":"s"}`, "spec.replicas: 0; a cluster has 1 to 12288 brokers"},
		"too many":          {`{"replicas":2000000000,"serviceName":"s"}`, "spec.replicas: 2000000000"},
		"another first pod": {`{"replicas":3,"serviceName":"s","ordinals":{"start":1}}`, "spec.ordinals.start: 1; the first broker must be 0"},
		"no service":        {`{"replicas":3}`, "spec.serviceName: must name"},
	} {
		var s statefulSet
		if err := json.Unmarshal([]byte(`{"spec":`+tc.spec+`}`), &s); err != nil {
			t.Fatal(err)
		}
		if _, err := s.cluster("prod"); !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOutsideOfAPod(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	if _, err := New(Config{StatefulSet: "skein"}); !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), "not running in a Kubernetes pod") {
		t.Errorf("no pod: %v", err)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
	t.Setenv("KUBERNETES_SERVICE_PORT", "443")
	if _, err := New(Config{StatefulSet: "skein", Account: t.TempDir()}); !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), "no service account") {
		t.Errorf("no account: %v", err)
	}
}

// Whatever a watch says ends, with an error or not, and never makes an object out of nothing.
func FuzzEvents(f *testing.F) {
	f.Add(event("ADDED", object(1, 2, 3)) + "\n" + event("MODIFIED", object(2, 3, 4)) + "\n")
	f.Add(event("ERROR", `{"code":410}`))
	f.Add(event("BOOKMARK", `{}`) + `{"type":"ADDED"`)
	f.Fuzz(func(t *testing.T, stream string) {
		seen := 0
		_ = events(strings.NewReader(stream), statefulSetHandler(func(s *statefulSet) {
			seen++
			if c, err := s.cluster("prod"); err == nil && c.Size() == 0 {
				t.Error("a list without brokers")
			}
		}))
		if seen > strings.Count(stream, "{") {
			t.Errorf("%d objects in %q", seen, stream)
		}
	})
}

func TestFailedWatchKeepsBackoff(t *testing.T) {
	s := newServer(t, object(2, 100, 6))
	source, err := New(Config{StatefulSet: "skein", Server: s.URL, Account: s.account})
	if err != nil {
		t.Fatal(err)
	}
	defer source.api.close()
	s.events <- event("ADDED", object(1, 90, 3)) // from a stale cache
	s.events <- event("ERROR", `{"code":410,"message":"too old resource version"}`)
	var sizes []int
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	for !backoff.AtMax() {
		backoff.NextWithin()
	}
	err = source.follow(t.Context(), func(c discovery.Cluster) { sizes = append(sizes, c.Size()) }, &backoff)
	if err == nil || !backoff.AtMax() || !slices.Equal(sizes, []int{6}) {
		t.Errorf("error %v, backoff %v, sizes %v; want 410, %v, [6]", err, backoff, sizes, backoffMax)
	}
}
