//go:build cluster

package security

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	readApp   = "GET /v1/topic/app/partitions/0/records"
	appInUI   = "GET /ui/topic?topic=app"
	clockSkew = 30 * time.Second // that brokers allow after a token's exp
)

var analyst = claims{"groups": []string{"staff", "analysts"}}

// issuersProbe is a probe whose brokers trust two issuers.
type issuersProbe struct {
	*probe
	company, kubernetes *mockIssuer
}

// The topic "app" has one partition, so one broker leads it and the other two forward.
func TestPodsAndPeople(t *testing.T) {
	p := &issuersProbe{probe: &probe{security: harness.NewSecurity(t)}, kubernetes: startAPIServer(t)}
	var settings map[string]string
	p.company, settings = startCompany(t)
	maps.Copy(settings, harness.RelayEnv("localhost:9094"))
	p.brokers = startPods(t, p.kubernetes, p.security, settings)
	p.prepare(t)
	p.grant(t, "OIDC:"+shopAccount, onApp(core.ResourceTopic, core.OpAll))
	p.grant(t, "OIDC:boss", onApp(core.ResourceTopic, core.OpAll))
	p.grant(t, "OIDC:system:serviceaccount:prod:other", core.ACL{Resource: core.ResourceTopic, Name: "other", Operation: core.OpRead})
	p.grant(t, core.AnyPrincipal, core.ACL{Resource: core.ResourceTopic, Name: "public", Operation: core.OpRead})
	p.user(t)

	t.Run("every port", p.testEveryPort)
	t.Run("forwarding", p.testForwarding)
	t.Run("Kafka renewal", p.testKafkaRenewal)
	t.Run("tools", p.testTools)
	t.Run("expiry", p.testExpiry)
	t.Run("company hangs", func(t *testing.T) { p.testHangingIssuer(t, p.company, p.kubernetes) })
	t.Run("Kubernetes hangs", func(t *testing.T) { p.testHangingIssuer(t, p.kubernetes, p.company) })
	t.Run("no secret leaks", p.testNoSecretLeaks)
}

// prepare creates the topic "app" with a record, and gives the analysts access.
func (p *issuersProbe) prepare(t *testing.T) {
	p.anonymous = newLogin(t, p.security.ClientTLS(t, ""), false)
	p.anonymous.client.Timeout = 3 * probeTimeout // outlasts the token of testExpiry
	p.anonymous.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	p.admin = p.anonymous.with(p.basic("admin", p.security.AdminPassword))
	p.brokers[0].CreateTopic(t, "app", 1, "")
	p.brokers[0].MustProduce(t, "app", "ann", "1")
	p.grant(t, "Group:analysts", onApp(core.ResourceTopic, core.OpAll), onApp(core.ResourceGroup, core.OpRead))
}

func (p *issuersProbe) bearer(token string) login {
	return p.anonymous.with("Bearer " + p.secret(token))
}

