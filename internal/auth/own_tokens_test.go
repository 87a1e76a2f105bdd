package auth

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestOwnTokensEndWithTheirCreator(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	a, other := c.withAlice(t), c.brokers[0]
	create := func(cr core.Credentials, want error) (core.TokenInfo, core.Credentials) {
		t.Helper()
		info, secret, err := a.CreateOwnToken(ctx, callerWith("User:alice", cr), "", time.Hour)
		wantErr(t, err, want)
		return info, core.Credentials{Token: secret}
	}
	parent, secret, err := a.CreateToken(ctx, root, "alice", "", 10*time.Minute)
	wantErr(t, err, nil)
	child, byToken := create(core.Credentials{Token: secret}, nil)
	if !child.Expires.Equal(parent.Expires) {
		t.Errorf("the token expires at %v, and its creator at %v", child.Expires, parent.Expires)
	}
	_, byPassword := create(aliceLogin, nil)
	wantPrincipal(t, other, byToken, "User:alice")

	session, err := a.OpenSession(ctx, callerWith("User:alice", aliceLogin))
	wantErr(t, err, nil)
	for _, cr := range []core.Credentials{byToken, byPassword, {Token: session}} {
		create(cr, topology.ErrForbidden)
	}
	_, _, err = a.CreateOwnToken(ctx, callerWith("OIDC:alice", core.Credentials{Token: "a.b.c"}), "", 0)
	wantErr(t, err, topology.ErrForbidden)

	wantErr(t, a.RevokeToken(ctx, root, parent.ID), nil)
	wantRejected(t, other, byToken, topology.ErrUnauthenticated)
	create(core.Credentials{Token: secret}, topology.ErrUnauthenticated)
	wantPrincipal(t, other, byPassword, "User:alice")
	wantErr(t, a.PutUser(ctx, root, "alice", "another password"), nil)
	wantRejected(t, other, byPassword, topology.ErrUnauthenticated)
}

func TestOwnTokensAreSharedFairly(t *testing.T) {
	d := (&document{}).editable(time.Now())
	fill := func(user string) (n int) {
		for ; !errors.Is(d.admitOwnToken(user), topology.ErrConflict); n++ {
			token, _ := newToken(ownPrefix, user, "", time.Hour)
			d.Tokens[token.ID] = token
		}
		return n
	}
	for i := range sharedOwnTokens / maxTokensPerUser {
		if n := fill(fmt.Sprint("user", i)); n != maxTokensPerUser {
			t.Fatalf("user %d got %d tokens", i, n)
		}
	}
	if n := fill("late"); n != reservedOwnTokens {
		t.Errorf("a user got %d tokens after the shared ones were taken", n)
	}
}
