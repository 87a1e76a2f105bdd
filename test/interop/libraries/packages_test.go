//go:build cluster

package libraries

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/test/harness"
)

//ci:gate READMEs|pytest
func TestPackages(t *testing.T) {
	p := newProject(t, harness.Root())
	t.Run("READMEs", p.testReadmes)
	t.Run("pages", p.testLibraryPages)
	t.Run("tutorials", p.testTutorials)
	t.Run("guides", p.testGuides)
	t.Run("projection", p.testProjection)
	t.Run("archive", p.testArchive)
	t.Run("examples", p.testExamples)
	t.Run("fixtures", p.testFixtures)
	t.Run("pytest", p.testPytest)
	t.Run("other sources", p.testOtherSources)
	t.Run("secured", p.testSecured)
	t.Run("programs", p.testPrograms)
	t.Run("jobs", p.testJobs)
	t.Run("scenarios", p.testScenarios)
	t.Run("bad jobs", p.testBadJobs)
	t.Run("calls", p.testCalls)
	t.Run("tours", p.testTours)
	t.Run("hosts", p.testHosts)
	t.Run("produces", p.testProduces)
	t.Run("generated", p.testGenerated)
}

// backlog returns the number of unsettled jobs, or -1 if the broker cannot say.
func backlog(b *harness.Broker, queue string) int {
	var status struct{ Backlog, Delayed int }
	if r, err := b.Do("GET", harness.AdminPort, "/v1/queues/"+queue, nil); err != nil || r.Status != http.StatusOK || json.Unmarshal([]byte(r.Body), &status) != nil {
		return -1
	}
	return status.Backlog + status.Delayed
}

// testReadmes runs two programs of each README: the consumer that opens it, and the worker.
func (p *project) testReadmes(t *testing.T) {
	for dir, run := range map[string][]string{"python": {"python3", "readme.py"}, "typescript": {"node", "readme.mjs"}} {
		readme, err := os.ReadFile(filepath.Join("../../../clients", dir, "README.md"))
		check(t, err)
		startFirstBlock := func(t *testing.T, text string) (*harness.Broker, worker) {
			source := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindStringSubmatch(text)[1]
			if n := strings.Count(source, "\n"); n > 12 {
				t.Errorf("the program has %d lines", n)
			}
			b := harness.Start(t, harness.Options{})
			source = strings.Replace(source, "http://127.0.0.1:9250", b.URL(harness.AdminPort, ""), 1)
			check(t, os.WriteFile(filepath.Join(p.dir, run[1]), []byte(source), 0o644))
			return b, p.start(t, run...)
		}

		t.Run(dir+" consumer", func(t *testing.T) {
			b, w := startFirstBlock(t, string(readme))
			w.awaitOutput("user-3 viewed /pricing")
			w.stop(t, syscall.SIGTERM)
			var group struct{ Lag *int }
			b.MustJSON(t, &group, "GET", harness.AdminPort, "/v1/groups/stats/lag", "")
			if group.Lag == nil || *group.Lag != 0 {
				t.Error("the record is not committed")
			}
		})
		t.Run(dir+" worker", func(t *testing.T) {
			_, section, found := strings.Cut(string(readme), "\n## Run jobs\n")
			if !found {
				t.Fatal("the README has no section on jobs")
			}
			b, w := startFirstBlock(t, section)
			w.awaitOutput("queue resize: created for images")
			w.awaitOutput("resizing 7")
			w.stop(t, syscall.SIGTERM)
			if n := backlog(b, "resize"); n != 0 {
				t.Errorf("the backlog is %d", n)
			}
		})
	}
}

func (p *project) testExamples(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	for _, e := range []struct{ interpreter, file, queue, last string }{
		{"python3", "python/http_orders.py", "python-http", "python-http"},
		{"node", "javascript/http-orders.js", "javascript-http", "javascript-http"},
		{"python3", "python/http_exactly_once.py", "billing", "javascript-http"},
	} {
		harness.CopyInto(t, p.dir, "../../../examples/"+e.file)
		w := p.start(t, "SKEIN_URL="+b.URL(harness.AdminPort, ""), e.interpreter, filepath.Base(e.file))
		w.awaitOutput(e.last)
		w.Await("the queue is empty", func() bool { return backlog(b, e.queue) == 0 })
		w.stop(t, os.Interrupt)
	}
	b.WantKeyPartition(t, "orders", "customer-7")
	for _, topic := range []string{"invoices", "emails"} {
		if got := slices.Concat(b.ReadAll(t, topic, 12)...); len(got) != 2 {
			t.Errorf("%s has %d records for two orders", topic, len(got))
		}
	}
}

