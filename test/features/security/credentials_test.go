//go:build cluster

package security

import (
	"bufio"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
)

const (
	produceToApp = "POST /v1/topic/app/messages"
	pageOrigin   = "https://shop.example"
)

// testCredentials alternates credentials on shared connections, as a reverse proxy does, on the
// fast path and on HTTP/2.
func (p *probe) testCredentials(t *testing.T) {
	write := onApp(core.ResourceTopic, core.OpWrite)
	p.grant(t, "Cert:writer", write)
	_, expired := p.token(t, "admin", "1ms")
	_, writer := p.user(t, write)
	_, reader := p.user(t, onApp(core.ResourceTopic, core.OpRead))
	p.await(t, 401, expired, "GET /v1/whoami")
	const handedOver = "skein_produce_http_handed_over_connections_total"
	for _, b := range p.brokers {
		for _, http2 := range []bool{false, true} {
			before := b.Metric(t, handedOver)
			plain, certified := newLogin(t, p.security.ClientTLS(t, ""), http2), newLogin(t, p.security.ClientTLS(t, "writer"), http2)
			for _, addr := range []string{b.Addr(harness.AdminPort), b.Addr(harness.ProducePort)} {
				p.expect(t, 200, plain.with(writer.authorization), addr, produceToApp, "1")
				p.expect(t, 403, plain.with(writer.authorization), addr, "POST /v1/topic/hidden/messages", "1")
				p.expect(t, 403, plain.with(reader.authorization), addr, produceToApp, "1")
				p.expect(t, 200, plain.with(p.admin.authorization), addr, produceToApp, "1")
				p.expect(t, 401, plain, addr, produceToApp, "1")
				p.expect(t, 200, certified, addr, produceToApp, "1")
				p.expect(t, 403, certified.with(reader.authorization), addr, produceToApp, "1")
				for _, invalid := range []string{
					expired.authorization, p.basic("admin", rand.Text()), p.secret(rand.Text()), "Bearer", "Basic Og==", "Basic !",
				} {
					p.expect(t, 401, certified.with(invalid), addr, produceToApp, "1")
				}
			}
			if !http2 && b.Metric(t, handedOver) != before {
				t.Error("a connection left the fast path")
			}
			p.expect(t, 401, plain.with(writer.authorization), b.Addr(harness.ProducePort), produceToApp, "1", "Authorization", writer.authorization)
		}
	}
}

func dialProbe(t *testing.T, addr string, cfg *tls.Config) *tls.Conn {
	t.Helper()
	conn, err := tls.Dial("tcp", addr, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(probeTimeout))
	return conn
}

// startUpload sends the head of a request with a one-byte body. finish sends the rest and returns
// the status.
func (p *probe) startUpload(t *testing.T, request, authorization string) (finish func(body string) int) {
	conn := dialProbe(t, p.brokers[0].Addr(harness.AdminPort), p.security.ClientTLS(t, ""))
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: broker\r\nAuthorization: %s\r\nContent-Length: 1\r\n\r\n", request, authorization)
	return func(body string) int {
		fmt.Fprint(conn, body)
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.StatusCode
	}
}

func (p *probe) testDenialPrecedesBody(t *testing.T) {
	for _, request := range []string{produceToApp, "POST /v1/topics"} {
		if status := p.startUpload(t, request, "Bearer wrong")(""); status != 401 {
			t.Errorf("%s: got %d, want 401", request, status)
		}
	}
}

func (p *probe) testLagIsFiltered(t *testing.T) {
	_, viewer := p.user(t, onApp(core.ResourceTopic, core.OpDescribe), onApp(core.ResourceGroup, core.OpDescribe))
	const burrow = "GET /v3/kafka/local/"
	for _, request := range []string{
		"GET /v1/groups/app/lag", burrow + "topic", burrow + "consumer", burrow + "topic/app/consumers", burrow + "consumer/app", burrow + "consumer/app/lag",
	} {
		for _, b := range p.brokers {
			addr := b.Addr(harness.AdminPort)
			harness.Eventually(t, probeTimeout, request+" shows everything to admin", func() bool {
				return strings.Contains(p.send(t, p.admin, addr, request, "").Body, `"hidden"`)
			})
			if body := p.expect(t, 200, viewer, addr, request, "").Body; strings.Contains(body, "hidden") || !strings.Contains(body, `"app"`) {
				t.Errorf("%s: %s", request, body)
			}
		}
	}
}

