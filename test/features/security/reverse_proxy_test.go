//go:build cluster

package security

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// proxied is a probe that reaches the brokers through a reverse proxy.
type proxied struct {
	*probe
	addr  string
	topic string
}

// TestReverseProxies runs the configurations of docs/deploy/proxy.md. test/interop/libraries gives them failing brokers.
func TestReverseProxies(t *testing.T) {
	t.Parallel()
	p := &probe{security: harness.NewSecurity(t)}
	issuer := startProvider(t, p.security)
	env := harness.RelayEnv(fmt.Sprint("localhost:", harness.KafkaExternalPort))
	maps.Copy(env, issuer.settings)
	c := harness.StartCluster(t, harness.ClusterOptions{Security: p.security, Env: env})
	p.brokers = c.Live()
	for _, version := range []int{1, 2} {
		t.Run(fmt.Sprint("HTTP", version), func(t *testing.T) { p.testHTTPProxies(t, c, issuer, version) })
	}
	t.Run("Kafka by server name", func(t *testing.T) { p.testKafkaByServerName(t, c) })
}

// testHTTPProxies uses each proxy with one major version of HTTP.
func (p *probe) testHTTPProxies(t *testing.T, c *harness.Cluster, issuer *provider, version int) {
	p.anonymous = newLogin(t, p.security.ClientTLS(t, ""), version == 2)
	p.anonymous.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	p.admin = p.anonymous.with(p.basic("admin", p.security.AdminPassword))

	for _, program := range harness.ReverseProxies {
		// Each test has a proxy of its own, because nginx remembers failures.
		run := func(name string, test func(proxied, *testing.T)) {
			t.Run(program+"/"+name, func(t *testing.T) {
				through := proxied{p, strings.TrimPrefix(c.StartReverseProxy(t, program), "https://"), fmt.Sprint(program, version, "-", name)}
				p.brokers[0].CreateTopic(t, through.topic, 1, "")
				test(through, t)
			})
		}
		if version == 1 { // with HTTP/2, Go's client keeps repeating a request that is too long for HAProxy
			run("long-requests", proxied.testLongRequests)
		}
		run("large-bodies", proxied.testLargeBodies)
		run("sign-in", func(p proxied, t *testing.T) { p.testLongestSignIn(t, issuer) })
		run("stream", func(p proxied, t *testing.T) { p.testStream(t, version) })
		run("sqs", proxied.testSignedRequests)
	}
}

func (p proxied) produceRequest() string { return "POST /v1/topic/" + p.topic + "/messages" }

// wantWrites requires that the proxy still serves another client.
func (p proxied) wantWrites(t *testing.T) {
	t.Helper()
	for range p.brokers {
		p.expect(t, http.StatusOK, p.admin, p.addr, p.produceRequest(), "1")
	}
}

// testLongRequests searches for the longest URL and token that the proxy passes on. It sends each
// candidate once for each broker, without a login. A comma triples in length when it is escaped.
func (p proxied) testLongRequests(t *testing.T) {
	rejections := []int{http.StatusBadRequest, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge}
	for name, send := range map[string]func(text string) (*http.Response, error){
		"console link": func(text string) (*http.Response, error) {
			return p.anonymous.open(p.addr, "GET /ui/topics/t?contains="+text, "")
		},
		"redirected path": func(text string) (*http.Response, error) {
			return p.anonymous.open(p.addr, "GET /v1//"+text, "")
		},
		"token": func(text string) (*http.Response, error) {
			return p.anonymous.with("Bearer "+strings.ReplaceAll(text, ",", "t")).open(p.addr, "GET /v1/topics", "")
		},
	} {
		tooLong := sort.Search(2<<20, func(length int) (isRejected bool) {
			for range p.brokers {
				resp, err := send(strings.Repeat(",", length))
				if err == nil {
					resp.Body.Close()
				}
				isRejected = err != nil || slices.Contains(rejections, resp.StatusCode)
			}
			p.wantWrites(t)
			return isRejected
		})
		t.Logf("the longest %s has %d bytes", name, tooLong-1)
		if tooLong < 8000 {
			t.Errorf("a %s of %d bytes is rejected", name, tooLong)
		}
	}
}

// testLargeBodies also sends bodies that the brokers reject without reading them.
func (p proxied) testLargeBodies(t *testing.T) {
	line := `"` + strings.Repeat("x", 500_000) + "\"\n"
	body := strings.Repeat(line, 32)
	for range 3 * len(p.brokers) {
		resp, err := p.anonymous.open(p.addr, p.produceRequest(), body)
		if err == nil { // the proxy may close the connection instead
			resp.Body.Close()
		}
	}
	p.wantWrites(t)
	p.expect(t, http.StatusOK, p.admin, p.addr, p.produceRequest()+"?split=lines", body)
}

