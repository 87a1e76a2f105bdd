package push

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/google/uuid"
	"golang.org/x/net/http/httpguts"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
)

const (
	maxResponseBytes = 64 << 10 // of the headers, and of the body that is read to keep the connection
	maxRetryAfter    = time.Hour
)

// message is a leased record, copied out of its batch.
type message struct {
	id        uuid.UUID // the same for every delivery
	topicID   uuid.UUID
	partition topology.Partition
	offset    topology.Offset
	header    http.Header
	body      []byte

	source     *queues.Led // as of the lease
	deliveries int         // including this one
}

var cloudEventHeader = regexp.MustCompile(`^ce_[a-z0-9]+$`)

func newMessage(queue uuid.UUID, topic string, p *core.PartitionLease, r *recordbatch.Record, deliveries int) *message {
	h := http.Header{"User-Agent": {"Skein"}, "Skein-Topic": {topic}, "Skein-Deliveries": {strconv.Itoa(deliveries)}}
	h.Set("Skein-Job-Id", topology.NewJobID(topic, p.Partition, r.Offset, r.Timestamp).String())
	if r.Key != nil {
		h.Set("Skein-Key", percentEncode(r.Key))
	}
	for _, rh := range r.Headers {
		switch name := strings.ToLower(rh.Key); {
		case rh.Value == nil:
		case cloudEventHeader.MatchString(name): // from the Kafka binding to the HTTP binding
			h.Set("Ce-"+name[len("ce_"):], percentEncode(rh.Value))
		case name == "content-type", name == "traceparent", name == "tracestate":
			if value := string(rh.Value); httpguts.ValidHeaderFieldValue(value) {
				h.Set(name, value)
			}
		}
	}
	id := uuid.NewSHA1(queue, fmt.Appendf(nil, "%s/%d/%d", p.TopicID, p.Partition, r.Offset))
	return &message{
		id: id, topicID: p.TopicID, partition: p.Partition, offset: r.Offset, header: h, body: bytes.Clone(r.Value), deliveries: deliveries,
	}
}

// inferContentType completes the header. It reads the whole body, so it is left until m is sent: a probe
// gives back all records of its lease but one.
func (m *message) inferContentType() {
	switch {
	case m.header.Get("Content-Type") != "", m.body == nil:
	case recordjson.IsPortable(m.body), json.Valid(m.body): // the first is faster, but stricter
		m.header.Set("Content-Type", "application/json")
	default:
		m.header.Set("Content-Type", "application/octet-stream")
	}
}

// percentEncode encodes a header value as the HTTP binding of CloudEvents does.
func percentEncode(value []byte) string {
	var out []byte
	for _, c := range value {
		if c <= ' ' || c > '~' || c == '"' || c == '%' {
			out = fmt.Appendf(out, "%%%02X", c)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}

// result is the outcome of a request.
type result struct {
	class      class
	status     int    // 0 without a response
	reason     string // of a failure; users see it, so it has no address and nothing that the receiver wrote
	retryAfter time.Duration
	err        error // for the log
}

// post sends m. It uses the transport directly, which follows no redirects.
func (w *Webhook) post(ctx context.Context, m *message, c *credentials) result {
	if c.err != nil {
		return result{class: unavailable, reason: "the broker cannot read the webhook's " + c.unreadable, err: c.err}
	}
	m.inferContentType()
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "", bytes.NewReader(m.body)) // only a URL can be invalid
	req.URL, req.Header = w.url, m.header
	if c.authorization != "" {
		req.Header.Set("Authorization", c.authorization)
	}
	sign(req.Header, "msg_"+m.id.String(), time.Now(), m.body, c.keys)
	res, err := w.transport.RoundTrip(req)
	switch {
	case err != nil && connected.Load():
		return result{class: noResponse, reason: "no response: " + w.explain(err), err: err}
	case isProxyUnreachable(err):
		return result{class: unavailable, reason: "cannot connect to the proxy: " + w.explain(err), err: err}
	case err != nil:
		return result{class: unavailable, reason: "cannot connect: " + w.explain(err), err: err}
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, maxResponseBytes) // the status alone decides
	r := result{class: classOf(res.StatusCode), status: res.StatusCode}
	if r.class != accepted {
		r.reason = describeStatus(res.StatusCode)
		r.retryAfter = parseRetryAfter(res.Header.Get("Retry-After"))
	}
	return r
}

func describeStatus(status int) string {
	return strings.TrimSpace(fmt.Sprint("status ", status, " ", http.StatusText(status)))
}

// tunnelError is the status with which a proxy has rejected a CONNECT request.
type tunnelError int

func (e tunnelError) Error() string { return "the proxy responded with " + describeStatus(int(e)) }

// checkTunnel is a Transport.OnProxyConnectResponse. The transport's own error has no type.
func checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, res *http.Response) error {
	if res.StatusCode != http.StatusOK {
		return tunnelError(res.StatusCode)
	}
	return nil
}

func isProxyUnreachable(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "proxyconnect"
}

// explain names the cause of a transport error without the receiver's address.
func (w *Webhook) explain(err error) string {
	if e, ok := errors.AsType[tunnelError](err); ok {
		return e.Error()
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return "the host name does not resolve"
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "the TLS certificate is not trusted"
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		return "timeout after " + topology.Duration(w.timeout).String()
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return "the connection was closed, or broke the protocol"
}

// hold is the time for which a receiver wants no requests at all. CloudEvents' webhook specification
// gives that meaning to the Retry-After of a 429.
type hold struct {
	mu    sync.Mutex
	until time.Time
}

func (h *hold) extend(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.until = wait.Later(h.until, time.Now().Add(d))
}

func (h *hold) remaining() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(0, time.Until(h.until))
}

// parseRetryAfter reads seconds or a date. It returns 0 for anything else.
func parseRetryAfter(value string) time.Duration {
	if at, err := http.ParseTime(value); err == nil {
		return min(max(time.Until(at), 0), maxRetryAfter)
	}
	seconds, _ := strconv.ParseUint(value, 10, 32) // the largest value if it overflows
	return min(time.Duration(seconds)*time.Second, maxRetryAfter)
}
