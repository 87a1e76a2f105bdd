package access

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/time/rate"
)

const (
	auditLinesPerSecond = 10
	auditBurst          = 100
	maxNameBytes        = 255 // of an unvalidated name in a log line or error
)

// auditLog records denials, failed logins and administrative changes. Anonymous denials have their
// own limit, so that a client without credentials cannot crowd out the denials of users.
type auditLog struct {
	log                               zerolog.Logger
	denials, anonymousDenials, logins floodLimit
	namedGroups                       func(core.Caller) core.UserGroups
}

func newAuditLog(log zerolog.Logger, namedGroups func(core.Caller) core.UserGroups) *auditLog {
	a := &auditLog{log: log.Level(zerolog.InfoLevel), namedGroups: namedGroups}
	for _, f := range []*floodLimit{&a.denials, &a.anonymousDenials, &a.logins} {
		f.lines = rate.NewLimiter(auditLinesPerSecond, auditBurst)
	}
	return a
}

type floodLimit struct {
	lines      *rate.Limiter
	suppressed atomic.Int64 // since the last line
}

// warn starts a line. Above the limit it returns the nil event, which discards its fields.
func (a *auditLog) warn(f *floodLimit) *zerolog.Event {
	if !f.lines.Allow() {
		f.suppressed.Add(1)
		return nil
	}
	e := a.log.Warn()
	if n := f.suppressed.Swap(0); n > 0 {
		e.Int64("suppressed", n)
	}
	return e
}

func (a *auditLog) denied(c core.Caller, op core.Operation, resource core.ResourceType, name string) {
	limit := &a.denials
	if c.Principal == "" {
		limit = &a.anonymousDenials
	}
	a.withSubject(a.warn(limit), c, name).Str("operation", string(op)).Str("resource", string(resource)).Msg("access denied")
}

// outcomeOf omits the text of err, which may quote a secret.
func outcomeOf(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, topology.ErrOutcomeUnknown), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return "unknown"
	}
	return "failed"
}

// changed records a permitted change.
func (a *auditLog) changed(c core.Caller, action, name string, detail any, err error) {
	e := a.withSubject(a.log.Info(), c, name).Str("action", action).Str("outcome", outcomeOf(err))
	if detail != nil && !errors.Is(err, topology.ErrInvalid) {
		e.Interface("detail", detail)
	}
	e.Msg("administrative change")
}

// LoginFailed audits rejected credentials. It omits the user name, where clients often put a token
// or password by mistake. It names an expired token and its user, because the accounts supply those.
func (g *Guard) LoginFailed(cr core.Credentials, cause error) {
	e := withLogin(g.audit.warn(&g.audit.logins), &cr)
	if expired, ok := errors.AsType[*core.ExpiredToken](cause); ok {
		if cr.Signature == nil { // withLogin has named an SQS key
			e.Str("token", expired.ID)
		}
		e.Str("principal", "User:"+expired.User).Str("expired", expired.Expires.UTC().Format(time.RFC3339))
		e.Str("reason", "expired")
	} else if rejected, ok := errors.AsType[*core.RejectedToken](cause); ok {
		e.Str("reason", rejected.Reason)
		if rejected.Claim != "" {
			e.Str("claim", truncate(rejected.Claim))
		}
	}
	e.Msg("login failed")
}

// SignedIn audits a sign-in to the console. c.Login must be set.
func (g *Guard) SignedIn(c core.Caller) {
	withLogin(g.audit.withSubject(g.audit.log.Info(), c, ""), c.Login).Msg("signed in")
}

// SignedOut audits a sign-out, with the result of revoking the session. c.Login must be set.
func (g *Guard) SignedOut(c core.Caller, err error) {
	withLogin(g.audit.withSubject(g.audit.log.Info(), c, ""), c.Login).Str("outcome", outcomeOf(err)).Msg("signed out")
}

func withLogin(e *zerolog.Event, cr *core.Credentials) *zerolog.Event {
	method := "password"
	switch {
	case cr.Signature != nil:
		method = "sqs-key"
		if id := core.AccessKeyTokenID(cr.Signature.AccessKeyID); id != "" {
			e.Str("token", id)
		}
	case cr.Token != "":
		method = "token"
	case cr.User == "" && cr.Certificate != nil:
		method = "certificate"
	}
	return e.Str("method", method).Str("remote", cr.RemoteAddr)
}

func (a *auditLog) withSubject(e *zerolog.Event, c core.Caller, name string) *zerolog.Event {
	e.Str("principal", principalOf(c))
	if groups := a.namedGroups(c); e.Enabled() && !groups.IsZero() {
		e.Strs("groups", groups.Names())
	}
	if c.Via != nil {
		e.Int("via", int(*c.Via))
	}
	if name != "" {
		e.Str("name", truncate(name))
	}
	return e
}

func truncate(name string) string { return name[:min(len(name), maxNameBytes)] }
