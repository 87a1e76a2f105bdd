//go:build cluster

package security

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// withoutAuth reduces a harness.Security to TLS.
func withoutAuth() map[string]string {
	return map[string]string{"SKEIN_AUTH": "off", "SKEIN_ADMIN_PASSWORD_FILE": "", "SKEIN_RETURN_DELAY": "100ms"}
}

// dialPort connects with TLS, or in plaintext if cfg is nil.
func dialPort(t *testing.T, b *harness.Broker, port int, cfg *tls.Config) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", b.Addr(port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(20 * time.Second))
	if cfg == nil {
		return nc
	}
	cfg = cfg.Clone()
	if cfg.ServerName == "" {
		cfg.ServerName = b.Host
	}
	return tls.Client(nc, cfg)
}

// rawGet returns the response to one request as text, followed by any error.
func rawGet(nc net.Conn, path string) string {
	defer nc.Close()
	fmt.Fprintf(nc, "GET %s HTTP/1.1\r\nHost: broker\r\nConnection: close\r\n\r\n", path)
	response, err := io.ReadAll(nc)
	return fmt.Sprintf("%s (%v)", response, err)
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("got %q, want it to contain %q", got, want)
	}
}

//ci:gate
func TestTLSListeners(t *testing.T) {
	sec := harness.NewSecurity(t)
	b := harness.Start(t, harness.Options{Security: sec, Env: withoutAuth()})
	trust := sec.ClientTLS(t, "")

	t.Run("fast path", func(t *testing.T) {
		b.MustProduce(t, "orders", "k", strings.Repeat("v", 100<<10))
		if n := b.Metric(t, "skein_produce_http_fast_connections"); n != 1 {
			t.Errorf("%v connections are on the fast path, want 1", n)
		}
	})
	t.Run("HTTP2", func(t *testing.T) {
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust.Clone(), ForceAttemptHTTP2: true}}
		defer client.CloseIdleConnections()
		for _, port := range []int{harness.AdminPort, harness.ProducePort, harness.ConsumePort} {
			r, err := client.Get(b.URL(port, "/status"))
			if err != nil {
				t.Fatal(err)
			}
			r.Body.Close()
			wantText(t, r.Proto+" "+r.Status, "HTTP/2.0 200")
		}
	})
	t.Run("binary", func(t *testing.T) {
		nc := dialPort(t, b, harness.BinaryPort, trust)
		if err := harness.Handshake(nc, nc); err != nil {
			t.Fatal(err)
		}
		nc.Write(harness.ProduceFrame(1, "k", "orders", "v"))
		if _, op, body, err := harness.ReadFrame(nc); op != harness.OpProduceResponse {
			t.Errorf("op %d, body %q, error %v", op, body, err)
		}
	})
	t.Run("plaintext is rejected", func(t *testing.T) {
		for _, port := range []int{harness.AdminPort, harness.ProducePort, harness.ConsumePort} {
			wantText(t, rawGet(dialPort(t, b, port, nil), "/status"), "requires TLS; use https://")
		}
		nc := dialPort(t, b, harness.BinaryPort, nil)
		nc.Write(harness.Frame(0, harness.OpStartup, nil))
		_, _, body, _ := harness.ReadFrame(nc)
		wantText(t, string(body), "requires TLS")
	})
	t.Run("health check", func(t *testing.T) {
		wantText(t, runScript(t, "SKEIN_BIND="+b.Host+" broker health"), "ready")
	})
	t.Run("peer ports admit only brokers", func(t *testing.T) {
		for _, port := range []int{9255, 9256} {
			asClient := sec.ClientTLS(t, "alice")
			asClient.ServerName = harness.PeerName
			wantText(t, rawGet(dialPort(t, b, port, asClient), "/"), "bad certificate")
			if got := rawGet(dialPort(t, b, port, nil), "/"); got != " (<nil>)" {
				t.Errorf("port %d responded to plaintext: %q", port, got)
			}
		}
		harness.Eventually(t, 10*time.Second, "the rejection is logged", func() bool { return strings.Contains(b.Log(), `"reason":"tls"`) })
	})
}

func TestTLSAboveConnectionLimit(t *testing.T) {
	sec := harness.NewSecurity(t)
	b := harness.Start(t, harness.Options{Security: sec, Env: map[string]string{"SKEIN_MAX_CONNECTIONS": "1"}})
	// The readiness check holds the only connection.
	for path, want := range map[string]string{"/status": "HTTP/1.1 503", "/healthz/live": "HTTP/1.1 200"} {
		harness.Eventually(t, 10*time.Second, want, func() bool {
			return strings.HasPrefix(rawGet(dialPort(t, b, harness.AdminPort, sec.ClientTLS(t, "")), path), want)
		})
	}
}

func TestSingleBrokerWithAuthHasNoPeerPorts(t *testing.T) {
	b := harness.Start(t, harness.Options{Security: harness.NewSecurity(t)})
	for _, port := range []int{9255, 9256} {
		if nc, err := net.Dial("tcp", b.Addr(port)); err == nil {
			nc.Close()
			t.Errorf("port %d is open", port)
		}
	}
}

// runScript runs shell commands in which "broker" is the binary under test.
func runScript(t *testing.T, script string) string {
	t.Helper()
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	harness.Need(t, "curl")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `broker() { "$BINARY" "$@"; }; `+script)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "BINARY=" + binary}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}
