//go:build integration

package cli

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const clusterFile = `topics:
  - {name: emails, partitions: 2, config: {retention: 7d}}
queues:
  - {name: mailer, topics: [emails], lease: 60s, maxRate: 60/1m, filter: [type=mail]}
schedules:
  - {name: digest, topic: emails, every: 24h, key: "<k>", value: {task: "a&b"}, headers: {type: mail}}
  - {name: report, topic: emails, cron: "0  7 * * *", timeZone: europe/berlin, value: '{"b": 1, "a": 2}', paused: true}
users:
  - {name: shop, passwordFile: shop.txt}
acls:
  - {principal: shop, producer: true, topics: [emails]}
  - {principal: "user:shop", consumer: true, topics: [emails], queues: [mailer], host: "*"}
quotas:
  - {principal: shop, produceRate: 10MiB}
`

// applyTest is a broker with authentication, and a directory in which NAME.txt has a user's password.
type applyTest struct {
	t      *testing.T
	broker *nodetest.Proxy
	dir    string
	env    map[string]string
	writes atomic.Int32
}

func newApplyTest(t *testing.T) *applyTest {
	t.Parallel()
	a := &applyTest{t: t, dir: t.TempDir()}
	a.save("shop.txt", "first\n")
	a.broker = nodetest.Start(t, "--auth=optional", "--admin-password-file="+a.save("admin.txt", "admin-password")).Proxy()
	a.env = map[string]string{"SKEIN_BROKER": a.broker.URL}
	a.broker.Inject(func(_ http.ResponseWriter, r *http.Request) bool {
		if isWrite(r) {
			a.writes.Add(1)
		}
		return false
	})
	// With optional authentication, a broker is ready before it has loaded the accounts.
	a.apply("admin", clusterFile, 0, "--dry-run --wait 1m")
	return a
}

func isWrite(r *http.Request) bool {
	if r.Method == http.MethodGet {
		return false
	}
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return !bytes.Contains(body, []byte(`"dryRun":true`))
}

func (a *applyTest) save(name, text string) string {
	path := filepath.Join(a.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		a.t.Fatal(err)
	}
	return path
}

// run checks the exit code of a command, and returns all its output.
func (a *applyTest) run(user string, code int, line string, args ...string) string {
	a.t.Helper()
	args = append(args, "--user", user, "--password-file", filepath.Join(a.dir, user+".txt"))
	r := runWithVariables(a.t.Context(), a.env, now, "", append(strings.Fields(line), args...)...)
	if r.code != code {
		a.t.Fatalf("%s: exit code %d, want %d\n%s%s", line, r.code, code, r.out, r.err)
	}
	return r.out + r.err
}

func (a *applyTest) apply(user, file string, code int, flags string) string {
	a.t.Helper()
	return a.run(user, code, "apply "+flags, "-f", a.save("skein.yaml", file))
}

// wantWrites checks the number of writes since its last call.
func (a *applyTest) wantWrites(want int32) {
	a.t.Helper()
	if got := a.writes.Swap(0); got != want {
		a.t.Errorf("got %d writes, want %d", got, want)
	}
}

func (a *applyTest) wantText(got string, parts ...string) {
	a.t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			a.t.Errorf("want %q in:\n%s", part, got)
		}
	}
}

func TestApplyWarnsOfUnknownQueues(t *testing.T) {
	a := newApplyTest(t)
	a.apply("admin", clusterFile, 0, "--wait 1m")
	edited := strings.ReplaceAll(clusterFile, "queues: [mailer]", "queues: [mailr]")
	a.wantText(a.apply("admin", edited, 0, "--dry-run"), `the queue "mailr", which neither`)
}

func TestApplyReadsChartValues(t *testing.T) {
	a := newApplyTest(t)
	const values = `replicas: 3
podLabels:
apply:
  topics: [{name: emails, partitions: 1}]
  users: [{name: shop, passwordSecret: shop-login}]`
	a.wantText(a.apply("admin", values, 1, ""), ":5: user shop: it does not exist", "nothing was changed")
	a.apply("admin", "users: [{name: shop, passwordFile: shop.txt}]", 0, "")
	a.wantWrites(1)
	a.wantText(a.apply("admin", values, 0, ""), "Topic emails created", "neither compared nor set")
	a.wantWrites(1)
	a.run("shop", 0, "whoami")
	a.apply("admin", values, 0, "--check")
}

