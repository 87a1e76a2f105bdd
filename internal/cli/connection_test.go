//go:build integration

package cli

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/cli/command"
)

// shell runs commands with its own environment against a TLS server whose whoami echoes the
// credentials it received.
type shell struct {
	t        *testing.T
	env      map[string]string
	addr, ca string
}

func newShell(t *testing.T) *shell {
	plaintext := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("followed a redirect to http") }))
	t.Cleanup(plaintext.Close)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/whoami" {
			http.Redirect(w, r, plaintext.URL, http.StatusTemporaryRedirect)
			return
		}
		got := r.Header.Get("Authorization")
		if user, password, ok := r.BasicAuth(); ok {
			got = user + ":" + password
		}
		fmt.Fprintf(w, `{"principal":"<%s>"}`, got)
	}))
	t.Cleanup(server.Close)
	home := t.TempDir()
	s := &shell{t, map[string]string{"HOME": home}, server.Listener.Addr().String(), filepath.Join(home, "ca.crt")}
	if err := os.WriteFile(s.ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// expect runs line, in which ADDR and CA are placeholders, and checks its exit code and output.
func (s *shell) expect(stdin, line string, code int, want string) string {
	s.t.Helper()
	var out bytes.Buffer
	c := root(Options{In: strings.NewReader(stdin), Out: &out, Err: &out, Getenv: func(name string) string { return s.env[name] }})
	c.SetArgs(strings.Fields(strings.NewReplacer("ADDR", s.addr, "CA", s.ca).Replace(line)))
	err := c.ExecuteContext(s.t.Context())
	got := fmt.Sprint(&out, err)
	if command.ExitCode(err) != code || !strings.Contains(got, want) {
		s.t.Errorf("%s: exit code %d, %q; want %d, %q", line, command.ExitCode(err), got, code, want)
	}
	return got
}

func TestContexts(t *testing.T) {
	s := newShell(t)
	s.expect("s3cret\r\n", "contexts set prod -b ADDR --ca-file CA --user alice --password-file -", 0, "")
	s.expect("", "contexts use typo", 1, "unknown context")
	s.expect("", "contexts use prod", 0, "")
	if list := s.expect("", "contexts list", 0, "user alice"); strings.Contains(list, "s3cret") {
		t.Errorf("the list shows the password: %s", list)
	}
	s.expect("", "whoami", 0, "<alice:s3cret>")
	s.expect("", "whoami -b ADDR --ca-file CA", 0, "<>")
	s.expect("", "whoami --user bob", 2, "together")
	s.env["SKEIN_TOKEN"] = "env"
	s.expect("", "whoami", 0, "<Bearer env>")
	s.expect("flag", "whoami --token-file -", 0, "<Bearer flag>")
	s.expect("", "whoami --context prod", 0, "<alice:s3cret>")
	s.expect("", "contexts delete prod", 0, "")
	s.expect("", "whoami --context prod", 2, "unknown context")

	if err := os.Chmod(filepath.Join(s.env["HOME"], ".config/skein/contexts.json"), 0o640); err != nil {
		t.Fatal(err)
	}
	s.expect("", "contexts list", 1, "chmod 600")
}

func TestCredentialsAreNotDowngraded(t *testing.T) {
	s := newShell(t)
	s.env["SKEIN_TOKEN"] = "s3cret"
	s.expect("", "topics list -b ADDR --ca-file CA", 1, "307")
	s.expect("", "whoami -b https://ADDR,http://ADDR", 2, "every address")
	s.expect("", "whoami -b http://ADDR --ca-file CA", 2, "every address")
	s.expect("", "whoami -b https://ADDR", 1, "--ca-file")
	s.expect("x", "produce t -b https://ADDR", 1, "--ca-file")
	s.expect("", "consume t -g g -b https://ADDR", 1, "--ca-file")
	s.expect("s3cret", "contexts set remote -b broker.invalid --token-file -", 2, "unencrypted")
}

func TestSecurityCommandsRejectBadFlags(t *testing.T) {
	s := newShell(t)
	s.env["SKEIN_BROKER"] = s.addr
	for line, want := range map[string]string{
		"acls add u --producer":                "is required",
		"acls add u -t a":                      "either --operation",
		"acls add u -t a --consumer":           "needs --topic and --group",
		"acls add u -t a* --producer":          "--prefix",
		"acls add u -t a --operation publish":  "write",
		"quotas set u":                         "is required",
		"tokens create u --ttl 0s":             "greater than 0",
		"users create u --new-password-file -": "on stdin",
		"whoami --cert-file CA":                "together",
		"whoami --context=":                    "must not be empty",
	} {
		s.expect("", line, 2, want)
	}
}
