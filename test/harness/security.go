package harness

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
)

// PeerName is the DNS name that identifies a broker's certificate.
const PeerName = "peer.skein.internal"

// Security gives brokers TLS, peer TLS and required authentication; Options.Env can override each
// setting. One CA issues all certificates. The requests of a Broker and a Steady run as admin.
type Security struct {
	CA, NextCA    certs.Pair // clients trust both; brokers trust CA until Install changes that
	CAFile        string     // both CAs
	AdminPassword string
	PasswordFile  string

	dir string
	mu  sync.Mutex // serializes the first Install for a host
}

// NewSecurity generates the CAs and the admin password.
func NewSecurity(t testing.TB) *Security {
	t.Helper()
	dir := t.TempDir()
	s := &Security{dir: dir, CAFile: filepath.Join(dir, "ca.crt"), AdminPassword: rand.Text(), PasswordFile: filepath.Join(dir, "password")}
	var err error
	s.CA, err = certs.NewAuthority("first CA", time.Now().Add(48*time.Hour))
	noError(t, err)
	s.NextCA, err = certs.NewAuthority("next CA", time.Now().Add(96*time.Hour))
	noError(t, err)
	noError(t, os.WriteFile(s.CAFile, bundle(s.CA, s.NextCA), 0o600))
	noError(t, os.WriteFile(s.PasswordFile, []byte(s.AdminPassword), 0o600))
	return s
}

// Path returns the path of one of a broker's files, such as "tls.crt".
func (s *Security) Path(host, file string) string { return filepath.Join(s.dir, host, file) }

// Install replaces a broker's certificates and trusted CAs by swapping a symlink, as Kubernetes does.
func (s *Security) Install(t testing.TB, host string, expires time.Time, issuer certs.Pair, trusted ...certs.Pair) {
	t.Helper()
	server, err := issuer.Issue("broker", expires, host, "localhost") // see StartOneAddress
	noError(t, err)
	peer, err := issuer.Issue("peer", expires, PeerName)
	noError(t, err)
	version, err := os.MkdirTemp(s.dir, "version")
	noError(t, err)
	for name, content := range map[string][]byte{
		"tls.crt": server.Cert, "tls.key": server.Key, "peer.crt": peer.Cert, "peer.key": peer.Key, "ca.crt": bundle(trusted...),
	} {
		noError(t, os.WriteFile(filepath.Join(version, name), content, 0o600))
	}
	noError(t, os.Symlink(version, version+".link"))
	noError(t, os.Rename(version+".link", s.Path(host, "")))
}

// Env returns the settings of the broker on host, and issues its certificates if it has none.
func (s *Security) Env(t testing.TB, host string) map[string]string {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := os.Stat(s.Path(host, "")); err != nil {
		s.Install(t, host, time.Now().Add(24*time.Hour), s.CA, s.CA)
	}
	return map[string]string{
		"SKEIN_TLS_CERT_FILE":       s.Path(host, "tls.crt"),
		"SKEIN_TLS_KEY_FILE":        s.Path(host, "tls.key"),
		"SKEIN_TLS_CLIENT_CA_FILE":  s.Path(host, "ca.crt"),
		"SKEIN_PEER_TLS_CERT_FILE":  s.Path(host, "peer.crt"),
		"SKEIN_PEER_TLS_KEY_FILE":   s.Path(host, "peer.key"),
		"SKEIN_PEER_TLS_CA_FILE":    s.Path(host, "ca.crt"),
		"SKEIN_AUTH":                "required",
		"SKEIN_ADMIN_PASSWORD_FILE": s.PasswordFile,
	}
}

// ClientTLS returns a configuration that trusts the brokers. Unless name is empty, it presents a
// certificate from CA with that common name and the given alternative names.
func (s *Security) ClientTLS(t testing.TB, name string, hosts ...string) *tls.Config {
	t.Helper()
	cfg := &tls.Config{RootCAs: x509.NewCertPool()}
	cfg.RootCAs.AppendCertsFromPEM(bundle(s.CA, s.NextCA))
	if name != "" {
		pair, err := s.CA.Issue(name, time.Now().Add(24*time.Hour), hosts...)
		noError(t, err)
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		noError(t, err)
		// Unlike Certificates, this presents the certificate even if the broker does not list its CA.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	return cfg
}

// authorize adds the admin's credentials, unless req has an Authorization header. An empty header
// makes the request anonymous.
func (b *Broker) authorize(req *http.Request) {
	if values := req.Header["Authorization"]; values == nil && b.adminPassword != "" {
		req.SetBasicAuth("admin", b.adminPassword)
	} else if len(values) == 1 && values[0] == "" {
		req.Header.Del("Authorization")
	}
}

func bundle(cas ...certs.Pair) (text []byte) {
	for _, ca := range cas {
		text = append(text, ca.Cert...)
	}
	return text
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
