//go:build cluster

package security

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
)

// probeTimeout bounds each wait of a probe.
const probeTimeout = 20 * time.Second

// probe sends requests to a secured cluster, and records every secret and response.
type probe struct {
	brokers   []*harness.Broker
	security  *harness.Security
	admin     login
	anonymous login
	users     int
	secrets   []string
	responses bytes.Buffer
}

// login is a client with its credentials.
type login struct {
	client        *http.Client
	authorization string
}

func (l login) with(authorization string) login { return login{l.client, authorization} }

// TestClientAccess shares one cluster between its subtests. The topic "app" has one partition, so
// one broker leads it and the other two forward.
//
//ci:gate
func TestClientAccess(t *testing.T) {
	p := &probe{security: harness.NewSecurity(t)}
	p.brokers = harness.StartCluster(t, harness.ClusterOptions{Security: p.security, Env: map[string]string{
		"SKEIN_LOG_LEVEL": "debug", "SKEIN_PPROF": "true", "SKEIN_FLUSH": "interval",
		"SKEIN_LAG_CLUSTER": "local", "SKEIN_STREAM_ORIGINS": pageOrigin,
	}}).Live()
	p.anonymous = newLogin(t, p.security.ClientTLS(t, ""), false)
	p.admin = p.anonymous.with(p.basic("admin", p.security.AdminPassword))
	p.brokers[0].CreateTopic(t, "app-idle", 1, "")
	for _, name := range []string{"app", "hidden"} {
		p.brokers[0].CreateTopic(t, name, 1, "")
		p.brokers[0].MustProduce(t, name, "", "1")
	}
	for _, pair := range [][2]string{{"app", "app"}, {"app", "hidden"}, {"hidden", "app"}} {
		p.manage(t, "POST /v1/groups/"+pair[0]+"/seek", map[string]string{"topic": pair[1], "to": "earliest"})
	}

	t.Run("route matrix", p.testMatrix)
	t.Run("credentials", p.testCredentials)
	t.Run("denial precedes the body", p.testDenialPrecedesBody)
	t.Run("lag is filtered", p.testLagIsFiltered)
	t.Run("EventSource", p.testEventSource)
	t.Run("connection quota", p.testConnectionQuota)
	t.Run("binary port", p.testBinaryPort)
	t.Run("host and subject", p.testHostAndSubject)
	t.Run("schedules", p.testSchedules)
	t.Run("revocation", p.testRevocation)
	t.Run("SQS credentials", p.testSQSCredentials)
	t.Run("SQS permissions", p.testSQSPermissions)
	t.Run("SQS move task", p.testSQSMoveTask)
	t.Run("SQS anonymous", p.testSQSAnonymous)
	t.Run("SQS connection quota", p.testSQSConnectionQuota)
	t.Run("SQS revocation", p.testSQSRevocation)
	t.Run("no secret leaks", p.testNoSecretLeaks)
}

func (p *probe) testNoSecretLeaks(t *testing.T) {
	outputs := map[string]string{}
	for _, b := range p.brokers {
		outputs["the log of "+b.Host] = b.Log() + b.Stdout()
		p.expect(t, 200, p.anonymous, b.Addr(harness.MetricsPort), "GET /metrics", "")
		for _, path := range []string{"/v1/users", "/v1/tokens", "/v1/topic/__topics/partitions/0/records"} {
			p.expect(t, 200, p.admin, b.Addr(harness.AdminPort), "GET "+path, "")
		}
	}
	outputs["a response"] = p.responses.String()
	for where, text := range outputs {
		for _, secret := range p.secrets {
			if before, _, found := strings.Cut(text, secret); found {
				t.Errorf("%s contains a secret after %q", where, before[max(0, len(before)-200):])
			}
		}
	}
}

func newLogin(t *testing.T, cfg *tls.Config, http2 bool) login {
	transport := &http.Transport{TLSClientConfig: cfg, ForceAttemptHTTP2: http2}
	t.Cleanup(transport.CloseIdleConnections)
	return login{client: &http.Client{Transport: transport, Timeout: probeTimeout}}
}

