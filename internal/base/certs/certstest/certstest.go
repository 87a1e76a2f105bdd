// Package certstest generates TLS endpoints for tests.
package certstest

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
)

// Endpoint returns an endpoint with its own CA, which can act as both ends of a peer connection.
func Endpoint(t testing.TB) certs.Endpoint {
	t.Helper()
	expires := time.Now().Add(time.Hour)
	ca, err := certs.NewAuthority("CA", expires)
	if err != nil {
		t.Fatal(err)
	}
	own, err := ca.Issue("peer", expires, "peer")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "all.pem")
	if err := os.WriteFile(path, slices.Concat(own.Cert, own.Key, ca.Cert), 0o600); err != nil {
		t.Fatal(err)
	}
	source, err := certs.NewSource(certs.Config{CertFile: path, KeyFile: path, CAFile: path, PeerName: "peer"})
	if err != nil {
		t.Fatal(err)
	}
	return certs.Endpoint{Source: source}
}
