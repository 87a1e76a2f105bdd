//go:build cluster

package security

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skeinmq/skein/api"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

const streamOfApp = "GET /v1/topic/app/stream"

//ci:gate
func TestFeedTokens(t *testing.T) {
	p := &probe{security: harness.NewSecurity(t)}
	p.brokers = harness.StartCluster(t, harness.ClusterOptions{Security: p.security, Env: map[string]string{
		"SKEIN_LOG_LEVEL": "debug", "SKEIN_PPROF": "true", "SKEIN_FLUSH": "interval",
		"SKEIN_LAG_CLUSTER": "local", "SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort),
	}}).Live()
	p.anonymous = newLogin(t, p.security.ClientTLS(t, ""), true)
	p.admin = p.anonymous.with(p.basic("admin", p.security.AdminPassword))
	for _, topic := range []string{"app", "app-other"} {
		p.brokers[0].CreateTopic(t, topic, 1, "")
		for _, key := range []string{"bob", "%22ann%22", "ann"} {
			p.manage(t, "POST /v1/topic/"+topic+"/messages?partitionKey="+key, 1)
		}
	}
	p.user(t)

	t.Run("routes", p.testFeedTokenOnEveryRoute)
	t.Run("protocols", p.testFeedTokenInOtherProtocols)
	t.Run("keys and topics", p.testFeedTokenOnOtherFeeds)
	t.Run("revocation", p.testFeedTokenRevocation)
	t.Run("no secret leaks", p.testNoSecretLeaks)
}

// feedToken returns a login for the key "ann".
func (p *probe) feedToken(t *testing.T, parent login, topic, ttl string) login {
	t.Helper()
	body := fmt.Sprintf(`{"topic":%q,"key":"ann","ttl":%q}`, topic, ttl)
	resp, err := parent.open(p.brokers[0].Addr(harness.AdminPort), "POST /v1/tokens", body)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var created core.FeedToken
	if err := json.NewDecoder(resp.Body).Decode(&created); err != nil || resp.StatusCode != 201 {
		t.Fatalf("create a feed token: got %s, %v", resp.Status, err)
	}
	return p.anonymous.with("Bearer " + p.secret(created.Secret))
}

func (l login) token() string { return strings.TrimPrefix(l.authorization, "Bearer ") }

// The token's parent is the superuser, so no ACL can hide a route that accepts it.
func (p *probe) testFeedTokenOnEveryRoute(t *testing.T) {
	described, err := api.RouteParameters()
	if err != nil {
		t.Fatal(err)
	}
	b := p.brokers[1]
	feed := p.feedToken(t, p.admin, "app", "1h")
	p.await(t, 200, feed, streamOfApp)
	cookies := fmt.Sprintf("skein_token=%s; skein_console=%[1]s", feed.token())
	http1 := newLogin(t, p.security.ClientTLS(t, ""), false).with(feed.authorization)
	topicID := b.Topic(t, "app").ID
	public := []string{"GET /healthz/live", "GET /healthz/ready", "GET /metrics", "GET /v1/openapi.yaml"}

	for _, route := range slices.Sorted(maps.Keys(described.Query)) {
		sample := routeSamples[route]
		method, path, _ := strings.Cut(fillRoute(route, topicID), " ")
		want := 401
		if method+" "+path == streamOfApp || slices.Contains(public, route) {
			want = 200
		}
		served := 0
		for port := harness.AdminPort; port <= harness.MetricsPort; port++ {
			addr := b.Addr(port)
			request := method + " " + path + sample.query
			if r := p.send(t, feed, addr, request, sample.body); r.Status == 404 || r.Status == 405 {
				p.expect(t, r.Status, p.anonymous, addr, request, sample.body) // the port lacks the route
				continue
			}
			served++
			p.expect(t, want, feed, addr, request, sample.body)
			p.expect(t, want, feed, addr, method+" "+pathAlias(path)+sample.query, sample.body)
			p.expect(t, want, http1, addr, request, sample.body)
			p.expect(t, want, p.anonymous, addr, request, sample.body, "Cookie", cookies)
		}
		if served == 0 {
			t.Errorf("no port serves %s", route)
		}
	}
	t.Logf("tried %d routes", len(described.Query))
}

