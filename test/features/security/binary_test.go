//go:build cluster

package security

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
)

func (p *probe) testBinaryPort(t *testing.T) {
	const startup, produce = 1, 4
	record := func(topic string) string { return "\x00" + string(rune(len(topic))) + topic + "\x00\x00\x00\x011" }
	connect := func(b *harness.Broker, cfg *tls.Config, wantError string) net.Conn {
		t.Helper()
		conn := dialProbe(t, b.Addr(harness.BinaryPort), cfg)
		exchangeFrame(t, conn, startup, "", wantError)
		return conn
	}
	write := onApp(core.ResourceTopic, core.OpWrite)
	p.grant(t, "Cert:sensor", write)
	p.await(t, 200, newLogin(t, p.security.ClientTLS(t, "sensor"), false), "GET /v1/topics/app")

	doomed := []net.Conn{connect(p.brokers[0], p.certificate(t, p.security.CA, 3*time.Second), "")}
	for _, b := range p.brokers {
		doomed = append(doomed, connect(b, p.security.ClientTLS(t, ""), "not authenticated"))
		for _, cfg := range []*tls.Config{p.certificate(t, p.security.CA, -time.Second), p.certificate(t, p.security.NextCA, time.Hour)} {
			_, err := io.ReadAll(dialProbe(t, b.Addr(harness.BinaryPort), cfg))
			if err == nil || !strings.Contains(err.Error(), "certificate") {
				t.Errorf("expired or untrusted certificate: got %v, want a TLS alert", err)
			}
		}
		exchangeFrame(t, connect(b, p.security.ClientTLS(t, "stranger"), ""), produce, record("app"), "permission denied")
		conn := connect(b, p.security.ClientTLS(t, "sensor"), "")
		exchangeFrame(t, conn, produce, record("hidden"), "permission denied")
		exchangeFrame(t, conn, produce, record("app"), "")
	}

	p.grant(t, core.Anonymous, write)
	p.await(t, 200, p.anonymous, "GET /v1/brokers")
	for _, b := range p.brokers {
		conn := connect(b, p.security.ClientTLS(t, ""), "")
		exchangeFrame(t, conn, produce, record("hidden"), "not authenticated")
		exchangeFrame(t, conn, produce, record("app"), "")
		doomed = append(doomed, conn)
	}
	write.Principal = core.Anonymous
	p.manage(t, "POST /v1/acls/remove", map[string][]core.ACL{"acls": {write}})
	for i, conn := range doomed {
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("connection %d stayed open without access", i)
		}
	}
}

// certificate returns a configuration for "Cert:sensor" that expires after ttl.
func (p *probe) certificate(t *testing.T, ca certs.Pair, ttl time.Duration) *tls.Config {
	pair, err := ca.Issue("sensor", time.Now().Add(ttl))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	cfg := p.security.ClientTLS(t, "")
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	return cfg
}

// exchangeFrame sends one frame and checks the response. Only an error response has a body.
func exchangeFrame(t *testing.T, conn net.Conn, op byte, body, wantError string) {
	t.Helper()
	header := binary.BigEndian.AppendUint32([]byte{1, 0, 0, 1, op}, uint32(len(body)))
	header = binary.BigEndian.AppendUint32(header, crc32.ChecksumIEEE(header))
	if _, err := conn.Write(append(header, body...)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(conn, header); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, binary.BigEndian.Uint32(header[5:]))
	if _, err := io.ReadFull(conn, got); err != nil {
		t.Fatal(err)
	}
	if (len(got) == 0) != (wantError == "") || !strings.Contains(string(got), wantError) {
		t.Fatalf("got error %q, want %q", got, wantError)
	}
}
