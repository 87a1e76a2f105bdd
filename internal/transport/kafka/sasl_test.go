//go:build integration

package kafka_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const testPassword = "pä,ss=wörd"

var superuser = core.Caller{Principal: core.Superuser}

// startWithAuth requires authentication. Besides admin, the broker has the user "app" without ACLs.
func startWithAuth(t *testing.T) *nodetest.Broker {
	path := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(path, []byte(testPassword), 0o600); err != nil {
		t.Fatal(err)
	}
	b := nodetest.Start(t, "--auth=required", "--admin-password-file="+path)
	if err := b.Core.SecurityAdmin.PutUser(t.Context(), superuser, "app", testPassword); err != nil {
		t.Fatal(err)
	}
	return b
}

func asUser(name string) kgo.Opt {
	return kgo.SASL(plain.Auth{User: name, Pass: testPassword}.AsMechanism())
}

func TestSASLMechanisms(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t)
	_, token, err := b.Core.SecurityAdmin.CreateToken(t.Context(), superuser, "app", "", 0)
	if err != nil {
		t.Fatal(err)
	}
	check := func(m sasl.Mechanism, want error) {
		t.Helper()
		if err := newClient(t, b, kgo.SASL(m)).Ping(t.Context()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", m.Name(), err, want)
		}
	}
	for _, c := range []struct {
		actAs, user, password string
		want                  error
	}{
		{"", "app", testPassword, nil},
		{"admin", "admin", testPassword, nil},
		{"", "app", "wrong", kerr.SaslAuthenticationFailed},
		{"", "unknown", testPassword, kerr.SaslAuthenticationFailed},
		{"admin", "app", testPassword, kerr.SaslAuthenticationFailed},
	} {
		check(plain.Auth{Zid: c.actAs, User: c.user, Pass: c.password}.AsMechanism(), c.want)
		check(scram.Auth{Zid: c.actAs, User: c.user, Pass: c.password}.AsSha256Mechanism(), c.want)
		check(scram.Auth{Zid: c.actAs, User: c.user, Pass: c.password}.AsSha512Mechanism(), c.want)
	}
	check(oauth.Auth{Token: token}.AsMechanism(), nil)
	check(oauth.Auth{Token: token + "x"}.AsMechanism(), kerr.SaslAuthenticationFailed)

	_, key, err := b.Core.SecurityAdmin.CreateSQSKey(t.Context(), superuser, "app", "", 0)
	if err != nil {
		t.Fatal(err)
	}
	check(plain.Auth{User: key.AccessKeyID, Pass: key.SecretAccessKey}.AsMechanism(), kerr.SaslAuthenticationFailed)
	check(plain.Auth{User: "app", Pass: key.SecretAccessKey}.AsMechanism(), kerr.SaslAuthenticationFailed)
	check(oauth.Auth{Token: key.AccessKeyID}.AsMechanism(), kerr.SaslAuthenticationFailed)
}

func TestRequestsNeedALogin(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t)
	for _, req := range advertisedRequests(t, b) {
		if key := kmsg.Key(req.Key()); key != kmsg.ApiVersions && key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
			c := dialRaw(t, b)
			c.send(encodeRequest(req, 1))
			c.wantClosed()
		}
	}
}

func TestPasswordChangeClosesTheConnection(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t)
	c := dialRaw(t, b)
	c.send(encodeRequest(&kmsg.SASLHandshakeRequest{Version: 0, Mechanism: "SCRAM-SHA-256"}, 1))
	c.receive()
	exchange, token, err := scram.Auth{User: "app", Pass: testPassword}.AsSha256Mechanism().Authenticate(t.Context(), "")
	for done := false; err == nil && !done; done, token, err = exchange.Challenge(c.receive()) {
		c.send(withSize(token)) // version 0 sends tokens without a request header
	}
	if err != nil {
		t.Fatal(err)
	}
	c.send(encodeRequest(&kmsg.MetadataRequest{}, 2))
	c.receive()
	if err := b.Core.SecurityAdmin.PutUser(t.Context(), superuser, "app", "changed"); err != nil {
		t.Fatal(err)
	}
	c.wantClosed()
}

