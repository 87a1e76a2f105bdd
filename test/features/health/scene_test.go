//go:build integration

package health

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	password     = "a password for tests" // of every user
	receiverAddr = "127.0.3.1:80"         // serves scene.receiver
)

// A stage is the configuration of a run, which nuisances can change before the brokers start.
type stage struct {
	t   *testing.T
	dir string

	flags      []string
	configure  []func(*node.Config) // called at each start of a broker, as to set its ObjectStore
	brokerName func(int) string     // see nodetest.Setup
	webhooks   []string             // entries of the webhooks file, as YAML mappings on one line
	worker     client.WorkConfig    // of goWorker
	// restartDelay is how long the supervisor of goWorker waits before it starts another process.
	restartDelay time.Duration
}

// writeFile returns the path of a new file beside the webhooks file.
func (st *stage) writeFile(name, content string) string {
	path := filepath.Join(st.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		st.t.Fatal(err)
	}
	return path
}

// withAccounts turns on authentication, with the user admin. The bystanders stay anonymous.
func (st *stage) withAccounts() {
	st.flags = append(st.flags, "--auth=optional", "--admin-password-file="+st.writeFile("password", password))
}

// addWebhook defines a webhook for the queue of the same name. It posts to /NAME at scene.receiver.
func (st *stage) addWebhook(name string) {
	const entry = `{name: %s, url: "http://%s/%[1]s", secret-file: secret, queues: [%[1]s], topics: ["*"]}`
	st.webhooks = append(st.webhooks, fmt.Sprintf(entry, name, receiverAddr))
}

// A scene is a running cluster with its clients.
type scene struct {
	cluster
	isAlone  bool           // no other nuisance runs
	rng      *rand.Rand     // only for the test's goroutine
	operator *nodetest.API  // sends each request to the next broker
	receiver *http.ServeMux // of all webhooks

	bystanders *process    // runs all of them but goWorker
	guests     []bystander // further ones, which a nuisance adds in prepare
	stage      *stage
	progress   *progress // nil until the bystanders start

	mu        sync.Mutex
	closed    bool
	processes []*process
	workers   []*process // the incarnations of goWorker, oldest first
	handlers  map[string]jobHandler
}

type jobHandler = func(context.Context, *client.Job) error

func newScene(t *testing.T, size int, rng *rand.Rand, rows []nuisance) *scene {
	st := &stage{t: t, dir: t.TempDir(), worker: client.WorkConfig{Queue: goWorker, Topic: tasksTopic}}
	st.addWebhook(webhook)
	for _, n := range rows {
		st.flags = append(st.flags, n.flags...)
		if n.setup != nil {
			n.setup(st)
		}
	}
	st.writeFile("secret", "whsec_"+base64.StdEncoding.EncodeToString([]byte(password)))
	webhooks := st.writeFile("webhooks.yaml", "webhooks: ["+strings.Join(st.webhooks, ", ")+"]")
	setup := nodetest.Setup{Name: st.brokerName, Configure: func(cfg *node.Config) {
		for _, configure := range st.configure {
			configure(cfg)
		}
	}}
	c := nodetest.StartClusterWithSetup(t, size, setup, append(st.flags, "--webhooks-file="+webhooks)...)

	s := &scene{
		cluster: cluster{c, t}, rng: rng, receiver: http.NewServeMux(),
		stage: st, isAlone: len(rows) == 1, handlers: map[string]jobHandler{},
	}
	s.operator = c.API(t).Through(&http.Client{Transport: c.HTTP.Transport, Timeout: checkTimeout})
	s.bystanders = s.newProcess()
	s.serveWebhooks()
	s.createSharedTopics()
	return s
}

func (s *scene) serveWebhooks() {
	listener, err := s.Network.Listen(receiverAddr)
	s.must(err)
	server := &http.Server{Handler: s.receiver}
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() { server.Close() })
}

// close kills the brokers too, because they would cost CPU time while the clients give up.
func (s *scene) close() {
	if s.progress != nil {
		s.progress.stop()
	}
	s.mu.Lock()
	s.closed = true
	processes := slices.Clone(s.processes)
	s.mu.Unlock()
	for _, p := range processes {
		p.kill()
	}
	for _, b := range s.Running() {
		s.Kill(b.Ordinal())
	}
	for _, p := range processes {
		p.tasks.Wait()
	}
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// do sends an operator's request, which must succeed. Like the CLI, it repeats one that finds the
// cluster unavailable or busy, as another nuisance may have just caused a failover.
func (s *scene) do(request, body string, header ...string) nodetest.Response {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(retryDelay) {
		r, err := send(s.operator, request, body, header...)
		if err == nil {
			return r
		}
		if !isTransient(r.Status) || time.Since(began) > checkTimeout {
			s.t.Fatal(err)
		}
	}
}

// isTransient reports whether a request should be repeated. A status of 0 means no response.
func isTransient(status int) bool { return slices.Contains([]int{0, 429, 503, 504}, status) }

// send returns an error unless the response has a status of 2xx.
func send(api *nodetest.API, request, body string, header ...string) (nodetest.Response, error) {
	r, err := api.Try(request, body, header...)
	if err == nil && r.Status/100 != 2 {
		err = fmt.Errorf("%.200s: status %d: %s", request, r.Status, r.Body)
	}
	return r, err
}

// expect repeats a check until it passes. It accepts a nil check.
func (s *scene) expect(step string, c check) {
	s.t.Helper()
	if c == nil {
		return
	}
	for began := time.Now(); ; time.Sleep(max(time.Second/2, time.Since(began)/10)) {
		s.progress.endTestIfStopped()
		err := c(s)
		if err == nil {
			return
		}
		if time.Since(began) > checkTimeout {
			s.t.Errorf("%s: %.3000s", step, err)
			return
		}
	}
}

// shows checks that the response to an operator's request contains all texts.
func shows(request string, texts ...string) check {
	return func(s *scene) error {
		r, err := send(s.operator, request, "")
		if err != nil {
			return err
		}
		return contains(request, r.Body, texts...)
	}
}

func contains(source, content string, texts ...string) error {
	for _, text := range texts {
		if !strings.Contains(content, text) {
			return fmt.Errorf("%s lacks %q: %s", source, text, content)
		}
	}
	return nil
}

// as returns the header with which a user logs in.
func as(user string) []string {
	return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}
}

func (s *scene) addUser(name string) {
	s.do("PUT /v1/users/"+name, fmt.Sprintf(`{"password":%q}`, password), as("admin")...)
}

func (s *scene) allow(user, operation, resource, name string) {
	const acl = `{"acls":[{"principal":%q,"operation":%q,"resource":%q,"name":%q}]}`
	s.do("POST /v1/acls", fmt.Sprintf(acl, user, operation, resource, name), as("admin")...)
}

// onJob makes goWorker pass the jobs with this value to handler. It acknowledges all others at once.
func (s *scene) onJob(value string, handler jobHandler) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handlers[value] = handler
}

// enqueue writes a job to tasksTopic, and returns its id. The query can be empty.
func (s *scene) enqueue(value, query string) string { return s.enqueueOn(tasksTopic, value, query) }

func (s *scene) enqueueOn(topic, value, query string) string {
	s.t.Helper()
	r := s.do(fmt.Sprintf("POST /v1/topic/%s/messages?%s", topic, query), value, "Accept", "application/json")
	return nodetest.Decode[[]struct{ ID string }](s.t, r)[0].ID
}

// worker returns the current process of goWorker. If it is killed, a supervisor starts another.
func (s *scene) worker() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.workers[len(s.workers)-1]
}