// testEveryPort tries each issuer's tokens with its own subjects and groups, and with the other's.
func (p *issuersProbe) testEveryPort(t *testing.T) {
	company, kubernetes := p.company, p.kubernetes
	for _, tc := range []struct {
		name, token string
		status      int
		cause       string
	}{
		{"a member", company.token(t, analyst), 200, ""},
		{"a person with ACLs", company.token(t, claims{"sub": "boss"}), 200, ""},
		{"a pod", kubernetes.token(t, nil), 200, ""},
		{"a person in other groups", company.token(t, claims{"groups": []string{"staff", "x\nanalysts"}}), 403, "OIDC:ann"},
		{"a group as a subject", company.token(t, claims{"sub": "Group:analysts"}), 403, "OIDC:Group:analysts"},
		{"a pod's subject as a group", company.token(t, claims{"groups": []string{shopAccount, "OIDC:" + shopAccount}}), 403, "OIDC:ann"},
		{"a person with a pod's subject", company.token(t, claims{"sub": shopAccount}), 401, "reserved for Kubernetes"},
		{"a pod's claims from the company", company.token(t, kubernetes.defaults), 0, ""},
		{"a person's claims from Kubernetes", company.tokenWith(t, kubernetes.key, claims{"sub": "boss"}), 0, ""},
		{"a pod with a person's subject", kubernetes.token(t, claims{"sub": "boss"}), 401, "not for a service account"},
		{"a pod with groups", kubernetes.token(t, claims{"sub": "system:serviceaccount:prod:other", "groups": analyst["groups"]}), 403, "prod:other"},
		{"a pod that only * covers", kubernetes.token(t, claims{"sub": "system:serviceaccount:prod:stranger"}), 401, "needs an ACL"},
		{"a pod with the company's audience", kubernetes.token(t, claims{"aud": "skein"}), 401, "audience"},
		{"a person with the pods' audience", company.token(t, claims{"aud": "skein.prod"}), 401, "audience"},
		{"a third issuer", company.token(t, claims{"iss": "https://other.invalid"}), 401, "issuer that this cluster trusts"},
		{"too many groups", company.token(t, claims{"groups": strings.Repeat("g", 16<<10)}), 401, "fewer groups"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := p.bearer(tc.token)
			for _, b := range p.brokers {
				p.expectOverHTTP(t, b, l, tc.status, tc.cause)
				for _, port := range []int{harness.KafkaPort, harness.KafkaExternalPort} {
					p.expectOverKafka(t, b.Addr(port), tc.token, tc.status)
				}
			}
		})
	}
}

// expectOverHTTP takes the status 0 for a token with an unknown key. That gets 401 if the broker has just
// fetched the keys, and otherwise 503.
func (p *issuersProbe) expectOverHTTP(t *testing.T, b *harness.Broker, l login, status int, cause string) {
	t.Helper()
	for _, route := range []struct {
		port    int
		request string
	}{
		{harness.AdminPort, readApp}, {harness.AdminPort, produceToApp}, {harness.ProducePort, produceToApp},
		{harness.ConsumePort, readApp}, {harness.ConsumePort, streamOfApp},
	} {
		body := ""
		if route.request == produceToApp {
			body = "1"
		}
		r := p.send(t, l, b.Addr(route.port), route.request, body)
		isUnknownKey := status == 0 && (r.Status == 401 || r.Status == 503)
		if !isUnknownKey && r.Status != status || !strings.Contains(r.Body, cause) {
			t.Errorf("%s on port %d: got %d %.200s, want %d %s", route.request, route.port, r.Status, r.Body, status, cause)
		}
	}

	addr := b.Addr(harness.AdminPort)
	if r := p.send(t, l, addr, appInUI, ""); (r.Status == 200) != (status == 200) {
		t.Errorf("the console responds with %d, but the API with %d", r.Status, status)
	}
	if status == 401 {
		if r := p.send(t, l, addr, "GET /ui/sign-in", ""); !strings.Contains(r.Body, cause) {
			t.Errorf("the sign-in page does not say %q", cause)
		}
	}
	// SQS accepts no bearer token at all.
	p.expect(t, 403, l, addr, "POST /", "{}", "X-Amz-Target", "AmazonSQS.ListQueues")
}

func (p *issuersProbe) expectOverKafka(t *testing.T, addr, token string, status int) {
	t.Helper()
	c := p.dialKafka(t, addr)
	defer c.Close()
	loggedIn := c.logIn(token)
	if loggedIn != (status == 200 || status == 403) {
		t.Fatalf("Kafka at %s: logged in: %t, but HTTP responds with %d", addr, loggedIn, status)
	}
	if loggedIn && c.mayDescribeApp(t) != (status == 200) {
		t.Errorf("Kafka at %s differs from HTTP, which responds with %d", addr, status)
	}
}

// kafkaConn sends one request at a time, so that a test decides when it logs in again.
type kafkaConn struct{ *tls.Conn }

