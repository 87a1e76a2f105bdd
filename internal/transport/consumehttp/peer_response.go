package consumehttp

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// maxPeerResponse limits the size of a peer's response in bytes.
const maxPeerResponse = 256 << 20

// roundTrip sends a request to a peer and reads the whole response. If reserve is set, it must
// accept the size of a successful response before the body is read.
func (c PeerClient) roundTrip(ctx context.Context, peer topology.Ordinal, method, path string, q url.Values, header http.Header, body []byte, reserve func(int) error) (*peerResponse, error) {
	target := (&url.URL{Path: path, RawQuery: q.Encode()}).String()
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, header)
	resp, err := c.Transport.Forward(ctx, peer, req)
	if err != nil {
		return nil, fmt.Errorf("forward to broker %d: %w: %w", peer, topology.ErrUnavailable, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if reserve != nil && resp.StatusCode == http.StatusOK {
		if err := reserve(int(resp.ContentLength)); err != nil {
			return nil, err
		}
	}
	b, err := readPeerBody(resp)
	if err == nil && (len(b) > maxPeerResponse || resp.ContentLength >= 0 && resp.ContentLength != int64(len(b))) {
		err = fmt.Errorf("got %d of %d bytes", len(b), resp.ContentLength)
	}
	if err != nil && method != http.MethodGet { // the peer has run the request
		err = fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
	}
	if err != nil {
		return nil, fmt.Errorf("response from broker %d: %w: %w", peer, topology.ErrUnavailable, err)
	}
	return &peerResponse{resp.StatusCode, resp.Header, b}, nil
}

// accepting returns the headers of a request for a media type, which may be empty.
func accepting(mediaType string) http.Header {
	h := http.Header{}
	if mediaType != "" {
		h.Set("Accept", mediaType)
	}
	return h
}

// readPeerBody reads at most maxPeerResponse+1 bytes, into an exactly sized buffer if the length is
// known.
func readPeerBody(resp *http.Response) ([]byte, error) {
	if resp.ContentLength < 0 || resp.ContentLength > maxPeerResponse {
		return io.ReadAll(io.LimitReader(resp.Body, maxPeerResponse+1))
	}
	b := make([]byte, resp.ContentLength)
	_, err := io.ReadFull(resp.Body, b)
	return b, err
}

// peerResponse is a peer's complete response. As an error, it is a rejection to relay verbatim.
type peerResponse struct {
	status int
	header http.Header
	body   []byte
}

func (a *peerResponse) Error() string { return a.asError().Error() }

func (a *peerResponse) payload() core.Payload {
	return codec.Passthrough(a.header.Get("Content-Type"), a.body)
}

func (a *peerResponse) copyTo(w http.ResponseWriter) {
	for _, name := range []string{"Content-Type", "Cache-Control", topicIDHeader, "Retry-After", "Www-Authenticate", httpd.ReasonHeader} {
		if v := a.header.Values(name); len(v) > 0 {
			w.Header()[name] = v
		}
	}
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body)
}

// maxDetail limits the length of a relayed error detail.
const maxDetail = 4096

func (a *peerResponse) asError() error {
	var p struct{ Detail string }
	if err := json.Unmarshal(a.body, &p); err != nil || p.Detail == "" || len(p.Detail) > maxDetail {
		p.Detail = http.StatusText(a.status)
	}
	if a.status == http.StatusServiceUnavailable {
		return fmt.Errorf("%s: %w", p.Detail, topology.ErrUnavailable)
	}
	if a.header.Get(httpd.ReasonHeader) == httpd.ReasonThrottled {
		seconds, _ := strconv.Atoi(a.header.Get("Retry-After"))
		return &core.Throttled{Limit: strings.TrimSuffix(p.Detail, " exceeded"), RetryAfter: time.Duration(seconds) * time.Second}
	}
	return &statusError{a.status, p.Detail}
}

// statusError is an error with a fixed HTTP status, usually relayed from a peer.
type statusError struct {
	status int
	detail string
}

// Error implements error.
func (e *statusError) Error() string { return e.detail }

// Is maps the status back to the error that the peer reported.
func (e *statusError) Is(target error) bool {
	return e.status == http.StatusBadRequest && target == topology.ErrInvalid ||
		e.status == http.StatusUnauthorized && target == topology.ErrUnauthenticated ||
		e.status == http.StatusForbidden && target == topology.ErrForbidden ||
		e.status == http.StatusConflict && target == core.ErrPeerConflict ||
		e.status == http.StatusTooManyRequests && target == topology.ErrBusy ||
		(e.status == http.StatusInternalServerError || e.status == http.StatusGatewayTimeout) && target == topology.ErrOutcomeUnknown
}