func (p *probe) testEventSource(t *testing.T) {
	_, reader := p.user(t, onApp(core.ResourceTopic, core.OpRead), onApp(core.ResourceGroup, core.OpRead))
	token := strings.TrimPrefix(reader.authorization, "Bearer ")
	const stream = "/v1/topic/app/stream"
	for _, b := range p.brokers {
		fromPage := func(status int, origin, request, token string, header ...string) http.Header {
			t.Helper()
			header = append(header, "Cookie", "skein_token="+token, "Origin", origin, "Sec-Fetch-Mode", "cors", "Sec-Fetch-Site", "same-site")
			return p.expect(t, status, p.anonymous, b.Addr(harness.AdminPort), request, "", header...).Header
		}
		if h := fromPage(200, pageOrigin, "GET "+stream, token); h.Get("Access-Control-Allow-Credentials") != "true" || h.Get("Access-Control-Allow-Origin") != pageOrigin {
			t.Errorf("the listed origin cannot read the stream: %v", h)
		}
		if h := fromPage(200, "https://other.example", "GET "+stream, token); h.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("another origin can read the stream: %v", h)
		}
		fromPage(403, "https://other.example", "GET "+stream+"?group=app", token)
		fromPage(401, pageOrigin, "GET /v1/whoami", token)
		if h := fromPage(401, pageOrigin, "GET "+stream+"?access_token="+token, ""); strings.Contains(fmt.Sprint(h), "Basic") {
			t.Errorf("the browser would open a login dialog: %v", h)
		}
		h := fromPage(200, pageOrigin, "OPTIONS "+stream, "", "Access-Control-Request-Method", "GET", "Access-Control-Request-Headers", "authorization")
		if h.Get("Access-Control-Allow-Headers") != "authorization" {
			t.Errorf("the preflight does not allow Authorization: %v", h)
		}
	}
}

func (p *probe) testConnectionQuota(t *testing.T) {
	p.manage(t, "PUT /v1/quotas", core.Quota{Principal: "Cert:single", Connections: 1})
	p.grant(t, "Cert:single", onApp(core.ResourceTopic, core.OpWrite))
	p.user(t)
	addr, cfg := p.brokers[0].Addr(harness.AdminPort), p.security.ClientTLS(t, "single")
	first, second := newLogin(t, cfg, false), newLogin(t, cfg, false)
	for _, request := range []string{produceToApp, "GET /status"} { // the second leaves the fast path
		p.expect(t, 200, first, addr, request, "1")
		if h := p.expect(t, 429, second, addr, request, "1").Header; h.Get("Retry-After") != "1" || h.Get("Skein-Reason") != "connection-quota" {
			t.Errorf("%s: %v", request, h)
		}
	}
	first.client.CloseIdleConnections()
	p.await(t, 200, second, "GET /status")
}

// testRevocation revokes a token, but not its user's permissions, under requests that would
// otherwise outlast probeTimeout.
func (p *probe) testRevocation(t *testing.T) {
	name, _ := p.user(t, onApp(core.ResourceTopic, core.OpAll), onApp(core.ResourceGroup, core.OpRead))
	id, l := p.token(t, name, "1h")
	p.await(t, 200, l, "GET /v1/topics/app-idle")
	finishUpload := p.startUpload(t, produceToApp, l.authorization)
	var open sync.WaitGroup
	defer open.Wait()
	for i, b := range p.brokers {
		addr := b.Addr(harness.ConsumePort)
		p.expect(t, 200, l, addr, fmt.Sprintf("POST /v1/consumer/register?consumerId=c%d&group=app-%[1]d&topic=app-idle", i), "")
		for _, request := range []string{fmt.Sprintf("POST /v1/consumer/poll?consumerId=c%d&wait=30s", i), "GET /v1/topic/app-idle/partitions/0/records?wait=30s"} {
			open.Go(func() {
				resp, err := l.open(addr, request, "")
				if err == nil {
					defer resp.Body.Close()
				}
				if err != nil || resp.StatusCode != 401 {
					t.Errorf("%s: got %v %v, want 401", request, resp, err)
				}
			})
		}
		for _, query := range []string{"", fmt.Sprint("?group=app-streams&consumerId=s", i)} {
			resp, err := l.open(addr, "GET /v1/topic/app-idle/stream"+query, "")
			if err != nil || resp.StatusCode != 200 {
				t.Fatal(resp, err)
			}
			open.Go(func() {
				defer resp.Body.Close()
				if _, err := io.Copy(io.Discard, resp.Body); err != nil {
					t.Errorf("stream%s did not end: %v", query, err)
				}
			})
		}
		harness.Eventually(t, probeTimeout, "all four requests are running", func() bool {
			return b.Metric(t, "skein_http_requests_running") == 5 // with the scrape
		})
	}
	p.manage(t, "DELETE /v1/tokens/"+id, nil)
	revoked := time.Now()
	open.Wait()
	t.Logf("all requests ended %v after the revocation", time.Since(revoked))
	if status := finishUpload("1"); status != 401 {
		t.Errorf("upload: got %d, want 401", status)
	}
}
