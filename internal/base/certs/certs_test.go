package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const peerName = "peer.skein.internal"

var (
	tomorrow = time.Now().Add(24 * time.Hour)
	ca       = must(NewAuthority("CA", tomorrow))
	otherCA  = must(NewAuthority("other CA", tomorrow))
	broker   = must(ca.Issue("broker", tomorrow, peerName))
	expired  = must(ca.Issue("broker", time.Now().Add(-time.Minute), peerName))
	foreign  = must(otherCA.Issue("broker", tomorrow, peerName))
	alice    = must(ca.Issue("alice", tomorrow))
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func install(t *testing.T, cfg Config, own Pair, cas []byte) {
	t.Helper()
	for path, content := range map[string][]byte{cfg.CertFile: own.Cert, cfg.KeyFile: own.Key, cfg.CAFile: cas} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func newSource(t *testing.T, peerName string) *Source {
	dir := t.TempDir()
	cfg := Config{CertFile: filepath.Join(dir, "crt"), KeyFile: filepath.Join(dir, "key"), CAFile: filepath.Join(dir, "ca"), PeerName: peerName}
	install(t, cfg, broker, ca.Cert)
	return must(NewSource(cfg))
}

// connect returns a socket whose other end presents own, verifies nothing, and sends two bytes.
func connect(t *testing.T, side func(net.Conn, *tls.Config) *tls.Conn, own Pair) net.Conn {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	remote, local := must(net.Dial("tcp", ln.Addr().String())), must(ln.Accept())
	t.Cleanup(func() { remote.Close(); local.Close() })
	var cert tls.Certificate
	if own.Cert != nil {
		cert = must(tls.X509KeyPair(own.Cert, own.Key))
	}
	go func() {
		side(remote, &tls.Config{
			InsecureSkipVerify: true, Certificates: []tls.Certificate{cert},
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil },
		}).Write([]byte("hi"))
		remote.(*net.TCPConn).CloseWrite()
	}()
	return local
}

func TestInvalidFilesKeepThePreviousCertificates(t *testing.T) {
	s := newSource(t, peerName)
	before := s.current.Load()
	for want, files := range map[string]struct {
		own Pair
		cas []byte
	}{
		"crt: no PEM certificate":        {Pair{broker.Key, broker.Cert}, ca.Cert},
		"key: tls: private key does not": {Pair{broker.Cert, alice.Key}, ca.Cert},
		"crt: certificate is only valid": {expired, ca.Cert},
		"crt: must be issued by a CA":    {foreign, ca.Cert},
		"crt: not a broker certificate":  {alice, ca.Cert},
		"ca: no PEM certificate":         {broker, nil},
		"ca: truncated or malformed PEM": {broker, slices.Concat(ca.Cert, otherCA.Cert[:200])},
	} {
		install(t, s.cfg, files.own, files.cas)
		if err := s.reload(); !strings.Contains(fmt.Sprint(err), want) || s.current.Load() != before {
			t.Errorf("reload = %v, want %q and no change", err, want)
		}
	}
}

func TestPeersAcceptOnlyBrokerCertificates(t *testing.T) {
	e := Endpoint{Source: newSource(t, peerName)}
	for name, own := range map[string]Pair{
		"broker": broker, "client": alice, "expired": expired, "other CA": foreign, "none": {},
		"wildcard":    must(ca.Issue("web", tomorrow, "*.skein.internal")),
		"common name": must(ca.Issue(peerName, tomorrow)),
	} {
		if err := e.Server(connect(t, tls.Client, own)).Handshake(); (err == nil) != (name == "broker") {
			t.Errorf("accepting %s: %v", name, err)
		}
		if own.Cert == nil {
			continue
		}
		// ErrPlaintext would cause a fallback during migration.
		if _, err := e.Client(t.Context(), connect(t, tls.Server, own)); (err == nil) != (name == "broker") || errors.Is(err, ErrPlaintext) {
			t.Errorf("dialing %s: %v", name, err)
		}
	}
}

// A peer that is killed during the handshake looks like one that rejects TLS by closing.
func TestClosedHandshakeNamesBothCauses(t *testing.T) {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	local := must(net.Dial("tcp", ln.Addr().String()))
	must(ln.Accept()).Close()

	e := Endpoint{Source: newSource(t, peerName)}
	_, err := e.Client(t.Context(), local)
	if !errors.Is(err, ErrPlaintext) || !strings.Contains(err.Error(), "or it stopped during the handshake") {
		t.Errorf("Client = %v, want both causes", err)
	}
}

// Helm issues certificates from "now", by a clock that may be ahead of the brokers'.
func TestIssuerWhoseClockIsAhead(t *testing.T) {
	issue := func(ahead time.Duration) (authority, own Pair) {
		from := time.Now().Add(ahead + time.Hour) // generate backdates by an hour
		synctest.Test(t, func(*testing.T) {
			time.Sleep(time.Until(from))
			authority = must(NewAuthority("CA", tomorrow))
			own = must(authority.Issue("broker", tomorrow, peerName))
		})
		return authority, own
	}
	running := newSource(t, peerName)
	authority, own := issue(10 * time.Minute)
	install(t, running.cfg, own, authority.Cert)
	if err := running.reload(); err == nil {
		t.Error("a running broker has replaced a valid certificate")
	}
	source, err := NewSource(running.cfg)
	if err != nil {
		t.Fatal(err)
	}
	e := Endpoint{Source: source}
	_, err = e.Client(t.Context(), connect(t, tls.Server, own))
	if err = errors.Join(err, e.Server(connect(t, tls.Client, own)).Handshake()); err != nil {
		t.Errorf("peers: %v", err)
	}
	authority, own = issue(2 * maxClockSkew)
	install(t, running.cfg, own, authority.Cert)
	if _, err := NewSource(running.cfg); !strings.Contains(fmt.Sprint(err), "only valid from") {
		t.Errorf("beyond the tolerance: %v", err)
	}
}

func TestClientCertificates(t *testing.T) {
	e := Endpoint{Source: newSource(t, "")}
	for name, own := range map[string]Pair{"none": {}, "expired": expired, "other CA": foreign} {
		c := e.Server(connect(t, tls.Client, own))
		if err := c.Handshake(); (err == nil) != (name == "none") || ClientCertificate(c) != nil {
			t.Errorf("%s: error %v, certificate %v", name, err, ClientCertificate(c))
		}
	}

	c, b := e.Server(connect(t, tls.Client, alice)), make([]byte, 1)
	must(c.Read(b))
	if name := ClientCertificate(c).Subject.CommonName; name != "alice" {
		t.Errorf("common name = %q", name)
	}
	install(t, e.Source.cfg, broker, otherCA.Cert)
	if err := e.Source.reload(); err != nil {
		t.Fatal(err)
	}
	for name, use := range map[string]func([]byte) (int, error){"Read": c.Read, "Write": c.Write} {
		if n, err := use(b); n != 0 || !errors.Is(err, errUntrusted) {
			t.Errorf("%s after the CA was removed = %d, %v", name, n, err)
		}
	}
}
