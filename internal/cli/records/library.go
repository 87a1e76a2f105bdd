package records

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
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

// library creates the client that produces and consumes records, from cfg and the common flags.
// It must be called after connect.
func (a commands) library(cfg client.Config, retryFor time.Duration) (*client.Client, error) {
	cfg.Servers, cfg.RequestTimeout, cfg.Proxy = a.conn.Servers(), a.conn.Timeout, http.ProxyFromEnvironment
	cr := a.conn.Credentials
	cfg.TLS, cfg.User, cfg.Password, cfg.Token, cfg.TokenFile = cr.TLS, cr.User, cr.Password, cr.Token, cr.TokenFile
	cfg.Logger = slog.New(&notes{env: a.Env, retryFor: retryFor, told: &toldNotes{at: map[string]time.Time{}}})
	lib, err := client.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("--broker: %w", plain(err))
	}
	return lib, nil
}

// plain gives an error of the library the form that those of package apiclient have, so that both are explained alike.
func plain(err error) error {
	var refused *client.Error
	var op *net.OpError
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &refused):
		return &apiclient.Error{Status: refused.Status, Detail: cmp.Or(refused.Detail, refused.Title), Reason: refused.Reason, RetryAfter: refused.RetryAfter}
	case errors.As(err, &op) && op.Op == "dial" && op.Addr != nil:
		return &apiclient.ConnError{Broker: op.Addr.String(), Err: op.Err}
	}
	return plainError{err}
}

// plainError is an error of the library without the name of its package.
type plainError struct{ error }

func (e plainError) Error() string { return strings.ReplaceAll(e.error.Error(), "client: ", "") }

func (e plainError) Unwrap() error { return e.error }

// How often people are told of what is tried again.
const (
	notePause  = time.Second      // between two of them
	noteRepeat = 15 * time.Second // between two alike
)

// notes tells people what the library mends by itself: what it warns of always, what it tries again now and then.
type notes struct {
	env      *command.Env
	retryFor time.Duration // 0 is unlimited
	attrs    []slog.Attr
	told     *toldNotes
}

// toldNotes is shared by the handlers that come from one.
type toldNotes struct {
	mu   sync.Mutex
	last time.Time            // under mu
	at   map[string]time.Time // under mu: when each was told, by its text without numbers: brokers and partitions fail alike
}

func (n *notes) Enabled(context.Context, slog.Level) bool { return true }

func (n *notes) WithGroup(string) slog.Handler { return n }

func (n *notes) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &notes{env: n.env, retryFor: n.retryFor, attrs: append(append([]slog.Attr(nil), n.attrs...), attrs...), told: n.told}
}

func (n *notes) Handle(_ context.Context, r slog.Record) error {
	var failure error
	rest := ""
	damaged, warning := "", ""
	triedAgain := false
	r.Attrs(func(a slog.Attr) bool {
		switch err, isError := a.Value.Any().(error); {
		case isError:
			failure = err
		case a.Key == "range":
			damaged = a.Value.String()
		case a.Key == "warning":
			warning = a.Value.String()
		case a.Key == "failures":
			triedAgain = true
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
	case triedAgain && r.Level >= slog.LevelWarn: // it lasts
		n.again(command.FirstLine(plain(failure)) + "; see 'broker cluster status'")
	case r.Level >= slog.LevelWarn && failure != nil:
		n.env.Notef("%s:%s: %s", capital(r.Message), rest, command.FirstLine(plain(failure)))
	case r.Level >= slog.LevelWarn:
		n.env.Notef("%s:%s", capital(r.Message), rest)
	case failure != nil && !errors.Is(failure, context.Canceled) && !errors.Is(failure, client.ErrClosed) &&
		!errors.Is(failure, client.ErrUnauthenticated) && !errors.Is(failure, client.ErrForbidden):
		n.again(command.FirstLine(plain(failure)))
	}
	return nil
}

func (n *notes) again(text string) {
	kind := strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, text)
	n.told.mu.Lock()
	defer n.told.mu.Unlock()
	now := time.Now()
	if now.Sub(n.told.last) < notePause || now.Sub(n.told.at[kind]) < noteRepeat {
		return
	}
	n.told.last, n.told.at[kind] = now, now
	patience := ""
	if n.retryFor > 0 {
		patience = " for up to " + command.FormatDuration(n.retryFor)
	}
	n.env.Notef("%s; retrying%s", text, patience)
}

func capital(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}