func (p *probe) secret(s string) string {
	p.secrets = append(p.secrets, s)
	return s
}

func (p *probe) basic(user, password string) string {
	return "Basic " + p.secret(base64.StdEncoding.EncodeToString([]byte(user+":"+p.secret(password))))
}

// open sends a request such as "GET /status". header alternates names and values.
func (l login) open(addr, request, body string, header ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequest(method, "https://"+addr+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if l.authorization != "" {
		req.Header.Set("Authorization", l.authorization)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Add(header[i], header[i+1])
	}
	return l.client.Do(req)
}

// send returns the response to a request, without the body if it is a stream.
func (p *probe) send(t *testing.T, l login, addr, request, body string, header ...string) harness.Response {
	t.Helper()
	resp, err := l.open(addr, request, body, header...)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var text []byte
	if resp.Header.Get("Content-Type") != "text/event-stream" {
		if text, err = io.ReadAll(resp.Body); err != nil {
			t.Fatal(err)
		}
	}
	fmt.Fprintf(&p.responses, "%v %s\n", resp.Header, text)
	return harness.Response{Status: resp.StatusCode, Header: resp.Header, Body: string(text)}
}

func (p *probe) expect(t *testing.T, status int, l login, addr, request, body string, header ...string) harness.Response {
	t.Helper()
	r := p.send(t, l, addr, request, body, header...)
	if r.Status != status {
		t.Fatalf("%s on %s: got %d %.300s, want %d", request, addr, r.Status, r.Body, status)
	}
	if status == 401 && r.Header.Get("WWW-Authenticate") == "" {
		t.Fatalf("%s on %s: 401 without a challenge", request, addr)
	}
	return r
}

// manage sends an administrative request. Its response is not recorded, since it may be a new token.
func (p *probe) manage(t *testing.T, request string, body any) string {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	text, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	r, err := p.brokers[0].Do(method, harness.AdminPort, path, text, "Content-Type", "application/json")
	if err != nil || r.Status/100 != 2 {
		t.Fatalf("%s: %v %v", request, r, err)
	}
	return r.Body
}

// await waits until every broker responds to a request with status.
func (p *probe) await(t *testing.T, status int, l login, request string) {
	t.Helper()
	for _, b := range p.brokers {
		harness.Eventually(t, probeTimeout, fmt.Sprint(request, " returns ", status), func() bool {
			return p.send(t, l, b.Addr(harness.AdminPort), request, "").Status == status
		})
	}
}

func (p *probe) grant(t *testing.T, principal string, acls ...core.ACL) {
	t.Helper()
	for _, acl := range acls {
		acl.Principal = principal
		p.manage(t, "POST /v1/acls", map[string][]core.ACL{"acls": {acl}})
	}
}

// user creates a user and returns a token login that all brokers accept. Changes replicate in
// order, so the brokers then know all earlier ones too.
func (p *probe) user(t *testing.T, acls ...core.ACL) (name string, _ login) {
	t.Helper()
	p.users++
	name = fmt.Sprint("user", p.users)
	p.manage(t, "PUT /v1/users/"+name, map[string]string{"password": p.secret(rand.Text())})
	p.grant(t, "User:"+name, acls...)
	_, l := p.token(t, name, "1h")
	p.await(t, 200, l, "GET /v1/whoami")
	return name, l
}

func (p *probe) token(t *testing.T, user, ttl string) (id string, _ login) {
	t.Helper()
	var token struct{ ID, Secret string }
	if err := json.Unmarshal([]byte(p.manage(t, "POST /v1/tokens", map[string]string{"user": user, "ttl": ttl})), &token); err != nil {
		t.Fatal(err)
	}
	return token.ID, p.anonymous.with("Bearer " + p.secret(token.Secret))
}

// onApp allows op on the cluster, or on the topics or groups whose names start with "app".
func onApp(resource core.ResourceType, op core.Operation) core.ACL {
	if resource == core.ResourceCluster {
		return core.ACL{Resource: resource, Operation: op}
	}
	return core.ACL{Resource: resource, Operation: op, Name: "app", Prefix: true}
}