// testLongestSignIn gives the console a JWT of nearly 4,000 bytes, which it returns in a cookie.
func (p proxied) testLongestSignIn(t *testing.T, issuer *provider) {
	const maxBytes = 4000
	padding := (maxBytes-len(issuer.token(t, `{"groups":""}`)))*3/4 - 2 // base64 has four bytes for three
	token := issuer.token(t, fmt.Sprintf(`{"groups":%q}`, strings.Repeat("g", padding)))
	for range p.brokers {
		resp, err := p.anonymous.postForm(p.addr, "/ui/sign-in", url.Values{"token": {token}}, http.Header{"Origin": {"https://" + p.addr}})
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if !strings.Contains(resp.Header.Get("Set-Cookie"), token) {
			t.Errorf("a sign-in with %d bytes got %s, and no cookie", len(token), resp.Status)
		}
	}
	p.wantWrites(t)
}

// testStream receives a record that is too small to fill a buffer.
func (p proxied) testStream(t *testing.T, version int) {
	resp, err := p.admin.open(p.addr, "GET /v1/topic/"+p.topic+"/stream?from=earliest", "")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.ProtoMajor != version {
		t.Errorf("the proxy responds with %s, want HTTP/%d", resp.Proto, version)
	}
	p.expect(t, http.StatusOK, p.admin, p.addr, p.produceRequest(), `"live"`)
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if strings.Contains(lines.Text(), `"live"`) {
			return
		}
	}
	t.Errorf("the stream ended without the record: %s, %v", resp.Status, lines.Err())
}

func (p proxied) testSignedRequests(t *testing.T) {
	key := p.sqsKey(t, "admin", "1h")
	for _, b := range p.brokers {
		direct := &sqstest.Client{Endpoint: b.URL(harness.AdminPort, ""), HTTP: p.anonymous.client, Key: key}
		harness.Eventually(t, probeTimeout, b.Host+" knows the key", func() bool {
			_, err := direct.Call(t.Context(), "ListQueues", sqstest.Request{})
			return err == nil
		})
	}
	sqs := &sqstest.Client{Endpoint: "https://" + p.addr, HTTP: p.anonymous.client, Key: key}
	queue := mustCall(t, sqs, "CreateQueue", sqstest.Request{"QueueName": p.topic + "-jobs"}).QueueURL
	if !strings.HasPrefix(queue, sqs.Endpoint+"/") {
		t.Errorf("the queue's URL %s does not lead to the proxy", queue)
	}
	mustCall(t, sqs, "SendMessage", sqstest.Request{"QueueUrl": queue, "MessageBody": "job"})
	if got := mustCall(t, sqs, "ReceiveMessage", sqstest.Request{"QueueUrl": queue, "WaitTimeSeconds": 15}); len(got.Messages) != 1 {
		t.Errorf("received %d messages, want 1", len(got.Messages))
	}
}

// testKafkaByServerName writes to every partition, and so uses each broker's spelling of the name.
func (p *probe) testKafkaByServerName(t *testing.T, c *harness.Cluster) {
	const topic, partitions = "by-server-name", 12
	p.brokers[0].CreateTopic(t, topic, partitions, "")
	front := net.JoinHostPort(harness.FreeHost(t), fmt.Sprint(harness.KafkaExternalPort))
	brokers := strings.Replace(harness.ProxyConfig(t, "Serve Kafka clients", c.Hosts...), "bind :9094", "", 1)
	route := strings.NewReplacer("bind :9094", "bind "+front, "kafka.example.com", "localhost").Replace(harness.ProxyConfig(t, "Route by server name"))
	harness.StartHAProxy(t, brokers+route).AwaitListener(front)

	config := p.security.ClientTLS(t, "shop")
	p.manage(t, "POST /v1/acls", map[string]any{"acls": []map[string]string{
		{"principal": "Cert:shop", "resource": "topic", "name": topic, "operation": "all"},
	}})
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		dialer := tls.Dialer{Config: config.Clone()}
		dialer.Config.ServerName, _, _ = net.SplitHostPort(addr)
		return dialer.DialContext(ctx, network, front)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprint("localhost:", harness.KafkaExternalPort)), kgo.Dialer(dial),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for partition := range int32(partitions) {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: partition}).FirstErr(); err != nil {
			t.Fatalf("partition %d: %v", partition, err)
		}
	}
}
