package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"
)

// DefaultPort is the port of a server in [Config.Servers] that has neither a port nor the scheme
// https.
const DefaultPort = 9250

const defaultDialTimeout = 3 * time.Second

// Via selects how requests are routed to brokers.
type Via int

const (
	// Direct connects to each partition's leader at its advertised address, and falls back to
	// [Config.Servers] if that address is unreachable or leads to another broker.
	Direct Via = iota
	// Through connects only to [Config.Servers]. Use it when the brokers are behind a proxy.
	Through
)

// A Config configures a [Client]. Servers is required. The zero value of any other field selects
// its default.
type Config struct {
	// Servers lists bootstrap brokers or proxies as "host", "host:port", "http://host:port" or
	// "https://host:port". The default port is 9250, or 443 for https. One reachable server is
	// enough; list several to start while some brokers are down.
	Servers []string
	// ClientID is the prefix of generated consumer IDs: at most 200 bytes of UTF-8 without control
	// characters. The default combines the host name, the process ID and a random suffix.
	ClientID string
	// WorkerName is the name under which queues show this client's workers: at most 128 bytes of UTF-8
	// without control characters. The default is HOSTNAME:PID.
	WorkerName string
	// Via selects how requests reach the brokers. The default is Direct. If any server is https,
	// direct connections use TLS too, and brokers without TLS are reached through Servers.
	Via Via
	// TLS configures connections to https servers and their brokers, including a client
	// certificate. It does not turn on TLS for other servers. If nil, the system roots are used.
	TLS *tls.Config

	// User and Password authenticate with HTTP Basic. Set at most one of User, Token and TokenFile.
	// They require https servers. To send them unencrypted, leave TLS nil and start every server
	// that is not on loopback with "http://".
	User, Password string
	// Token is an API token or a JWT.
	Token string
	// TokenFile names a file of at most 64 KiB that holds a token. It is read for each request, so
	// the token can be replaced at any time, as Kubernetes does with a projected service-account
	// token. While the file is unreadable or empty, the previous token is used.
	TokenFile string

	// DialTimeout limits the time to connect after the name lookup, and separately a request's wait for
	// the TLS handshake. A slower handshake continues, and serves a retry. The default is 3 seconds.
	DialTimeout time.Duration

	// RequestTimeout limits each request, excluding the wait of a long poll. It also limits a whole
	// call of Transact or AppendAt, including its retries. A response with jobs may take longer, as
	// long as its data keeps arriving. The default is 30 seconds.
	RequestTimeout time.Duration

	// MaxAnswerBytes limits the size of a response. A larger one fails with ErrTooLarge. The default
	// is 64 MiB.
	MaxAnswerBytes int64

	// Proxy selects a proxy for each request, as in http.Transport. The default is no proxy; use
	// http.ProxyFromEnvironment to honor the environment variables.
	Proxy func(*http.Request) (*url.URL, error)

	// DialContext opens connections, as in http.Transport. Its context ends after DialTimeout, which
	// must then also cover its name lookup. The default is a Dialer.
	DialContext func(ctx context.Context, network, addr string) (net.Conn, error)

	// Logger receives retries, broker warnings and reports of lost records that were skipped. If it
	// is nil they are discarded, except that a re-created topic, a declaration that lowered a limit or took
	// effect only in part, a lasting outage, records that retention deleted before a group consumed them,
	// the failed and slow calls of Consume, and the failed jobs and warnings of Work are reported to slog.Default.
	Logger *slog.Logger

	// ClusterID is the UUID of the only cluster that the client may use; see ErrClusterMismatch.
	// By default the client pins the cluster of the first server that responds.
	ClusterID string
	// PinTopics makes producers and consumers fail with ErrTopicChanged when a topic that this
	// client has used is deleted and re-created. By default they log a warning and continue with the
	// new topic. A Read in progress always fails, because its offset belongs to the old topic.
	PinTopics bool
}

