//go:build cluster

package security

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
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

// A JWT reaches the console through a proxy that ends TLS, and a client certificate through one that passes it on.
func TestConsoleSignInBehindProxy(t *testing.T) {
	t.Parallel()
	security := harness.NewSecurity(t)
	issuer := startProvider(t, security)
	b := harness.Start(t, harness.Options{Security: security, Env: issuer.settings})
	b.CreateTopic(t, "orders", 1, "")
	b.CreateTopic(t, "private", 1, "")
	for _, principal := range []string{"OIDC:shop", "Cert:shop"} {
		acls := fmt.Sprintf(`{"acls":[{"principal":%q,"resource":"topic","name":"orders","operation":"all"}]}`, principal)
		b.Must(t, 204, "POST", harness.AdminPort, "/v1/acls", acls)
	}
	addr := b.Addr(harness.AdminPort)

	// use lists the topics and produces a record, as principal.
	use := func(t *testing.T, browser *http.Client, base, principal, authorization string) {
		for request, want := range map[string]string{"GET /ui/topics": "orders", "POST /ui/topic/produce?topic=orders": "Record produced"} {
			method, path, _ := strings.Cut(request, " ")
			req, err := http.NewRequest(method, base+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header = http.Header{"Origin": {base}, "Sec-Fetch-Site": {"same-origin"}, "Authorization": {authorization}}
			resp, err := browser.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body) // a short page fails below
			resp.Body.Close()
			page := string(body)
			if !strings.Contains(page, principal) || !strings.Contains(page, want) || strings.Contains(page, "private") {
				t.Errorf("%s: got %s, want a page of %s with %q and no other topic:\n%s", request, resp.Status, principal, want, page)
			}
		}
	}

	t.Run("JWT", func(t *testing.T) {
		proxy := httptest.NewTLSServer(&httputil.ReverseProxy{
			Transport: newLogin(t, security.ClientTLS(t, ""), false).client.Transport,
			Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "https", Host: addr}) },
		})
		defer proxy.Close()
		browser := proxy.Client()
		browser.Jar, _ = cookiejar.New(nil)
		token := issuer.token(t, "{}")
		use(t, browser, proxy.URL, "OIDC:shop", "Bearer "+token) // as an authenticating proxy sends it

		resp, err := browser.PostForm(proxy.URL+"/ui/sign-in", url.Values{"token": {token}})
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		use(t, browser, proxy.URL, "OIDC:shop", "")
	})

	t.Run("certificate", func(t *testing.T) {
		config := security.ClientTLS(t, "shop")
		config.ServerName = "localhost"
		browser := newLogin(t, config, false).client
		browser.Jar, _ = cookiejar.New(nil)
		use(t, browser, "https://"+startRelay(t, addr), "Cert:shop", "")
	})
}

// startRelay passes TCP connections on to target until the test ends, and returns its own address.
func startRelay(t *testing.T, target string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		defer server.Close()
		go io.Copy(server, client)
		_, _ = io.Copy(client, server)
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(client)
		}
	}()
	return listener.Addr().String()
}