func TestApplyConverges(t *testing.T) {
	a := newApplyTest(t)
	out := "$ --check\n" + a.apply("admin", clusterFile, 3, "--check")
	a.wantWrites(0)
	out += "$ first\n" + a.apply("admin", clusterFile, 0, "")
	a.wantWrites(7)
	a.save("shop.txt", "\ufefffirst\r\n\r\n")
	out += "$ again\n" + a.apply("admin", clusterFile, 0, "")
	a.wantWrites(0)

	a.save("shop.txt", "second")
	edited := strings.NewReplacer("7d", "7d, segmentAge: 1h", "60s", "default", "60/1m", "none", "24h", "48h", `{task: "a&b"}`, "text", "10MiB", "1MiB",
		"producer: true", "operations: [write], prefix: true").Replace(clusterFile)
	out += "$ --check --json\n" + a.apply("admin", edited, 3, "--check --json")
	a.wantWrites(0)
	a.run("shop", 1, "whoami")
	out += "$ edited\n" + a.apply("admin", edited, 0, "")
	a.run("shop", 0, "whoami")
	a.apply("admin", edited, 0, "--check")
	golden(t, "apply", out)
}

func TestApplyLeavesTheRestAlone(t *testing.T) {
	a := newApplyTest(t)
	a.apply("admin", clusterFile, 0, "")
	a.run("admin", 0, "queues config mailer --paused")
	a.run("admin", 0, "schedules pause digest")
	a.run("admin", 0, "acls add Cert:etl --producer --topic emails")
	a.apply("admin", clusterFile, 0, "--check")

	const other = `
topics: [{name: sms, partitions: 1}]
queues: [{name: mailer, topics: [sms]}]
schedules: [{name: digest, topic: sms, every: 2d, value: ""}]
users: [{name: shop, passwordFile: shop.txt}]`
	a.wantText(a.apply("admin", other, 0, ""), "queue mailer also has the topic emails", "user shop keeps its ACLs")
	a.apply("admin", other, 0, "--check")
	a.wantText(a.run("admin", 0, "queues config mailer --json"), `"emails"`, `"sms"`, `"paused": true`, `"lease": "1m"`)
	a.wantText(a.run("admin", 0, "schedules describe digest --json"), `"paused": true`)

	a.apply("admin", "acls: [{principal: shop, operations: []}]\nquotas: [{principal: shop}]", 0, "")
	left := a.run("admin", 0, "acls list") + a.run("admin", 0, "quotas list")
	if strings.Contains(left, "User:shop") || !strings.Contains(left, "Cert:etl") {
		t.Errorf("want only the ACLs of Cert:etl:\n%s", left)
	}
}

func TestApplyChecksEverythingFirst(t *testing.T) {
	a := newApplyTest(t)
	a.apply("admin", clusterFile, 0, "")
	a.broker.Join("readers", "one", "emails")
	a.writes.Store(0)
	const file = `topics:
  - {name: fine}
  - {name: emails, config: {partitioner: crc32}}
queues:
  - {name: mailer, delays: false}
  - {name: a, topics: [fine], push: nowhere}
  - {name: b, lease: 2d}
  - {name: readers}
schedules: [{name: s, topic: email, every: 1h, value: x}]
acls: [{principal: shpo, producer: true, topics: [fine]}]
quotas: [{principal: shpo, connections: 1}]`
	for _, flags := range []string{"--wait 1h", "--check"} {
		a.wantText(a.apply("admin", file, 1, flags),
			"skein.yaml:3: topic emails: the partitioner of topic",
			":5: queue mailer: these settings are fixed once a queue has a topic: delays: true -> false",
			":6: queue a: invalid push", ":7: queue b: invalid lease", `"readers" is a consumer group`,
			":9: schedule s: topic email does not exist", `:10: acls User:shpo: user "shpo" does not exist`,
			":11: quota User:shpo", "nothing was changed")
	}
	a.wantText(a.apply("shop", "queues: [{name: mailer, lease: 5s}]", 1, ""), "needs alter", "nothing was changed")
	a.wantWrites(0)
}

func TestApplyKeepsTheCallersAccess(t *testing.T) {
	a := newApplyTest(t)
	a.apply("admin", "users: [{name: shop, passwordFile: shop.txt}]\nacls: [{principal: shop, cluster: true, operations: [alter]}]", 0, "")
	a.wantWrites(2)
	for _, acl := range []string{
		"{principal: shop, operations: []}",
		"{principal: shop, cluster: true, operations: [alter], host: 192.0.2.1}",
		"{principal: '*', cluster: true, operations: [all], deny: true}",
	} {
		a.wantText(a.apply("shop", "acls: ["+acl+"]", 1, ""), "could lose alter on the cluster")
	}
	a.wantWrites(0)

	a.save("next.txt", "second")
	const replaced = "users: [{name: shop, passwordFile: next.txt}]\nacls: [{principal: shop, cluster: true, operations: [all]}]"
	a.apply("shop", replaced, 0, "")
	a.save("shop.txt", "second")
	a.apply("shop", replaced, 0, "--check")
}