// testPytest runs the Python package's own tests against the installed wheel.
func (p *project) testPytest(t *testing.T) {
	broker, err := harness.Binary()
	check(t, err)
	p.run(t, harness.BinaryEnv+"="+broker, "python3", "-m", "pytest", "-o", "pythonpath=", "-p", "no:cacheprovider",
		"--basetemp", t.TempDir(), filepath.Join(harness.Root(), "clients", "python"))
}

// testOtherSources installs the Python package from a Git URL and from its source archive.
func (p *project) testOtherSources(t *testing.T) {
	harness.Need(t, "git")
	clone := t.TempDir()
	check(t, os.CopyFS(filepath.Join(clone, "clients", "python"), os.DirFS("../../../clients/python")))
	p.run(t, "sh", "-ec", `
		git -C "$0" init -q
		git -C "$0" add .
		git -C "$0" -c user.name=test -c user.email=test@example.com commit -qm clients
		for source in "git+file://$0#subdirectory=clients/python" "$PWD"/skeinmq-*.tar.gz; do
			cd "$(mktemp -d "$1/XXXXXX")"
			python3 -m pip install --no-deps --no-build-isolation --target . "$source"
			python3 -c 'import os, skeinmq; assert skeinmq.__file__.startswith(os.getcwd())'
		done`, clone, t.TempDir())
}

// testSecured runs a page in Chromium with TLS and ACLs.
func (p *project) testSecured(t *testing.T) {
	harness.Need(t, "chromium")
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal(err)
	}
	p.run(t, append(startSecuredCluster(t), "CHROMIUM="+chromium, "node", "browser.js")...)
}

// startSecuredCluster returns the environment of the programs that use the cluster.
func startSecuredCluster(t *testing.T) []string {
	security := harness.NewSecurity(t)
	origin := fmt.Sprint("http://localhost:", testport.Reserve(t, 1))
	c := harness.StartCluster(t, harness.ClusterOptions{Security: security, Env: map[string]string{"SKEIN_ALLOWED_ORIGINS": origin}})
	b := c.Broker(0)
	b.Must(t, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/app", `{"password":"pässword"}`)
	b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/acls", `{"acls":[
		{"principal":"app","resource":"topic","name":"*","operation":"all"},
		{"principal":"app","resource":"topic","name":"secret","operation":"all","deny":true},
		{"principal":"app","resource":"group","name":"*","operation":"all"}]}`)
	return []string{
		"ORIGIN=" + origin, "SKEIN_URL=" + urls(c), "CA_FILE=" + security.CAFile, "NODE_EXTRA_CA_CERTS=" + security.CAFile,
		"FAULTY_URL=" + startFaultyProxy(t, b, security), "CLOSED_URL=http://" + harness.FreeHost(t) + ":9250",
	}
}

func urls(c *harness.Cluster) string {
	var all []string
	for _, b := range c.Live() {
		all = append(all, b.URL(harness.AdminPort, ""))
	}
	return strings.Join(all, ",")
}

// startFaultyProxy returns the URL of a proxy for b. The path /NAME/STEP,STEP/v1/... scripts the
// requests with that prefix, and the last step repeats:
//
//	pass     forward the request
//	drop     forward it, and close the connection instead of responding
//	gateway  forward it, and respond with a proxy's 503
//	trickle  forward it, and take three seconds to send the response
//	NUMBER   reject it with that status, as a broker would
func startFaultyProxy(t *testing.T, b *harness.Broker, security *harness.Security) string {
	target, err := url.Parse(b.URL(harness.AdminPort, ""))
	check(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = &http.Transport{TLSClientConfig: security.ClientTLS(t, "")}
	var mu sync.Mutex
	requests := map[string]int{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.RequestURI) > 8<<10 { // as nginx does
			w.WriteHeader(http.StatusRequestURITooLong)
			return
		}
		script, rest, _ := strings.Cut(r.URL.Path, "/v1/")
		steps := strings.Split(path.Base(script), ",")
		mu.Lock()
		step := steps[min(requests[script], len(steps)-1)]
		requests[script]++
		mu.Unlock()
		r.URL.Path = "/v1/" + rest
		switch step {
		case "pass":
			proxy.ServeHTTP(w, r)
		case "drop":
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		case "gateway":
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "upstream reset", http.StatusServiceUnavailable)
		case "trickle":
			response := httptest.NewRecorder()
			proxy.ServeHTTP(response, r)
			maps.Copy(w.Header(), response.Header())
			for piece := range slices.Chunk(response.Body.Bytes(), response.Body.Len()/30+1) {
				_, _ = w.Write(piece)
				w.(http.Flusher).Flush()
				time.Sleep(100 * time.Millisecond)
			}
		default:
			_, _ = io.Copy(io.Discard, r.Body)
			status, _ := strconv.Atoi(step)
			httpd.Refuse(w, status, "scripted")
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}
