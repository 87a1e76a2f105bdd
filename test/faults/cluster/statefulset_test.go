//go:build cluster

package cluster

import (
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// statefulSet is an API server that knows one StatefulSet, prod/skein, and answers as the real one does.
type statefulSet struct {
	*httptest.Server

	mu       sync.Mutex
	replicas int           // under mu; the generation is that of changes
	version  int           // under mu
	changed  chan struct{} // under mu: closed and replaced with each change
	late     bool          // under mu: watches tell nothing new
}

func newStatefulSet(t *testing.T, replicas int) *statefulSet {
	s := &statefulSet{replicas: replicas, version: 1, changed: make(chan struct{})}
	s.Server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		watch := r.URL.Query().Get("watch") == "true"
		if want := "/apis/apps/v1/namespaces/prod/statefulsets"; r.Header.Get("Authorization") != "Bearer secret" ||
			!watch && r.URL.Path != want+"/skein" || watch && (r.URL.Path != want || r.URL.Query().Get("fieldSelector") != "metadata.name=skein") {
			http.Error(w, `{"code":403,"message":"forbidden"}`, http.StatusForbidden)
			return
		}
		seen := r.URL.Query().Get("resourceVersion")
		for {
			s.mu.Lock()
			version, changed, late := fmt.Sprint(s.version), s.changed, s.late
			object := fmt.Sprintf(`{"metadata":{"name":"skein","generation":%d,"resourceVersion":%q,"creationTimestamp":"2026-01-02T03:04:05Z"},`+
				`"spec":{"replicas":%d,"serviceName":"skein-brokers"}}`, s.version, version, s.replicas)
			s.mu.Unlock()
			if !watch {
				fmt.Fprint(w, object)
				return
			}
			if version != seen && !late {
				seen = version
				fmt.Fprintf(w, `{"type":"MODIFIED","object":%s}`+"\n", object)
			}
			_ = http.NewResponseController(w).Flush()
			select {
			case <-changed:
			case <-r.Context().Done():
				return
			}
		}
	}))
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

func (s *statefulSet) scale(replicas int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicas = replicas
	s.version++
	close(s.changed)
	s.changed = make(chan struct{})
}

// delay has watches tell nothing until it is called with false.
func (s *statefulSet) delay(late bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late = late
	close(s.changed)
	s.changed = make(chan struct{})
}

// TestStatefulSet runs brokers in the surroundings of pods: they find their ordinal, the others and their number as on Kubernetes, and follow
// the replicas from one to three and back, while clients write (R4). A broker that is told to stop before it hears that there are fewer replicas
// leaves all the same. One that restarts while the API server is away goes on.
func TestStatefulSet(t *testing.T) {
	t.Parallel()
	set := newStatefulSet(t, 1)
	account, names := t.TempDir(), filepath.Join(t.TempDir(), "hosts")
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: set.Certificate().Raw})
	for name, content := range map[string]string{"token": "secret", "namespace": "prod", "ca.crt": string(authority)} {
		if err := os.WriteFile(filepath.Join(account, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 1, Most: 3, Stopped: true, Prepare: func(i int, o *harness.Options) {
		harness.Pod{
			Name: fmt.Sprintf("skein-%d", i), Account: account, Hosts: names, APIPort: set.Listener.Addr().(*net.TCPAddr).Port,
		}.Become(o, map[string]string{"SKEIN_STATEFUL_SET": "skein", "SKEIN_AUTH": "off"})
	}})
	text := "127.0.0.1 localhost\n"
	for i, host := range c.Hosts {
		text += fmt.Sprintf("%s skein-%d.skein-brokers.prod\n", host, i)
	}
	if err := os.WriteFile(names, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	c.Broker(0).CreateTopic(t, topic, partitions, "")
	l := startLoads(t, c)
	for _, n := range []int{3, 1, 3} {
		l.writesGoOn(t, 20*time.Second)
		set.scale(n)
		c.Resize(t, n, time.Minute)
	}
	l.writesGoOn(t, 20*time.Second)
	set.delay(true)
	set.scale(2)
	if c.Stop(t, 2); !c.HasLeft(2) {
		t.Error("broker 2 has ended without leaving")
	}
	set.delay(false)
	set.scale(3)
	c.Resize(t, 3, time.Minute)
	l.writesGoOn(t, 20*time.Second)
	set.CloseClientConnections()
	set.Listener.Close()
	c.Stop(t, 1)
	c.Start(t, 1)
	c.WaitServing(t, time.Minute)
	l.writesGoOn(t, 20*time.Second)
	l.stop(t)
}
