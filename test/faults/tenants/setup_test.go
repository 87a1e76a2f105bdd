//go:build cluster

package tenants

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func TestMain(m *testing.M) { harness.Main(m) }

// patience bounds every wait for a response. It is below the 30 s after which a broker gives up on
// a request that waits for memory.
const patience = 20 * time.Second

// cluster has TLS, required authentication, the memory limit that the chart sets for a pod of
// 512 MiB, and two tenants. Requests through the harness run as admin.
type cluster struct {
	*harness.Cluster
	a, b *tenant
}

// tenant is a user who may do everything with the topics and groups that begin with its name and
// a dot.
type tenant struct {
	name, password string
	c              *harness.Cluster
	tls            *tls.Config
}

// start starts size brokers. env adds settings.
func start(t testing.TB, size int, env map[string]string) *cluster {
	t.Helper()
	settings := map[string]string{"GOMEMLIMIT": "410MiB", "SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}
	maps.Copy(settings, env)
	security := harness.NewSecurity(t)
	c := &cluster{Cluster: harness.StartCluster(t, harness.ClusterOptions{Size: size, Env: settings, Security: security})}
	c.a, c.b = c.addTenant(t, "a", security.ClientTLS(t, "")), c.addTenant(t, "b", security.ClientTLS(t, ""))
	return c
}

func (c *cluster) addTenant(t testing.TB, name string, tls *tls.Config) *tenant {
	t.Helper()
	tn := &tenant{name: name, password: "the password of " + name, c: c.Cluster, tls: tls}
	var acls []core.ACL
	for _, resource := range []core.ResourceType{core.ResourceTopic, core.ResourceGroup} {
		acls = append(acls, core.ACL{Principal: "User:" + name, Resource: resource, Name: name + ".", Prefix: true, Operation: core.OpAll})
	}
	body, _ := json.Marshal(map[string]any{"acls": acls})
	c.Broker(0).Must(t, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/"+name, `{"password":"`+tn.password+`"}`)
	c.Broker(0).Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/acls", string(body))
	for i := range c.Size() {
		harness.Eventually(t, patience, "every broker knows the tenant", func() bool {
			r, err := tn.do(i, "GET", "/v1/topics/"+name+".missing", "")
			return err == nil && r.Status == http.StatusNotFound
		})
	}
	return tn
}

// reportMemory reports the highest peak RSS of any broker.
func (c *cluster) reportMemory(b *testing.B) {
	var peak int64
	for _, broker := range c.Live() {
		peak = max(peak, broker.PeakRSS(b))
	}
	b.ReportMetric(float64(peak)/(1<<20), "peak-MiB")
}

// authorization returns the tenant's Authorization header.
func (tn *tenant) authorization() string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(tn.name+":"+tn.password))
}

// do sends an HTTP request to a broker's client port.
func (tn *tenant) do(broker int, method, path, body string) (harness.Response, error) {
	return tn.c.Broker(broker).Do(method, harness.AdminPort, path, []byte(body), "Authorization", tn.authorization())
}

// must is do that fails the test on any status but want.
func (tn *tenant) must(t testing.TB, want, broker int, method, path, body string) harness.Response {
	t.Helper()
	return tn.c.Broker(broker).Must(t, want, method, harness.AdminPort, path, body, "Authorization", tn.authorization())
}

func (tn *tenant) createTopic(t testing.TB, name string, partitions int) {
	t.Helper()
	tn.must(t, http.StatusCreated, 0, "POST", "/v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, name, partitions))
}

// client returns a Kafka client that is closed with the test.
func (tn *tenant) client(t testing.TB, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(tn.c.Broker(0).Addr(harness.KafkaPort)), kgo.DialTLSConfig(tn.tls),
		kgo.SASL(plain.Auth{User: tn.name, Pass: tn.password}.AsMechanism()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// dial returns a TLS connection to a port, without logging in. It is closed with the test.
func (tn *tenant) dial(t testing.TB, broker, port int) net.Conn {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	nc, err := (&tls.Dialer{Config: tn.tls}).DialContext(ctx, "tcp", tn.c.Broker(broker).Addr(port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.(*tls.Conn).NetConn().Close() })
	return nc
}

// kafkaConn sends Kafka requests in the version that they name, without routing or retries.
type kafkaConn struct{ net.Conn }

// connect logs in to a broker's Kafka port.
func (tn *tenant) connect(t testing.TB, broker int) kafkaConn {
	t.Helper()
	k := kafkaConn{tn.dial(t, broker, harness.KafkaPort)}
	k.request(t, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	resp := k.request(t, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + tn.name + "\x00" + tn.password)})
	if code := resp.(*kmsg.SASLAuthenticateResponse).ErrorCode; code != 0 {
		t.Fatalf("login: error code %d", code)
	}
	return k
}

func (k kafkaConn) send(t testing.TB, req kmsg.Request) {
	t.Helper()
	_ = k.SetWriteDeadline(time.Now().Add(patience))
	if _, err := k.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		t.Fatalf("send %s: %v", kmsg.NameForKey(req.Key()), err)
	}
}

// request sends req and returns its response.
func (k kafkaConn) request(t testing.TB, req kmsg.Request) kmsg.Response {
	t.Helper()
	k.send(t, req)
	_ = k.SetReadDeadline(time.Now().Add(patience))
	var size uint32
	err := binary.Read(k, binary.BigEndian, &size)
	frame, resp, header := make([]byte, size), req.ResponseKind(), 4
	if resp.IsFlexible() {
		header++ // no tagged fields
	}
	if err == nil {
		_, err = io.ReadFull(k, frame)
	}
	if err == nil {
		err = resp.ReadFrom(frame[header:])
	}
	if err != nil {
		t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return resp
}
