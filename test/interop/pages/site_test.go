//go:build cluster

package pages

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// tokenLifetime replaces the 15 minutes of the guide's tokens.
const tokenLifetime = 20 * time.Second

// reporter is added to the guide's page. It posts what the page shows whenever that changes.
const reporter = `<script>
  const list = document.getElementById("activity");
  const report = () => fetch("/report", { method: "POST", body: JSON.stringify([...list.children].map((item) => item.textContent)) });
  new MutationObserver(report).observe(list, { childList: true });
</script>`

// site is the guide's web application for one user. Like a production site, it has a front server
// that offers HTTP/2, and responds with 502 while the backend is down. The front also observes the tabs.
type site struct {
	user     string
	front    *httptest.Server
	addr     string // of the backend
	dir      string
	security *harness.Security
	backend  *harness.Process

	mu   sync.Mutex
	tabs map[string]tab // by URL
}

// tab is what the front has seen of one open page.
type tab struct {
	shown  []string
	tokens int // successful requests for which the backend has created a token
	errors int // requests that found the backend down
}

// newSite starts the front.
func newSite(t *testing.T, user string, security *harness.Security) *site {
	s := &site{user: user, security: security, addr: net.JoinHostPort(harness.FreeHost(t), "5173"), tabs: map[string]tab{}}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.addr})
	forward.ErrorLog = log.New(io.Discard, "", 0)
	forward.ErrorHandler = func(w http.ResponseWriter, r *http.Request, _ error) {
		s.update(r, func(tab *tab) { tab.errors++ })
		http.Error(w, "Bad Gateway", http.StatusBadGateway)
	}
	forward.ModifyResponse = func(response *http.Response) error {
		path := response.Request.URL.Path
		createsToken := path == "/feed-token" || strings.HasSuffix(path, "/stream")
		if createsToken && response.StatusCode == http.StatusOK {
			s.update(response.Request, func(tab *tab) { tab.tokens++ })
		}
		return nil
	}
	mux := http.NewServeMux()
	mux.Handle("/", forward)
	mux.HandleFunc("POST /report", s.handleReport)

	pair, err := security.CA.Issue("site", time.Now().Add(24*time.Hour), "127.0.0.1")
	check(t, err)
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	check(t, err)
	s.front = httptest.NewUnstartedServer(mux)
	s.front.EnableHTTP2 = true
	s.front.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	s.front.StartTLS()
	t.Cleanup(s.front.Close)
	return s
}

func (s *site) handleReport(w http.ResponseWriter, r *http.Request) {
	var shown []string
	if err := json.NewDecoder(r.Body).Decode(&shown); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.update(r, func(tab *tab) {
		if len(shown) > len(tab.shown) { // reports can overtake each other
			tab.shown = shown
		}
	})
}

// update changes the tab that has sent r.
func (s *site) update(r *http.Request, change func(*tab)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tab := s.tabs[r.Referer()]
	change(&tab)
	s.tabs[r.Referer()] = tab
}

func (s *site) tab(url string) tab {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tabs[url]
}

// tabURLs returns the distinct URLs at which a browser opens the page.
func (s *site) tabURLs(browser string) (urls []string) {
	for i := range tabsPerSite {
		urls = append(urls, fmt.Sprintf("%s/?%s-%s-%d", s.front.URL, s.user, browser, i))
	}
	return urls
}

// install saves the guide's files in a directory of project. It changes the addresses, the user and
// the tokens' lifetime. It also adds the middleware that many applications compress responses with.
func (s *site) install(t *testing.T, project, brokerURL, apiToken string, relayed bool) {
	const guide = "streams/browsers.md"
	backend := harness.ManualSection(t, guide, "Write the backend")[0]
	page := harness.ManualSection(t, guide, "Write the page")[0]
	if relayed {
		relay := harness.ManualSection(t, guide, "Keep the brokers private")
		backend += relay[0]
		page = replace(t, page, `const client = new Client("https://127.0.0.1:9250", { token });`, relay[1])
	} else {
		page = replace(t, page, "https://127.0.0.1:9250", brokerURL)
	}
	host, _, _ := strings.Cut(s.addr, ":")
	backend = replace(t, backend, "https://127.0.0.1:9250", brokerURL)
	backend = replace(t, backend, "localhost", host)
	backend = replace(t, backend, `"ann"`, `"`+s.user+`"`)
	backend = replace(t, backend, "userOf(request))", fmt.Sprintf("userOf(request), %d)", tokenLifetime.Milliseconds()))
	backend = replace(t, backend, "express();", `express().use((await import("compression")).default());`)

	s.dir = filepath.Join(project, s.user)
	writeFile(t, filepath.Join(s.dir, "server.mjs"), backend)
	writeFile(t, filepath.Join(s.dir, "public", "index.html"), page+reporter)
	writeFile(t, filepath.Join(s.dir, "feed.token"), apiToken+"\n")
}

func (s *site) startBackend(t *testing.T) {
	s.backend = start(t, "the backend of "+s.user, s.dir, "NODE_EXTRA_CA_CERTS="+s.security.CAFile, "node", "server.mjs")
	s.backend.AwaitListener(s.addr)
}
