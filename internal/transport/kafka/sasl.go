package kafka

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// login is the authentication state of a connection. Its principal never changes. The connection
// closes when its credentials stop being valid, so a client with a token renews it earlier (KIP-368):
//
//  1. The response to a login has a session lifetime, which ends before the token expires.
//  2. The client repeats the SASL exchange with a new token. The old one counts meanwhile.
//  3. If the new token has the same principal, it replaces the old one. Any failure disconnects.
type login struct {
	guard      *guard.Guard // nil if authentication is off
	nc         net.Conn
	disconnect func(cause error) // after the pending responses
	timer      *time.Timer       // disconnects unless the first login completes

	mechanism mechanism // set during a SASL exchange
	bare      bool      // its tokens have no request header
	done      bool
	renewable bool   // the credentials expire
	unwatch   func() // stops checking the current credentials
}

const (
	// renewalMargin lets requests that were sent within the session arrive before the token expires.
	renewalMargin = 30 * time.Second
	// maxSessionLifetime keeps the timers of clients from overflowing.
	maxSessionLifetime = 7 * 24 * time.Hour
)

// sessionLifetime returns the milliseconds after which a token with the given time left needs renewal.
func sessionLifetime(left time.Duration) int64 {
	return max(1, min(left-min(renewalMargin, left/2), maxSessionLifetime).Milliseconds()) // 0 means never
}

// A mechanism handles one SASL token. With the last one it returns credentials, which must be
// verified before the reply is sent.
type mechanism func(token string) (reply string, _ *core.Credentials, _ error)

// requireLogin admits a client that skipped SASL by its certificate, or as anonymous.
func (s *session) requireLogin(ctx context.Context) error {
	switch l := &s.login; {
	case l.guard == nil || l.done:
		return nil
	case l.mechanism != nil:
		return errors.New("the SASL exchange is incomplete")
	}
	return s.admit(ctx, core.Credentials{Certificate: certs.ClientCertificate(s.login.nc)})
}

var errOtherPrincipal = fmt.Errorf("%w: reauthentication must not change the principal", topology.ErrUnauthenticated)

func (s *session) admit(ctx context.Context, cr core.Credentials) error {
	l := &s.login
	cr.RemoteAddr = s.remoteAddr.String()
	caller, err := l.guard.Admit(ctx, s.caller, cr, guard.Authenticated, "")
	if err != nil {
		return err
	}
	if l.done {
		if caller.Principal != s.caller.Principal {
			return errOtherPrincipal
		}
		l.unwatch()
	}
	caller.Login = &cr
	s.caller, l.done, l.mechanism, l.bare = caller, true, nil, false
	l.timer.Stop()
	stop := sync.OnceFunc(l.guard.Watch(ctx, caller, cr, guard.Authenticated, "", l.disconnect))
	forget := caller.Conn.OnClose(stop)
	l.unwatch = func() { forget(); stop() }
	return nil
}

func saslHandshake(_ context.Context, c *call, req *kmsg.SASLHandshakeRequest) kmsg.Response {
	resp, l := kmsg.NewPtrSASLHandshakeResponse(), &c.login
	resp.ErrorCode = kerr.IllegalSaslState.Code
	switch {
	case l.guard == nil || l.mechanism != nil:
		l.disconnect(errors.New("unexpected SASL handshake: authentication is off or has already started"))
		return resp
	case l.done && !l.renewable: // as in Kafka, the session goes on
		return resp
	case l.done && (req.Mechanism != "OAUTHBEARER" || req.Version == 0):
		l.disconnect(errors.New("reauthentication needs the same mechanism, and SaslHandshake version 1"))
		return resp
	}
	resp.ErrorCode = 0
	resp.SupportedMechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"}
	switch req.Mechanism {
	case "PLAIN":
		l.mechanism = plain
	case "SCRAM-SHA-256":
		l.mechanism = (&scramExchange{keys: c.cfg.SCRAM, hash: crypto.SHA256}).step
	case "SCRAM-SHA-512":
		l.mechanism = (&scramExchange{keys: c.cfg.SCRAM, hash: crypto.SHA512}).step
	case "OAUTHBEARER":
		l.mechanism = oauthBearer
	default:
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
	}
	l.bare = l.mechanism != nil && req.Version == 0
	return resp
}

func saslAuthenticate(ctx context.Context, c *call, req *kmsg.SASLAuthenticateRequest) kmsg.Response {
	resp, l := kmsg.NewPtrSASLAuthenticateResponse(), &c.login
	if l.mechanism == nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.IllegalSaslState.Code, new("no SASL exchange is in progress")
		return resp
	}
	reply, cr, err := l.mechanism(string(req.SASLAuthBytes))
	if err == nil && cr != nil {
		if err = c.admit(ctx, *cr); err == nil {
			expires := l.guard.Authenticator.Expiry(*cr)
			if l.renewable = !expires.IsZero(); l.renewable {
				resp.SessionLifetimeMillis = sessionLifetime(time.Until(expires))
			}
		} else if cr.Token != "" && errors.Is(err, topology.ErrUnauthenticated) && !errors.Is(err, errOtherPrincipal) {
			reply, l.mechanism, err = invalidTokenChallenge, failWith(err), nil
		}
	}
	if err == nil {
		resp.SASLAuthBytes = []byte(reply)
		return resp
	}
	l.disconnect(err)
	switch {
	case errors.Is(err, topology.ErrUnauthenticated):
		resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
	case errors.Is(err, topology.ErrBusy): // not an authentication error, which clients treat as fatal
		resp.ErrorCode = kerr.ThrottlingQuotaExceeded.Code
	default:
		return nil // clients retry after a disconnect
	}
	resp.ErrorMessage = new(err.Error())
	return resp
}

// errBadToken does not quote the token, which holds secrets.
var errBadToken = fmt.Errorf("%w: the SASL message is malformed, or names another user to act as", topology.ErrUnauthenticated)

// plain implements RFC 4616.
func plain(token string) (string, *core.Credentials, error) {
	parts := strings.SplitN(token, "\x00", 3)
	if len(parts) != 3 || parts[1] == "" || parts[0] != "" && parts[0] != parts[1] {
		return "", nil, errBadToken
	}
	return "", &core.Credentials{User: parts[1], Password: parts[2]}, nil
}

// oauthBearer implements RFC 7628. The token alone determines the principal.
func oauthBearer(token string) (string, *core.Credentials, error) {
	for pair := range strings.SplitSeq(token, "\x01") {
		if value, ok := strings.CutPrefix(pair, "auth="); ok {
			if cr, err := guard.ParseAuthorization(core.Credentials{}, value); err == nil && cr.Token != "" {
				return "", &cr, nil
			}
		}
	}
	return "", nil, errBadToken
}

// invalidTokenChallenge reports a rejected token. The exchange fails once the client has acknowledged
// it (RFC 7628, section 3.2.2).
const invalidTokenChallenge = `{"status":"invalid_token"}`

func failWith(err error) mechanism {
	return func(string) (string, *core.Credentials, error) { return "", nil, err }
}