func (p *probe) testFeedTokenInOtherProtocols(t *testing.T) {
	b := p.brokers[1]
	addr := b.Addr(harness.AdminPort)
	feed := p.feedToken(t, p.admin, "app", "1h")
	_, full := p.token(t, "admin", "1h")
	p.await(t, 200, full, "GET /v1/whoami")

	loginToKafka := func(mechanism sasl.Mechanism) error {
		cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.DialTLSConfig(p.security.ClientTLS(t, "")), kgo.SASL(mechanism))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		ctx, cancel := context.WithTimeout(t.Context(), probeTimeout)
		defer cancel()
		return cl.Ping(ctx)
	}
	if err := loginToKafka(oauth.Auth{Token: full.token()}.AsMechanism()); err != nil {
		t.Errorf("Kafka, with an API token: %v", err)
	}
	for _, mechanism := range []sasl.Mechanism{
		oauth.Auth{Token: feed.token()}.AsMechanism(),
		plain.Auth{User: "admin", Pass: feed.token()}.AsMechanism(),
		scram.Auth{User: "admin", Pass: feed.token()}.AsSha256Mechanism(),
		scram.Auth{User: "admin", Pass: feed.token()}.AsSha512Mechanism(),
	} {
		if err := loginToKafka(mechanism); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("Kafka, %s: got %v", mechanism.Name(), err)
		}
	}

	_, err := p.sqsClient(p.anonymous, &sqstest.Key{AccessKeyID: feed.token(), SecretAccessKey: feed.token()}).Call(t.Context(), "ListQueues", nil)
	wantSQSError(t, "as an SQS key", err, 403, "InvalidClientTokenId")
	if r := p.send(t, feed, addr, "POST /", "{}", "X-Amz-Target", "AmazonSQS.ListQueues"); r.Status/100 != 4 {
		t.Errorf("SQS, as a bearer token: got %d %s", r.Status, r.Body)
	}

	const page = "GET /ui/topics"
	showsTopics := func(l login, header ...string) bool {
		return strings.Contains(p.send(t, l, addr, page, "", header...).Body, "app-other")
	}
	if !showsTopics(full) || !showsTopics(p.anonymous, "Cookie", "skein_console="+full.token()) {
		t.Error("the console shows no topics to an API token")
	}
	if showsTopics(feed) || showsTopics(p.anonymous, "Cookie", "skein_console="+feed.token()) {
		t.Error("the console shows topics to a feed token")
	}
	signsIn := func(l login) bool {
		browser := *l.client
		browser.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		resp, err := browser.PostForm(b.URL(harness.AdminPort, "/ui/sign-in"), map[string][]string{"token": {l.token()}})
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return slices.ContainsFunc(resp.Cookies(), func(c *http.Cookie) bool { return c.Value != "" })
	}
	if !signsIn(full) || signsIn(feed) {
		t.Error("only the API token must sign in to the console")
	}

	// The binary port and the two peer ports have no place for a token.
	http1 := newLogin(t, p.security.ClientTLS(t, ""), false).with(feed.authorization)
	for port := harness.BinaryPort; port <= harness.BinaryPort+2; port++ {
		if resp, err := http1.open(b.Addr(port), streamOfApp, ""); err == nil {
			resp.Body.Close()
			t.Errorf("port %d has responded with %s", port, resp.Status)
		}
	}
}

func (p *probe) testFeedTokenOnOtherFeeds(t *testing.T) {
	feed := p.feedToken(t, p.admin, "app", "1h")
	for _, b := range p.brokers {
		addr := b.Addr(harness.AdminPort)
		// Ann's record is the last of the only partition, so any other would arrive first.
		for _, query := range []string{"", "&key=bob", "&key=", "&key=%22ann%22", "&raw=true", "&decode=true"} {
			if key := firstKey(t, feed, addr, streamOfApp+"?from=earliest"+query); key != "ann" {
				t.Errorf("with %q, the stream has the key %q", query, key)
			}
		}
		for _, query := range []string{"?group=app&consumerId=c", "?consumerId=c", "?consumer_id=c", "?partition=0", "?partition=0&offset=0"} {
			p.expect(t, 403, feed, addr, streamOfApp+query, "")
		}
		for _, topic := range []string{"app-other", "app-missing", "APP", "__topics"} {
			p.expect(t, 401, feed, addr, "GET /v1/topic/"+topic+"/stream", "")
		}
	}
}

