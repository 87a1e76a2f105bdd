package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
)

// Library creates the client that produces and consumes records, from cfg and the common flags.
// It must be called after Client.
func (conn *Connection) Library(cfg client.Config, retryFor time.Duration) (*client.Client, error) {
	cfg.Servers, cfg.RequestTimeout, cfg.Proxy = conn.Servers(), conn.Timeout, http.ProxyFromEnvironment
	cr := conn.Credentials
	cfg.TLS, cfg.User, cfg.Password, cfg.Token, cfg.TokenFile = cr.TLS, cr.User, cr.Password, cr.Token, cr.TokenFile
	cfg.Logger = slog.New(&logHandler{env: conn.env, retryFor: retryFor, at: map[string]time.Time{}})
	lib, err := client.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("--broker: %w", ConvertError(err))
	}
	return lib, nil
}

// ConvertError converts an error of the client library to apiclient's types, which Explain
// understands.
func ConvertError(err error) error {
	var rejected *client.Error
	var op *net.OpError
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &rejected):
		return &apiclient.Error{Status: rejected.Status, Detail: cmp.Or(rejected.Detail, rejected.Title), Reason: rejected.Reason, RetryAfter: rejected.RetryAfter}
	case errors.As(err, &op) && op.Op == "dial" && op.Addr != nil:
		return &apiclient.ConnError{Broker: op.Addr.String(), Err: op.Err}
	}
	return unprefixedError{err}
}

// unprefixedError removes the package name from the library's messages.
type unprefixedError struct{ error }

func (e unprefixedError) Error() string { return strings.ReplaceAll(e.error.Error(), "client: ", "") }

func (e unprefixedError) Unwrap() error { return e.error }

// The minimum intervals between notes about retries.
const (
	notePause  = time.Second      // any two
	noteRepeat = 15 * time.Second // two of the same kind
)

// logHandler turns the library's log into notes. It prints every warning, and rate-limits retries.
type logHandler struct {
	env      *Env
	retryFor time.Duration // 0 is unlimited

	mu   sync.Mutex
	last time.Time            // of the last note about a retry
	at   map[string]time.Time // the same by text without digits, so that brokers and partitions share an entry
}

func (n *logHandler) Enabled(context.Context, slog.Level) bool { return true }

func (n *logHandler) WithGroup(string) slog.Handler { return n }

func (n *logHandler) WithAttrs([]slog.Attr) slog.Handler { return n }

func (n *logHandler) Handle(_ context.Context, r slog.Record) error {
	var failure error
	rest := ""
	damaged, warning := "", ""
	partition := ""
	retrying := false
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "partition" {
			partition = "partition " + a.Value.String() + ": "
		}
		switch err, isError := a.Value.Any().(error); {
		case isError:
			failure = err
		case a.Key == "range":
			damaged = a.Value.String()
		case a.Key == "warning":
			warning = a.Value.String()
		case a.Key == "failures":
			retrying = true
		default:
			rest += fmt.Sprintf(" %s=%v", a.Key, a.Value)
		}
		return true
	})
	switch {
	case warning != "":
		n.env.Warn(warning)
	case damaged != "":
		n.env.Notef("Records %s are damaged on disk and were skipped.", damaged)
	case retrying && r.Level >= slog.LevelWarn: // the failure persists
		n.noteFailure(ConvertError(failure), partition, "; see 'broker cluster status'")
	case r.Level >= slog.LevelWarn && failure != nil:
		n.env.Notef("%s%s: %s", capital(r.Message), rest, FirstLine(ConvertError(failure)))
	case r.Level >= slog.LevelWarn:
		n.env.Notef("%s:%s", capital(r.Message), rest)
	case failure != nil && !errors.Is(failure, context.Canceled) && !errors.Is(failure, client.ErrClosed) &&
		!errors.Is(failure, client.ErrUnauthenticated) && !errors.Is(failure, client.ErrForbidden):
		n.noteFailure(ConvertError(failure), partition, "")
	}
	return nil
}

// noteFailure notes a failure that is retried. An outage gets a summary, with the error as its detail.
func (n *logHandler) noteFailure(err error, subject, advice string) {
	if rejected, ok := errors.AsType[*apiclient.Error](err); ok && outageCause(rejected) != "" {
		// The library resolves an unknown outcome, or reports it in the end.
		n.noteRetry(subject+"unavailable because "+outageCause(rejected)+"; see 'broker cluster status'", "\nDetail: "+FirstLine(err))
		return
	}
	n.noteRetry(FirstLine(err)+advice, "")
}

func (n *logHandler) noteRetry(text, detail string) {
	kind := strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, text)
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	if now.Sub(n.last) < notePause || now.Sub(n.at[kind]) < noteRepeat {
		return
	}
	n.last, n.at[kind] = now, now
	limit := ""
	if n.retryFor > 0 {
		limit = " for up to " + FormatDuration(n.retryFor)
	}
	n.env.Notef("%s; retrying%s%s", text, limit, detail)
}

func capital(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}
