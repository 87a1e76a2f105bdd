package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

// Call is an HTTP request that is made from templates.
type Call struct {
	Method string
	URL    *Template
	Body   *Template
}

// HTTP sends messages as HTTP requests.
type HTTP struct {
	Open, Over         Call
	Header             map[string]string // besides Content-Type: application/json
	Username, Password string
	Attempts           int           // in all, while there is no answer or one of 408, 429 or 5xx; default 4
	Pause              time.Duration // after the first; doubles; default 1s
	Client             *http.Client
}

// Send implements Sender.
func (h *HTTP) Send(ctx context.Context, m *Message, over bool) error {
	call := h.Open
	if over {
		call = h.Over
	}
	target, err := call.URL.render(m)
	if err != nil {
		return Redact(err)
	}
	header := http.Header{"Content-Type": {"application/json"}}
	for k, v := range h.Header {
		header.Set(k, v)
	}
	body, err := call.Body.render(m)
	if err != nil {
		return err
	}
	attempts, pause := max(1, h.Attempts), h.Pause
	for n := 1; ; n++ {
		again, err := h.try(ctx, call.Method, target.url(), header, body.body(header.Get("Content-Type")))
		if err == nil || !again || n == attempts || !wait.Sleep(ctx, pause+rand.N(pause/2+1)) {
			return err
		}
		pause *= 2
	}
}

// try sends one request and reports whether a failure is worth retrying. Webhook URLs carry tokens
// in the user, path or query, so errors name only the scheme and host. They also omit the response
// body, which often echoes the URL.
func (h *HTTP) try(ctx context.Context, method, target string, header http.Header, body string) (retry bool, err error) {
	r, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return false, fmt.Errorf("invalid webhook request: %w", Redact(err))
	}
	r.Header = header.Clone()
	if h.Username != "" {
		r.SetBasicAuth(h.Username, h.Password)
	}
	origin := r.URL.Scheme + "://" + r.URL.Host
	resp, err := h.Client.Do(r)
	if err != nil {
		return true, fmt.Errorf("%s %s: %w", method, origin, Redact(err))
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, 4<<10) // lets the connection be reused
	code := resp.StatusCode
	if code/100 == 2 {
		return false, nil
	}
	retry = code >= 500 || code == http.StatusTooManyRequests || code == http.StatusRequestTimeout
	return retry, fmt.Errorf("%s %s returned %d %s", method, origin, code, http.StatusText(code))
}

var quotedString = regexp.MustCompile(`"(\\.|[^"\\])*"` + "|`[^`]*`")

// Redact makes an error about a webhook URL safe to log. net/url, net/http and text/template quote
// the input that they cite, so it removes all quoted strings.
func Redact(err error) error {
	if wrapper, ok := errors.AsType[*url.Error](err); ok {
		err = wrapper.Err
	}
	return errors.New(quotedString.ReplaceAllString(err.Error(), `"..."`))
}
