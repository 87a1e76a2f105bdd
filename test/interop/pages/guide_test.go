//go:build cluster

package pages

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const tabsPerSite = 8 // more than the six connections of HTTP/1.1

// scene is one cluster, and a site for each way to reach it. Each site has its own user, so the
// records of the others are those that its pages must not show.
type scene struct {
	t       *testing.T
	cluster *harness.Cluster
	sites   []*site
	written []string // for each user
}

// TestPrivateFeed runs the backend and the page of docs/streams/browsers.md in each browser: directly,
// behind each proxy, and through the guide's relay.
func TestPrivateFeed(t *testing.T) {
	security := harness.NewSecurity(t)
	s := newScene(t, security)
	t.Cleanup(s.logTabsAfterFailure)
	s.write("before the pages open")
	var closers []func()
	for browser := range browsers {
		closers = append(closers, startBrowser(t, browser, security.CAFile, s.serveLauncher(browser)))
	}
	s.awaitShown()

	s.restartInTurn()
	s.awaitShown()

	s.stopAllBrokers()
	s.awaitShown()

	s.awaitMore("gets a new token", func(tab tab) int { return tab.tokens })
	s.write("after the tokens expired")
	s.awaitShown()

	s.stopBackends()
	s.awaitShown()

	for _, closeBrowser := range closers {
		closeBrowser()
	}
	for _, b := range s.cluster.Live() {
		harness.Eventually(t, timeout, "the streams end with their pages", func() bool { return b.Metric(t, "skein_consume_streams") == 0 })
	}
}

func newScene(t *testing.T, security *harness.Security) *scene {
	project := newProject(t)
	installLibrary(t, project)
	s := &scene{t: t}
	var origins []string
	for _, user := range append([]string{"direct", "relay"}, harness.ReverseProxies...) {
		site := newSite(t, user, security)
		s.sites = append(s.sites, site)
		if user != "relay" {
			origins = append(origins, site.front.URL)
		}
	}

	env := map[string]string{"SKEIN_STREAM_ORIGINS": strings.Join(origins, ",")}
	s.cluster = harness.StartCluster(t, harness.ClusterOptions{Security: security, Env: env})
	b := s.cluster.Broker(0)
	b.CreateTopic(t, "activity", 12, "")
	b.Must(t, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/feed", `{"password":"nobody logs in with this"}`)
	var token struct{ Secret string }
	created := b.Must(t, http.StatusCreated, "POST", harness.AdminPort, "/v1/tokens", `{"user":"feed"}`)
	check(t, json.Unmarshal([]byte(created.Body), &token))
	b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/acls",
		`{"acls":[{"principal":"feed","resource":"topic","name":"activity","operation":"read"}]}`)

	for _, site := range s.sites {
		brokerURL := b.URL(harness.AdminPort, "")
		if slices.Contains(harness.ReverseProxies, site.user) {
			brokerURL = s.cluster.StartReverseProxy(t, site.user)
		}
		site.install(t, project, brokerURL, token.Secret, site.user == "relay")
		site.startBackend(t)
	}
	return s
}

// serveLauncher returns the URL of a page that opens all tabs of a browser.
func (s *scene) serveLauncher(browser string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		for _, site := range s.sites {
			for _, url := range site.tabURLs(browser) {
				fmt.Fprintf(w, "<script>open(%q)</script>\n", url)
			}
		}
	}))
	s.t.Cleanup(server.Close)
	return server.URL
}

func (s *scene) restartInTurn() {
	for i := range s.cluster.Size() {
		s.cluster.Stop(s.t, i)
		s.write(fmt.Sprintf("while broker %d is down", i))
		s.cluster.Start(s.t, i)
		s.cluster.WaitWhole(s.t, timeout)
		s.write(fmt.Sprintf("after broker %d is back", i))
	}
}

// stopAllBrokers keeps the cluster down for longer than the library retries a single request.
func (s *scene) stopAllBrokers() {
	s.write("before the outage")
	s.cluster.Kill(0, 1, 2)
	<-time.After(35 * time.Second)
	s.cluster.StartAll(s.t)
	s.write("after the outage")
}

// stopBackends keeps the backends down until every page has needed a token.
func (s *scene) stopBackends() {
	for _, site := range s.sites {
		site.backend.Kill()
	}
	s.awaitMore("finds its backend down", func(tab tab) int { return tab.errors })
	s.write("while the backends are down")
	for _, site := range s.sites {
		site.startBackend(s.t)
	}
	s.write("after the backends are back")
}

// write stores one record for each user.
func (s *scene) write(when string) {
	s.written = append(s.written, when)
	for _, site := range s.sites {
		text := site.user + " " + when
		harness.Eventually(s.t, timeout, "a write "+when, func() bool {
			response, err := s.cluster.Live()[0].Do("POST", harness.AdminPort, "/v1/topic/activity/messages?partitionKey="+site.user,
				[]byte(text), "Content-Type", "text/plain", "Idempotency-Key", strings.ReplaceAll(text, " ", "-"))
			return err == nil && response.Status == http.StatusOK
		})
	}
}

// awaitShown requires that every tab shows exactly its user's records, in order.
func (s *scene) awaitShown() {
	s.t.Helper()
	s.forEachTab(func(site *site, url string) {
		var want []string
		for _, when := range s.written {
			want = append(want, site.user+" "+when)
		}
		last := want[len(want)-1]
		harness.Eventually(s.t, timeout, fmt.Sprintf("%s shows %q", url, last), func() bool {
			return slices.Contains(site.tab(url).shown, last)
		})
		if shown := site.tab(url).shown; !slices.Equal(shown, want) {
			s.t.Fatalf("%s shows %q, want %q", url, shown, want)
		}
	})
	s.t.Logf("every tab shows the records up to %q", s.written[len(s.written)-1])
}

// awaitMore waits until a counter has grown for every tab.
func (s *scene) awaitMore(what string, counter func(tab) int) {
	before := map[string]int{}
	s.forEachTab(func(site *site, url string) { before[url] = counter(site.tab(url)) })
	s.forEachTab(func(site *site, url string) {
		harness.Eventually(s.t, timeout, url+" "+what, func() bool { return counter(site.tab(url)) > before[url] })
	})
}

func (s *scene) logTabsAfterFailure() {
	if s.t.Failed() {
		s.forEachTab(func(site *site, url string) { s.t.Logf("%s: %+v", url, site.tab(url)) })
	}
}

func (s *scene) forEachTab(visit func(site *site, url string)) {
	for _, site := range s.sites {
		for browser := range browsers {
			for _, url := range site.tabURLs(browser) {
				visit(site, url)
			}
		}
	}
}