// A Client holds the connections and metadata for one cluster. Create one per process with [New],
// and share it among producers and consumers. A Client is safe for concurrent use by multiple
// goroutines.
type Client struct {
	cfg       Config
	log       *slog.Logger
	transport *http.Transport
	// produceTransport is the connection pool for produce requests. A broker moves a connection off
	// its fast path at the first request of another kind.
	produceTransport *http.Transport
	creds            credentials
	meta             metadata
	endpoints        endpoints
	identity         identity
	stalls           stallPolicy
	tasks            tasks
	callbacks        callbackRegistry
	lastFailure      atomic.Pointer[transportError]

	receiveHeader http.Header // names the worker; not modified

	turns suspectTurns

	mu        sync.Mutex
	consumers map[*Consumer]struct{} // open consumers; guarded by mu
}

// New returns a client for the given configuration. It does not connect; use [Client.Ping] to check
// connectivity. An error matches [ErrInvalid].
func New(cfg Config) (*Client, error) {
	seeds, err := parseServers(cfg.Servers)
	if err != nil {
		return nil, err
	}
	cfg.ClientID = cmp.Or(cfg.ClientID, generateClientID())
	if err := checkName("ClientID", cfg.ClientID, 200); err != nil {
		return nil, err
	}
	cfg.WorkerName = cmp.Or(cfg.WorkerName, fmt.Sprintf("%s:%d", hostname(), os.Getpid()))
	if err := checkName("WorkerName", cfg.WorkerName, 128); err != nil {
		return nil, err
	}
	if cfg.ClusterID = strings.ToLower(cfg.ClusterID); cfg.ClusterID != "" && !uuidPattern.MatchString(cfg.ClusterID) {
		return nil, invalid("ClusterID %q: must be a UUID", cfg.ClusterID)
	}
	if cfg.Via != Direct && cfg.Via != Through {
		return nil, invalid("Via: %d; must be Direct or Through", cfg.Via)
	}
	if cfg.DialTimeout < 0 || cfg.RequestTimeout < 0 || cfg.MaxAnswerBytes < 0 {
		return nil, invalid("DialTimeout, RequestTimeout, MaxAnswerBytes: must not be negative; 0 selects the default")
	}
	cfg.DialTimeout = cmp.Or(cfg.DialTimeout, defaultDialTimeout)
	cfg.RequestTimeout = cmp.Or(cfg.RequestTimeout, 30*time.Second)
	cfg.MaxAnswerBytes = cmp.Or(cfg.MaxAnswerBytes, 64<<20)
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	c := &Client{cfg: cfg, log: log, consumers: map[*Consumer]struct{}{}}
	if err := c.creds.init(cfg, seeds); err != nil {
		return nil, err
	}
	c.transport, c.produceTransport = newTransport(cfg), newTransport(cfg)
	c.receiveHeader = http.Header{"Content-Type": {"application/json"}, "Skein-Worker": {url.PathEscape(cfg.WorkerName)}}
	c.tasks.ctx, c.tasks.cancel = context.WithCancel(context.Background())
	c.meta.topics = map[string]*topicEntry{}
	c.identity = identity{cluster: cfg.ClusterID, topics: map[string]string{}}
	c.endpoints = endpoints{seeds: seeds, byKey: map[endpointKey]*endpoint{}, first: mathrand.IntN(len(seeds))}
	return c, nil
}

// Close closes the client's consumers, stops its background work and closes its connections.
// Consumers get up to 3 seconds to commit and leave their groups; their errors are only logged.
// Close does not wait for pending sends, which fail with [ErrClosed], so close producers first.
//
// Close may be called more than once. It returns an error only when called from a callback: the
// error matches [ErrInvalid], and nothing is closed.
func (c *Client) Close() error {
	if c.callbacks.owner() != nil {
		return errInCallback("Client.Close")
	}
	c.closeConsumers()
	c.tasks.stop()
	c.closeIdleConnections()
	return nil
}

// closeConsumers closes all consumers, so that their groups rebalance without waiting for a session
// timeout.
func (c *Client) closeConsumers() {
	c.mu.Lock()
	list := slices.Collect(maps.Keys(c.consumers))
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), closeGrace)
	defer cancel()
	var wg sync.WaitGroup
	for _, k := range list {
		wg.Go(func() {
			if err := k.Close(ctx); err != nil {
				k.log.Info("failed to close a consumer while closing its client", "error", err)
			}
		})
	}
	wg.Wait()
}