func TestThrottledLoginGetsARetriableError(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t)
	if err := b.Core.SecurityAdmin.PutQuota(t.Context(), superuser, core.Quota{Principal: "app", Connections: 1}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int16{0, kerr.ThrottlingQuotaExceeded.Code} {
		c := dialRaw(t, b)
		c.send(encodeRequest(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, 1))
		c.receive()
		c.send(encodeRequest(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00app\x00" + testPassword)}, 2))
		var resp kmsg.SASLAuthenticateResponse
		if err := resp.ReadFrom(c.receive()[4:]); err != nil || resp.ErrorCode != want {
			t.Errorf("got %+v, %v; want code %d", resp, err, want)
		}
	}
}

// authenticate sends one SASL token, after a handshake unless mechanism is empty.
func (c rawConn) authenticate(mechanism, token string) kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	if mechanism != "" {
		c.send(encodeRequest(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}, 1))
		c.receive()
	}
	c.send(encodeRequest(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(token)}, 2))
	resp := kmsg.SASLAuthenticateResponse{Version: 1}
	if err := resp.ReadFrom(c.receive()[4:]); err != nil {
		c.t.Fatal(err)
	}
	return resp
}

func TestReauthentication(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b, ctx := startWithAuth(t), t.Context()
	issue := func(user string, ttl time.Duration) (message string, revoke func()) {
		info, secret, err := b.Core.SecurityAdmin.CreateToken(ctx, superuser, user, "", ttl)
		if err != nil {
			t.Fatal(err)
		}
		return "n,,\x01auth=Bearer " + secret + "\x01\x01", func() {
			if err := b.Core.SecurityAdmin.RevokeToken(ctx, superuser, info.ID); err != nil {
				t.Fatal(err)
			}
		}
	}
	logIn := func(c rawConn, message string, ttl time.Duration) rawConn {
		t.Helper()
		resp := c.authenticate("OAUTHBEARER", message)
		if lifetime := time.Duration(resp.SessionLifetimeMillis) * time.Millisecond; resp.ErrorCode != 0 || lifetime < ttl-5*time.Minute || lifetime >= ttl {
			t.Fatalf("got %+v, want a lifetime just below %v", resp, ttl)
		}
		return c
	}
	first, revokeFirst := issue("app", time.Hour)
	second, revokeSecond := issue("app", 2*time.Hour)
	other, _ := issue("admin", time.Hour)
	failed := kerr.SaslAuthenticationFailed.Code

	c := logIn(dialRaw(t, b), first, time.Hour)
	if resp := c.authenticate("OAUTHBEARER", other); resp.ErrorCode != failed {
		t.Errorf("another principal: got %+v", resp)
	}
	c.wantClosed()

	c = logIn(dialRaw(t, b), first, time.Hour)
	if resp := c.authenticate("OAUTHBEARER", "n,,\x01auth=Bearer x\x01\x01"); resp.ErrorCode != 0 || string(resp.SASLAuthBytes) != `{"status":"invalid_token"}` {
		t.Errorf("invalid token: got %+v, want the error challenge", resp)
	}
	if resp := c.authenticate("", "\x01"); resp.ErrorCode != failed {
		t.Errorf("after the challenge: got %+v", resp)
	}
	c.wantClosed()

	renewed := logIn(logIn(dialRaw(t, b), first, time.Hour), second, 2*time.Hour)
	stale := logIn(dialRaw(t, b), first, time.Hour)
	revokeFirst()
	stale.wantClosed()
	renewed.send(encodeRequest(&kmsg.MetadataRequest{}, 3))
	renewed.receive()
	revokeSecond()
	renewed.wantClosed()
}
