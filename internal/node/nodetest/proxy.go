package nodetest

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Fault intercepts a request. It returns true if it responded in place of the broker.
type Fault func(w http.ResponseWriter, r *http.Request) bool

// Proxy is a reverse proxy that injects faults in front of a broker's client listener. The methods
// of the embedded Broker bypass it.
type Proxy struct {
	*Broker
	URL      string
	Upstream http.Handler // forwards a request to the broker

	mu       sync.Mutex
	faults   []Fault
	requests []string
}

// Proxy starts a proxy that runs until the test ends.
func (b *Broker) Proxy() *Proxy {
	b.t.Helper()
	var brokers discovery.Answer
	b.Do("GET /v1/brokers", "", &brokers)

	transport := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64}
	p := &Proxy{Broker: b, Upstream: &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", b.ClientAddr },
		Transport: transport,
		// Close the connection, as the broker did, instead of responding with 502.
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case p.intercept(w, r):
		case r.URL.Path == "/v1/brokers":
			httpd.WriteJSON(w, http.StatusOK, brokers)
		default:
			// Otherwise the server closes the request body while the transport still reads it.
			_ = http.NewResponseController(w).EnableFullDuplex()
			p.Upstream.ServeHTTP(w, r)
		}
	}))
	// Advertise the proxy's port, or clients would discover the broker and connect to it directly.
	brokers.Client = server.Listener.Addr().(*net.TCPAddr).Port
	server.Start()
	p.URL = server.URL
	b.t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		transport.CloseIdleConnections()
	})
	return p
}

func (p *Proxy) intercept(w http.ResponseWriter, r *http.Request) bool {
	p.mu.Lock()
	p.requests = append(p.requests, r.Method+" "+r.URL.RequestURI())
	faults := p.faults
	p.mu.Unlock()
	return slices.ContainsFunc(faults, func(f Fault) bool { return f(w, r) })
}

// Inject adds a fault. Faults see each request in the order in which they were added.
func (p *Proxy) Inject(f Fault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = append(p.faults, f)
}

// Requests returns the requests received so far, as "METHOD path?query".
func (p *Proxy) Requests() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.requests)
}

// Reject writes an error response in the broker's format.
func Reject(w http.ResponseWriter, status int, detail string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"status": status, "detail": detail})
}