func TestApplyReplacesManyACLsAndThoseOfKafka(t *testing.T) {
	a := newApplyTest(t)
	const kafka = `{"acls":[{"principal":"Cert:etl","resource":"topic","name":"t","operation":"read","excludeConfigs":true}]}`
	a.call("admin", "admin-password", "POST", "/v1/acls", kafka)
	file := "acls:\n- {principal: 'Cert:etl', operations: [read], topics: [t]}\n"
	for i := range 130 { // more than fit into one request
		file += fmt.Sprintf("- {principal: 'Cert:etl', operations: [read], groups: [g%0500d]}\n", i)
	}
	a.apply("admin", file, 0, "")
	a.apply("admin", file, 0, "--check")
}

// call sends a request past the proxy, on a connection that stays open until the test ends.
func (a *applyTest) call(user, password, method, path, body string) {
	a.t.Helper()
	client := &http.Client{Transport: &http.Transport{}}
	a.t.Cleanup(client.CloseIdleConnections)
	request, _ := http.NewRequest(method, a.broker.Broker.URL+path, strings.NewReader(body))
	request.SetBasicAuth(user, password)
	response, err := client.Do(request)
	if err != nil {
		a.t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		a.t.Fatalf("%s %s: %s", method, path, text)
	}
}

func TestApplyComparesThePasswordOfAUserAtItsQuota(t *testing.T) {
	a := newApplyTest(t)
	const file = "users: [{name: shop, passwordFile: shop.txt}]\nquotas: [{principal: shop, connections: 1}]"
	a.apply("admin", file, 0, "")
	a.call("shop", "first", "GET", "/v1/whoami", "")
	a.wantText(a.run("shop", 1, "whoami"), "connection quota")
	a.apply("admin", file, 0, "--check")
	a.save("shop.txt", "second")
	a.apply("admin", file, 3, "--check")
}

func TestApplyResumesAfterAFailure(t *testing.T) {
	a := newApplyTest(t)
	var healed atomic.Bool
	a.broker.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		fails := !healed.Load() && r.URL.Path == "/v1/users/shop"
		if fails {
			nodetest.Reject(w, http.StatusServiceUnavailable, "no quorum")
		}
		return fails
	})
	a.wantText(a.apply("admin", clusterFile, 1, ""), "Queue mailer created", "user shop: no quorum", "partly applied")
	a.wantWrites(5)
	healed.Store(true)
	a.wantText(a.apply("admin", clusterFile, 0, ""), "Queue mailer unchanged", "User shop created")
	a.wantWrites(3)
}

func TestApplyWaitsThroughOutagesAndLostResponses(t *testing.T) {
	integration.Test(t)
	a := newApplyTest(t)
	var seen sync.Map
	a.broker.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		request := r.Method + " " + r.URL.Path
		if _, repeated := seen.LoadOrStore(request, true); repeated {
			return false
		}
		switch request {
		case "GET /v1/users", "GET /v1/queues/mailer":
			nodetest.Reject(w, http.StatusServiceUnavailable, "starting")
			return true
		case "PUT /v1/users/shop":
			a.broker.Upstream.ServeHTTP(httptest.NewRecorder(), r)
			nodetest.Reject(w, http.StatusGatewayTimeout, "outcome unknown")
			return true
		}
		return false
	})
	a.apply("admin", clusterFile, 1, "--check") // an outage is not drift
	out := a.apply("admin", clusterFile, 0, "--wait 1m")
	a.wantText(out, "starting (status 503); retrying", "User shop created")
	if strings.Count(out, "Queue mailer") != 1 {
		t.Errorf("want one line for each object:\n%s", out)
	}
	a.wantWrites(7)
}

func TestApplyKeepsATopicThatAWorkerAddsMeanwhile(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "topics: [a, b, c]\nqueues: [{name: q, topics: a}]", "apply", "-f", "-", "--wait", "20s")
	var once sync.Once
	b.Inject(func(_ http.ResponseWriter, r *http.Request) bool {
		if isWrite(r) {
			once.Do(func() {
				request := httptest.NewRequest(http.MethodPatch, b.Broker.URL+"/v1/queues/q", strings.NewReader(`{"topics":["a","c"]}`))
				b.Upstream.ServeHTTP(httptest.NewRecorder(), request)
			})
		}
		return false
	})
	mustRun(t, b, "queues: [{name: q, topics: b}]", "apply", "-f", "-")
	if got := mustRun(t, b, "", "queues", "config", "q"); !strings.Contains(got, "a,b,c") {
		t.Errorf("want the topics a, b and c:\n%s", got)
	}
}

func TestApplyWithoutAuthentication(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	const jobs = "topics: [{name: t, partitions: 1}]\nqueues: [{name: q, topics: [t]}]\n"
	r := run(t, b, jobs+"quotas: [{principal: '*', connections: 5}]", "apply", "-f", "-")
	if r.code != 1 || !strings.Contains(r.err, "authentication is off") {
		t.Errorf("exit code %d: %s", r.code, r.err)
	}
	if got := mustRun(t, b, jobs, "apply", "-f", "-", "--wait", "20s"); got != "Topic t created.\nQueue q created.\n" {
		t.Errorf("got %q", got)
	}
}