// Ping returns nil as soon as one broker reports that it is ready. It makes one attempt per server,
// and per broker that the client has already reached directly. If all fail, the error joins their
// failures.
func (c *Client) Ping(ctx context.Context) error {
	var failed []error
	for range c.candidates() {
		_, err := c.send(ctx, anySeed, &call{method: http.MethodGet, path: "/status"})
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return err
		}
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

// httpsPrefix marks the addresses that use TLS. All others are plain host:port.
const httpsPrefix = "https://"

func isTLS(addr string) bool { return strings.HasPrefix(addr, httpsPrefix) }

// parseServers normalizes each server to host:port, with httpsPrefix if it uses TLS.
func parseServers(servers []string) ([]string, error) {
	if len(servers) == 0 {
		return nil, invalid(`Servers: at least one "host" or "host:port" is required`)
	}
	seeds := make([]string, 0, len(servers))
	for _, s := range servers {
		if at := strings.LastIndex(s, "@"); at >= 0 { // do not echo a password
			return nil, invalid(`Servers: %q; must be "host" or "host:port", without a user or a path`, "..."+s[at:])
		}
		host, prefix, port := strings.TrimSpace(s), "", strconv.Itoa(DefaultPort)
		if scheme, rest, found := strings.Cut(host, "://"); found {
			switch strings.ToLower(scheme) {
			case "http":
			case "https":
				prefix, port = httpsPrefix, "443"
			default:
				return nil, invalid("Servers: %q: the scheme must be http or https", s)
			}
			host = strings.TrimSuffix(rest, "/")
		}
		if h, p, err := net.SplitHostPort(host); err == nil {
			host, port = h, p
		} else {
			host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
		}
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil || n == 0 {
			return nil, invalid("Servers: %q: the port must be 1 to 65535", s)
		}
		if _, err := netip.ParseAddr(host); err != nil && (host == "" || strings.ContainsAny(host, ":/ \t?#@[]")) {
			return nil, invalid(`Servers: %q; must be "host" or "host:port", optionally after http:// or https://, without a user or a path`, s)
		}
		seeds = append(seeds, prefix+net.JoinHostPort(host, port))
	}
	return seeds, nil
}

// checkName validates a consumer ID or group name as brokers do.
func checkName(field, name string, limit int) error {
	if name == "" || len(name) > limit || !utf8.ValidString(name) ||
		strings.ContainsFunc(name, func(r rune) bool { return r < 0x20 || r == 0x7f }) {
		return invalid("%s: %q; must be 1 to %d bytes of UTF-8 without control characters", field, name, limit)
	}
	return nil
}

// checkTopic validates a topic name as brokers do.
func checkTopic(name string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	if name == "" || len(name) > 249 || name == "." || name == ".." || strings.Trim(name, allowed) != "" {
		return invalid("topic: %q; must be 1 to 249 characters from A-Z a-z 0-9 . _ - and not . or ..", name)
	}
	return nil
}

// generateClientID returns an ID that is unique to this process.
func generateClientID() string {
	return fmt.Sprintf("%s-%d-%s", hostname(), os.Getpid(), randomSuffix())
}

// hostname returns the host's name as up to 64 printable ASCII characters.
func hostname() string {
	host, err := os.Hostname()
	if err != nil || host == "" {
		host = "client"
	}
	host = strings.Map(func(r rune) rune {
		if r < 0x21 || r >= 0x7f {
			return '-'
		}
		return r
	}, host)
	return host[:min(len(host), 64)]
}

// randomSuffix returns eight random hexadecimal digits.
func randomSuffix() string { return fmt.Sprintf("%08x", mathrand.Uint32()) }

// tasks owns the background goroutines of a client.
type tasks struct {
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc

	mu     sync.Mutex
	closed bool           // no new task may start; guarded by mu
	wg     sync.WaitGroup // Add is called with mu held
}

// start runs f in a goroutine, or reports false if the client is closed. f must return soon after
// its context ends.
func (t *tasks) start(f func(ctx context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.wg.Go(func() { f(t.ctx) })
	return true
}

// stop cancels all tasks and waits for them.
func (t *tasks) stop() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.cancel()
	t.wg.Wait()
}

func (t *tasks) stopped() bool { return t.ctx.Err() != nil }

// importantLog returns the logger for what the application must learn even without a Config.Logger.
func (c *Client) importantLog() *slog.Logger { return cmp.Or(c.cfg.Logger, slog.Default()) }
