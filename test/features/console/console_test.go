//go:build console

// Package console drives the web console with headless Chromium.
package console

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestBrowser runs browser.test.js against three secured brokers behind a load balancer, and against
// a lag monitor that watches them.
func TestBrowser(t *testing.T) {
	harness.Need(t, "node", "chromium")
	chromium, _ := exec.LookPath("chromium")
	if _, err := os.Stat("node_modules"); err != nil {
		t.Fatal(`run "npm ci" in test/features/console first`)
	}
	security := harness.NewSecurity(t)
	cluster := harness.StartCluster(t, harness.ClusterOptions{
		Security: security,
		Env:      map[string]string{"SKEIN_LAG_REFRESH": "1s", "SKEIN_LAG_STOP_LEAST": "1s", "SKEIN_LAG_STOP_MOST": "2s", "SKEIN_WEBHOOKS_FILE": startReceiver(t)},
		Prepare:  func(i int, o *harness.Options) { o.Env["SKEIN_ZONE"] = fmt.Sprintf("eu-west-1%c", 'a'+i) },
	})
	node := exec.CommandContext(t.Context(), "node", "--test-reporter=spec", "browser.test.js")
	node.Env = append(os.Environ(), "CHROMIUM="+chromium, "ADMIN_PASSWORD="+security.AdminPassword,
		"CONSOLE_URL="+startBalancer(t, cluster, security), "MONITOR_URL="+startMonitor(t, cluster, security))
	node.Stdout, node.Stderr = t.Output(), t.Output()
	if err := node.Run(); err != nil {
		t.Fatal(err)
	}
}

// startReceiver returns a webhooks file whose webhook "broken" always fails.
func startReceiver(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	for name, text := range map[string]string{
		"/secret":        "whsec_dGhlIGZpcnN0IHRlc3Qgc2lnbmluZyBrZXk=",
		"/webhooks.yaml": fmt.Sprintf(`webhooks: [{name: broken, url: %q, secret-file: secret, queues: "*", topics: "*"}]`, server.URL),
	} {
		if err := os.WriteFile(dir+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir + "/webhooks.yaml"
}

// startBalancer sends each request to the next live broker. POST /kill kills broker 2.
func startBalancer(t *testing.T, cluster *harness.Cluster, security *harness.Security) string {
	var requests atomic.Int32
	mux := http.NewServeMux()
	mux.HandleFunc("POST /kill", func(http.ResponseWriter, *http.Request) { cluster.Kill(2) })
	mux.Handle("/", &httputil.ReverseProxy{
		Transport: &http.Transport{TLSClientConfig: security.ClientTLS(t, "")},
		Rewrite: func(r *httputil.ProxyRequest) {
			// The server closes the request body when the response starts. If the transport is still
			// reading that body, it drops the connection in the middle of the response.
			if r.Out.Body != nil {
				body, _ := io.ReadAll(r.Out.Body) // a short body fails the transport's length check
				r.Out.Body = io.NopCloser(bytes.NewReader(body))
			}
			live := cluster.Live()
			r.SetURL(&url.URL{Scheme: "https", Host: live[int(requests.Add(1))%len(live)].Addr(harness.AdminPort)})
		},
	})
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func startMonitor(t *testing.T, cluster *harness.Cluster, security *harness.Security) string {
	addr, file := net.JoinHostPort(cluster.Hosts[0], "8000"), t.TempDir()+"/monitor.yaml"
	config := fmt.Appendf(nil, `
listen: %q
clusters:
  production:
    skein:
      brokers: [%q]
      refresh: 1s
      tls: {ca-file: %q}
      auth: {username: admin, password-file: %q}
`, addr, cluster.Broker(0).URL(harness.AdminPort, ""), security.CAFile, security.PasswordFile)
	if err := os.WriteFile(file, config, 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Start(t, harness.Options{Args: []string{"monitor", "--config", file}, NoReady: true})
	return "http://" + addr
}