// firstKey returns the key of the first record of a stream.
func firstKey(t *testing.T, l login, addr, request string) string {
	t.Helper()
	resp, err := l.open(addr, request, "")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		var record struct{ Key string }
		data, isData := strings.CutPrefix(lines.Text(), "data: ")
		if isData && json.Unmarshal([]byte(data), &record) == nil && record.Key != "" {
			return record.Key
		}
	}
	t.Fatalf("%s: got %s, and no record", request, resp.Status)
	return ""
}

// Each revocation must end the token's open streams at all brokers, and keep it from opening others.
func (p *probe) testFeedTokenRevocation(t *testing.T) {
	type parent struct {
		user, topic, tokenID  string
		password, token, cert login
		account               map[string]string
	}
	readACL := func(principal, topic string) map[string][]core.ACL {
		return map[string][]core.ACL{"acls": {{Principal: principal, Resource: core.ResourceTopic, Name: topic, Operation: core.OpRead}}}
	}
	byPassword := func(a parent) login { return a.password }
	byToken := func(a parent) login { return a.token }
	createAgain := func(a parent) {
		p.manage(t, "DELETE /v1/users/"+a.user, nil)
		p.manage(t, "PUT /v1/users/"+a.user, a.account)
		p.manage(t, "POST /v1/acls", readACL(a.user, a.topic))
	}
	var checks []func()
	for i, tc := range []struct {
		name   string
		parent func(parent) login
		revoke func(parent)
		status int
	}{
		{"parent revoked", byToken, func(a parent) { p.manage(t, "DELETE /v1/tokens/"+a.tokenID, nil) }, 401},
		{"password changed", byPassword, func(a parent) { p.manage(t, "PUT /v1/users/"+a.user, map[string]string{"password": rand.Text()}) }, 401},
		{"user created again", byPassword, createAgain, 401},
		{"token's user created again", byToken, createAgain, 401},
		{"ACL removed", byToken, func(a parent) { p.manage(t, "POST /v1/acls/remove", readACL(a.user, a.topic)) }, 403},
		{"subject's ACL removed", func(a parent) login { return a.cert }, func(a parent) {
			p.manage(t, "POST /v1/acls/remove", readACL("User:CN="+a.user, a.topic))
		}, 403},
		{"topic created again", byToken, func(a parent) {
			p.manage(t, "DELETE /v1/topics/"+a.topic, nil)
			p.brokers[0].CreateTopic(t, a.topic, 1, "")
		}, 401},
	} {
		a := parent{user: fmt.Sprint("backend", i), topic: fmt.Sprint("feed", i), account: map[string]string{"password": rand.Text()}}
		p.brokers[0].CreateTopic(t, a.topic, 1, "")
		p.manage(t, "PUT /v1/users/"+a.user, a.account)
		p.manage(t, "POST /v1/acls", readACL(a.user, a.topic))
		p.manage(t, "POST /v1/acls", readACL("User:CN="+a.user, a.topic))
		a.password = p.anonymous.with(p.basic(a.user, a.account["password"]))
		a.cert = newLogin(t, p.security.ClientTLS(t, a.user), false)
		a.tokenID, a.token = p.token(t, a.user, "1h")

		feed := p.feedToken(t, tc.parent(a), a.topic, "1h")
		request := "GET /v1/topic/" + a.topic + "/stream"
		p.await(t, 200, feed, request)
		var streams []io.ReadCloser
		for _, b := range p.brokers {
			resp, err := feed.open(b.Addr(harness.AdminPort), request, "")
			if err != nil || resp.StatusCode != 200 {
				t.Fatal(tc.name, resp, err)
			}
			streams = append(streams, resp.Body)
		}
		tc.revoke(a)
		ended := make(chan error, len(streams))
		for _, stream := range streams {
			go func() {
				defer stream.Close()
				_, err := io.Copy(io.Discard, stream)
				ended <- err
			}()
		}
		checks = append(checks, func() {
			for range streams {
				if err := <-ended; err != nil {
					t.Errorf("%s: a stream did not end: %v", tc.name, err)
				}
			}
			p.await(t, tc.status, feed, request)
		})
	}
	for _, check := range checks {
		check()
	}

	// On a slow machine, the token may expire before its stream opens.
	expiring := p.feedToken(t, p.admin, "app", "2s")
	resp, err := expiring.open(p.brokers[1].Addr(harness.AdminPort), streamOfApp, "")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Errorf("expiry: the stream did not end: %v", err)
	}
	p.await(t, 401, expiring, streamOfApp)
}
