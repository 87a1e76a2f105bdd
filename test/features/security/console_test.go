//go:build cluster

package security

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestConsoleSessionIsSecureAndAudited(t *testing.T) {
	t.Parallel()
	security := harness.NewSecurity(t)
	b := harness.Start(t, harness.Options{Security: security})
	addAccount(t, b, "alice")
	browser := newLogin(t, security.ClientTLS(t, ""), false)
	browser.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	post := func(path, form, cookie string) *http.Cookie {
		t.Helper()
		req, err := http.NewRequest("POST", b.URL(harness.AdminPort, path), strings.NewReader(form))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Cookie": {cookie}}
		resp, err := browser.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if len(resp.Cookies()) != 1 || !resp.Cookies()[0].Secure {
			t.Fatalf("%s: got %s with cookies %v, want a Secure one", path, resp.Status, resp.Cookies())
		}
		return resp.Cookies()[0]
	}
	session := post("/ui/sign-in", "user=alice&password=password+of+alice", "")
	post("/ui/sign-out", "", session.Name+"="+session.Value)
	for _, event := range []string{"signed in", "signed out"} {
		harness.Eventually(t, accountsTimeout, "the audit log has "+event, func() bool {
			for line := range strings.Lines(b.Log()) {
				if strings.Contains(line, event) && strings.Contains(line, "User:alice") {
					return true
				}
			}
			return false
		})
	}
}
