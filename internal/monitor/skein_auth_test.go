package monitor

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/apiclient"
)

func TestSkeinSourceAndLeaseAuthenticate(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		fmt.Fprintf(w, `{"principal":"%s:%s"}`, user, password)
	}))
	defer server.Close()
	ca, password := filepath.Join(t.TempDir(), "ca"), filepath.Join(t.TempDir(), "password")
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := errors.Join(os.WriteFile(ca, cert, 0o600), os.WriteFile(password, []byte("pw\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	block := fmt.Sprintf("{brokers: [%q], tls: {ca-file: %q}, auth: {username: u, password-file: %q}}", server.URL, ca, password)
	s, err := Read([]byte("clusters: {c: {skein: " + block + "}}\nskein-lease: " + block))
	if err != nil {
		t.Fatal(err)
	}
	source, sourceErr := newSkein(*s.Clusters["c"].Skein)
	lease, leaseErr := newSkeinLease(*s.SkeinLease, zerolog.Nop())
	if err := errors.Join(sourceErr, leaseErr); err != nil {
		t.Fatal(err)
	}
	for _, api := range []*apiclient.Client{source.api, lease.api} {
		if got, err := api.WhoAmI(t.Context()); err != nil || got != "u:pw" {
			t.Errorf("the server received %q, %v", got, err)
		}
	}
	s.SkeinLease.Brokers = []string{server.Listener.Addr().String()}
	if _, err := newSkeinLease(*s.SkeinLease, zerolog.Nop()); err == nil {
		t.Error("TLS settings with a plaintext address were accepted")
	}
}
