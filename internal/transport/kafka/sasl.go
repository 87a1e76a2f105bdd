package kafka

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/certs"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// login is the authentication state of a connection. Its principal never changes: the server
// announces no session lifetime, and closes the connection when the credentials stop being valid.
type login struct {
	guard      *guard.Guard // nil if authentication is off
	nc         net.Conn
	disconnect func(cause error) // after the pending responses
	timer      *time.Timer       // disconnects unless the login completes

	mechanism mechanism // set during a SASL exchange
	bare      bool      // its tokens have no request header
	done      bool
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

func (s *session) admit(ctx context.Context, cr core.Credentials) error {
	l := &s.login
	cr.RemoteAddr = s.remoteAddr.String()
	caller, err := l.guard.Admit(ctx, s.caller, cr, guard.Authenticated, "")
	if err != nil {
		return err
	}
	caller.Login = &cr
	s.caller, l.done, l.mechanism, l.bare = caller, true, nil, false
	l.timer.Stop()
	caller.Conn.OnClose(l.guard.Watch(ctx, caller, cr, guard.Authenticated, "", l.disconnect))
	return nil
}

// saslAPI authenticates clients with the users and tokens of the HTTP API.
type saslAPI struct{ cfg *Config }

func (a saslAPI) apis() []api {
	return []api{handle(0, 1, a.handshake), handle(0, 2, a.authenticate)}
}

func (a saslAPI) handshake(_ context.Context, c *call, req *kmsg.SASLHandshakeRequest) kmsg.Response {
	resp, l := kmsg.NewPtrSASLHandshakeResponse(), &c.login
	if l.guard == nil || l.done || l.mechanism != nil {
		resp.ErrorCode = kerr.IllegalSaslState.Code
		l.disconnect(errors.New("unexpected SASL handshake: authentication is off or has already started"))
		return resp
	}
	resp.SupportedMechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"}
	switch req.Mechanism {
	case "PLAIN":
		l.mechanism = plain
	case "SCRAM-SHA-256":
		l.mechanism = (&scramExchange{keys: a.cfg.SCRAM, hash: crypto.SHA256}).step
	case "SCRAM-SHA-512":
		l.mechanism = (&scramExchange{keys: a.cfg.SCRAM, hash: crypto.SHA512}).step
	case "OAUTHBEARER":
		l.mechanism = oauthBearer
	default:
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
	}
	l.bare = l.mechanism != nil && req.Version == 0
	return resp
}

func (a saslAPI) authenticate(ctx context.Context, c *call, req *kmsg.SASLAuthenticateRequest) kmsg.Response {
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if c.login.mechanism == nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.IllegalSaslState.Code, new("no SASL exchange is in progress")
		return resp
	}
	reply, cr, err := c.login.mechanism(string(req.SASLAuthBytes))
	if err == nil && cr != nil {
		err = c.admit(ctx, *cr)
	}
	if err == nil {
		resp.SASLAuthBytes = []byte(reply)
		return resp
	}
	c.login.disconnect(err)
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
