//go:build integration

package exposure

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestWithoutAuthOnlyThisMachineIsServed(t *testing.T) {
	list := filepath.Join(t.TempDir(), "brokers")
	must(t, os.WriteFile(list, []byte("# epoch 1\nlocalhost\n"), 0o600))
	for name, environ := range map[string][]string{
		"nothing set":  nil,
		"brokers":      {"SKEIN_BROKERS=localhost"},
		"brokers file": {"SKEIN_BROKERS_FILE=" + list, "SKEIN_ORDINAL=0"},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := start(t, t.TempDir(), append(environ, "SKEIN_KAFKA_PORT=9092")...)
			must(t, err)
			if hosts := slices.Compact(b.hosts); !slices.Equal(hosts, []string{"127.0.0.1"}) {
				t.Errorf("the broker binds %q", hosts)
			}
		})
	}
}

func TestForeignHostNeedsAuthToBeSet(t *testing.T) {
	local, err := start(t, t.TempDir(), "SKEIN_PPROF=true")
	must(t, err)
	open, err := start(t, t.TempDir(), "SKEIN_PPROF=true", "SKEIN_AUTH=off")
	must(t, err)
	check := func(port int, request string) {
		t.Helper()
		for _, host := range []string{"127.0.0.1:9250", "[::1]:9250", "LocalHost", "app.localhost:80"} {
			if status := local.status(t, plaintext, port, request, host); status/100 != 2 {
				t.Errorf("%s for %s: %d", request, host, status)
			}
		}
		for _, host := range []string{"other.example:9250", "localhost.other.example", "127.0.0.1.other.example"} {
			if status := local.status(t, plaintext, port, request, host); status != http.StatusForbidden {
				t.Errorf("%s for %s: %d, want 403", request, host, status)
			}
			if status := open.status(t, plaintext, port, request, host); status/100 != 2 {
				t.Errorf("%s for %s with auth=off: %d", request, host, status)
			}
		}
	}
	for port, request := range httpRequests {
		check(port, request)
	}
	check(9250, "GET /ui/")
	check(9250, "POST /v1/topic/orders/messages")
}

// A broker that ran with auth=off has saved its list. It must not use that list while auth is not set.
func TestSavedBrokerListNeedsAuthToBeSet(t *testing.T) {
	dir, list := t.TempDir(), filepath.Join(t.TempDir(), "brokers")
	must(t, os.WriteFile(list, []byte("# epoch 1\n10.0.0.1\n"), 0o600))
	environ := []string{"SKEIN_BROKERS_FILE=" + list, "SKEIN_ORDINAL=0"}
	b, err := start(t, dir, append(environ, "SKEIN_AUTH=off")...)
	must(t, err)
	b.stop()

	must(t, os.Remove(list))
	if _, err := start(t, dir, environ...); err == nil || !strings.Contains(err.Error(), "the broker list has 10.0.0.1") {
		t.Errorf("got %v, want a refusal", err)
	}
}