func (p *issuersProbe) dialKafka(t *testing.T, addr string) kafkaConn {
	c := dialProbe(t, addr, p.security.ClientTLS(t, ""))
	_ = c.SetDeadline(time.Now().Add(p.anonymous.client.Timeout))
	return kafkaConn{c}
}

// call needs a version without tagged fields.
func (c kafkaConn) call(req kmsg.Request) (kmsg.Response, error) {
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(c, frame); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(frame[4:])
}

func (c kafkaConn) logIn(token string) bool {
	if _, err := c.call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"}); err != nil {
		return false
	}
	resp, err := c.call(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")})
	return err == nil && resp.(*kmsg.SASLAuthenticateResponse).SessionLifetimeMillis > 0
}

// mayDescribeApp sends a request that the external port relays to the partition's leader.
func (c kafkaConn) mayDescribeApp(t *testing.T) bool {
	t.Helper()
	resp, err := c.call(&kmsg.ListOffsetsRequest{Version: 2, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "app", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode != kerr.TopicAuthorizationFailed.Code
}

// poll registers a consumer of "app" in a new group, and returns the result of its first poll.
func (p *issuersProbe) poll(t *testing.T, l login, b *harness.Broker, group string, header ...string) harness.Response {
	t.Helper()
	p.manage(t, "POST /v1/groups/"+group+"/seek", map[string]string{"topic": "app", "to": "earliest"})
	addr := b.Addr(harness.ConsumePort)
	p.expect(t, 200, l, addr, fmt.Sprintf("POST /v1/consumer/register?consumerId=%s&group=%[1]s&topic=app", group), "", header...)
	return p.send(t, l, addr, "POST /v1/consumer/poll?wait=10s&consumerId="+group, "", header...)
}

func (p *issuersProbe) testForwarding(t *testing.T) {
	member, stranger := p.bearer(p.company.token(t, analyst)), p.bearer(p.company.token(t, nil))
	for i, b := range p.brokers {
		if r := p.poll(t, member, b, fmt.Sprint("app-", i)); r.Status != 200 {
			t.Errorf("a poll at broker %d: got %d %s", i, r.Status, r.Body)
		}
		p.expect(t, 403, stranger, b.Addr(harness.AdminPort), readApp, "", "Skein-Principal", "OIDC:ann", "Skein-Principal", "analysts")
	}
}

// A connection, also a relayed one, has the groups of its latest token and the current ACLs.
func (p *issuersProbe) testKafkaRenewal(t *testing.T) {
	for i, b := range p.brokers {
		c, newGroup := p.dialKafka(t, b.Addr(harness.KafkaExternalPort)), fmt.Sprint("new-", i)
		if !c.logIn(p.company.token(t, analyst)) || !c.mayDescribeApp(t) {
			t.Fatalf("broker %d denies a member", i)
		}
		if !c.logIn(p.company.token(t, claims{"groups": newGroup})) || c.mayDescribeApp(t) {
			t.Errorf("broker %d keeps the groups of the first token", i)
		}
		p.grant(t, "Group:"+newGroup, onApp(core.ResourceTopic, core.OpRead))
		harness.Eventually(t, probeTimeout, "a new ACL applies to the open connection", func() bool { return c.mayDescribeApp(t) })
	}
}

func (p *issuersProbe) testTools(t *testing.T) {
	binary, _ := harness.Binary() // TestMain has checked the error
	home := t.TempDir()
	for name, content := range map[string]string{
		"operator": p.company.token(t, claims{"groups": []string{"/ops/on call", "staff"}}),
		"loner":    p.company.token(t, nil),
		"keep":     `acls: [{principal: "Group:/ops/on call", cluster: true, operations: [alter, describe]}]`,
		"lose":     `acls: [{principal: "Group:/ops/on call", cluster: true, operations: [describe]}]`,
		"deny":     `acls: [{principal: "Group:staff", topics: [app], operations: [read], deny: true}]`,
		"quota":    `quotas: [{principal: "Group:staff", connections: 1}]`,
	} {
		writeTestFile(t, filepath.Join(home, name), content)
	}
	w := workstation{home, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "BINARY=" + binary}}
	w.run(t, fmt.Sprintf("broker contexts set prod -b %s --ca-file %s --user admin --password-file %s; broker contexts use prod",
		p.brokers[0].Host, p.security.CAFile, p.security.PasswordFile))

	w.run(t, `test "$(broker whoami --token-file operator)" = OIDC:ann`, "Group:/ops/on call\nGroup:staff\n")
	w.run(t, "broker whoami --token-file operator --json", `"staff"`)
	w.run(t, "broker whoami --token-file loner", "OIDC:ann", "has no groups")
	w.run(t, `test "$(broker whoami 2>&1)" = User:admin`)

	w.run(t, "broker acls add 'group:/ops/on call' --cluster --operation alter")
	w.run(t, "broker apply -f keep --token-file operator")
	w.run(t, "fails broker apply -f lose --token-file operator", "could lose alter")
	w.run(t, "fails broker apply -f deny", "can only be allowed")
	w.run(t, "fails broker apply -f quota", "cannot have a quota")
	harness.Eventually(t, probeTimeout, "the audit log names the operator's group", func() bool {
		return strings.Contains(p.brokers[0].Log(), `"principal":"OIDC:ann","groups":["/ops/on call"],"action":"add-acls"`)
	})
}

// testExpiry opens all that a member's token can open, and lets the token expire. The person can still
// log in afterwards, but without the group.
func (p *issuersProbe) testExpiry(t *testing.T) {
	expires := time.Now().Add(probeTimeout).Truncate(time.Second)
	token := p.company.token(t, claims{"groups": "analysts", "exp": expires.Add(-clockSkew).Unix()})
	member, addr := p.bearer(token), p.brokers[0].Addr(harness.AdminPort)
	feed := p.feedToken(t, member, "app", "1h")
	p.expect(t, 403, member, addr, "POST /v1/tokens", `{"ttl":"1h"}`)
	p.expect(t, 403, member, addr, "PUT /v1/schedules/tick", `{"topic":"app","value":"1","every":"1h"}`)

	resp, err := member.postForm(addr, "/ui/sign-in", map[string][]string{"token": {token}}, http.Header{})
	if err != nil || len(resp.Cookies()) != 1 {
		t.Fatal(resp, err)
	}
	resp.Body.Close()
	session := resp.Cookies()[0].Name + "=" + resp.Cookies()[0].Value
	p.expect(t, 200, p.anonymous, addr, appInUI, "", "Cookie", session)

	var open sync.WaitGroup
	awaitEnd := func(what string, r io.ReadCloser) {
		open.Go(func() {
			defer r.Close()
			_, _ = io.Copy(io.Discard, r) // a timeout is late
			if late := time.Since(expires); late < 0 || late > probeTimeout {
				t.Errorf("%s ended %v after the token", what, late)
			}
		})
	}
	defer open.Wait()
	for i, b := range p.brokers {
		for what, stream := range map[string]struct {
			login login
			query string
		}{
			"a stream":         {member, ""},
			"a group's stream": {member, fmt.Sprintf("?group=app-stream-%d&consumerId=s%[1]d", i)},
			"a feed":           {feed, ""},
		} {
			resp, err := stream.login.open(b.Addr(harness.AdminPort), streamOfApp+stream.query, "")
			if err != nil || resp.StatusCode != 200 {
				t.Fatal(what, resp, err)
			}
			awaitEnd(what, resp.Body)
		}
		for _, port := range []int{harness.KafkaPort, harness.KafkaExternalPort} {
			c := p.dialKafka(t, b.Addr(port))
			if !c.logIn(token) || !c.mayDescribeApp(t) {
				t.Fatalf("Kafka at %s denies a member", b.Addr(port))
			}
			awaitEnd("a Kafka connection", c)
		}
	}
	open.Wait()

	p.expect(t, 401, member, addr, readApp, "")
	p.expect(t, 401, feed, addr, streamOfApp, "")
	p.expect(t, 303, p.anonymous, addr, appInUI, "", "Cookie", session)
	p.expect(t, 403, p.bearer(p.company.token(t, claims{"groups": "staff"})), addr, readApp, "")
}

// testHangingIssuer needs no clock: the logins of the healthy issuer must end while one of the other
// still waits for its keys.
func (p *issuersProbe) testHangingIssuer(t *testing.T, hung, healthy *mockIssuer) {
	addr := p.brokers[0].Addr(harness.AdminPort)
	hung.hangs.Store(true)
	defer hung.hangs.Store(false)
	rotated := p.bearer(hung.tokenWith(t, newSigningKey(t), nil))
	logins := []login{p.bearer(hung.token(t, nil))} // its key is known
	for range 10 {
		logins = append(logins, p.bearer(healthy.token(t, nil)))
	}

	var waiting chan struct{}
	harness.Eventually(t, probeTimeout, "a login waits for the issuer", func() bool {
		done := make(chan struct{})
		waiting = done
		go func() {
			defer close(done)
			if resp, err := rotated.open(addr, "GET /v1/whoami", ""); err == nil {
				resp.Body.Close()
			}
		}()
		select {
		case <-done: // the broker has fetched the keys too recently
			return false
		case <-time.After(time.Second):
			return hung.hanging.Load() > 0
		}
	})
	for _, l := range logins {
		p.expect(t, 200, l, addr, "GET /v1/whoami", "")
	}
	select {
	case <-waiting:
		t.Error("the other logins took as long as the fetch that hangs")
	default:
	}
	<-waiting
}

// During a roll, a broker of the last release grants nothing for a group, and keeps its ACLs.
func TestGroupsBesideTheLastRelease(t *testing.T) {
	old := harness.ReleasedBroker(t, harness.LastRelease)
	p := &issuersProbe{probe: &probe{security: harness.NewSecurity(t)}}
	var settings map[string]string
	p.company, settings = startCompany(t)
	maps.Copy(settings, harness.RelayEnv("localhost:9094"))
	isOld := []bool{false, true, true}
	c := harness.StartCluster(t, harness.ClusterOptions{Security: p.security, Env: settings, Prepare: func(i int, o *harness.Options) {
		if isOld[i] {
			o.Binary = old
		}
	}})
	p.brokers = c.Live()
	p.prepare(t)
	p.grant(t, "OIDC:boss", onApp(core.ResourceTopic, core.OpAll), onApp(core.ResourceGroup, core.OpRead))
	p.user(t)

	member := p.bearer(p.company.token(t, analyst))
	boss := p.bearer(p.company.token(t, claims{"sub": "boss", "groups": analyst["groups"]}))
	feed := p.feedToken(t, member, "app", "1h")
	for i, b := range p.brokers {
		if r := p.poll(t, boss, b, fmt.Sprint("app-", i)); r.Status != 200 {
			t.Errorf("a poll with a stored ACL at broker %d: got %d %s", i, r.Status, r.Body)
		}
		p.expectOverKafka(t, b.Addr(harness.KafkaExternalPort), boss.token(), 200)
		if isOld[i] {
			p.expect(t, 403, member, b.Addr(harness.AdminPort), readApp, "")
			p.expect(t, 403, feed, b.Addr(harness.AdminPort), streamOfApp, "")
		}
	}

	// An old broker's change to the accounts keeps the group's ACLs.
	p.brokers[1].Must(t, 204, "PUT", harness.AdminPort, "/v1/users/late", `{"password":"a password"}`)
	for i := range isOld {
		if isOld[i] {
			c.Stop(t, i)
			isOld[i] = false
			c.Start(t, i)
			c.WaitServing(t, time.Minute)
		}
	}
	p.brokers = c.Live()
	p.await(t, 200, member, readApp)
}
