package auth

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestSessionsAreBoundedAndRevocable(t *testing.T) {
	c := newCluster(t)
	a, other := c.withAlice(t), c.brokers[0]
	_, apiSecret, err := a.CreateToken(t.Context(), root, "alice", "", 0)
	wantErr(t, err, nil)
	open := func() core.Credentials {
		secret, err := a.OpenSession(t.Context(), callerWith("User:alice", aliceLogin))
		wantErr(t, err, nil)
		return core.Credentials{Token: secret}
	}
	for range maxSessionsPerUser {
		open()
	}
	session := open()
	if tokens, _ := a.ListTokens(t.Context(), root); len(tokens) != maxSessionsPerUser+1 {
		t.Errorf("%d tokens, want %d sessions and the API token", len(tokens), maxSessionsPerUser)
	}

	wantErr(t, a.CloseSession(t.Context(), session.Token+"x"), nil)
	wantPrincipal(t, other, session, "User:alice")
	wantErr(t, a.CloseSession(t.Context(), session.Token), nil)
	wantRejected(t, other, session, topology.ErrUnauthenticated)

	session = open()
	wantErr(t, a.PutUser(t.Context(), root, "alice", "another password"), nil)
	wantRejected(t, other, session, topology.ErrUnauthenticated)

	wantErr(t, a.CloseSession(t.Context(), apiSecret), nil)
	wantPrincipal(t, other, core.Credentials{Token: apiSecret}, "User:alice")
}

// Each caller was authenticated before the revocation, and reaches the store after it.
func TestRevokedCallerCreatesNothing(t *testing.T) {
	ctx := t.Context()
	for name, revoke := range map[string]func(a *Accounts){
		"new password": func(a *Accounts) { wantErr(t, a.PutUser(ctx, root, "alice", "new"), nil) },
		"deleted":      func(a *Accounts) { wantErr(t, a.DeleteUser(ctx, root, "alice"), nil) },
		"re-created": func(a *Accounts) {
			wantErr(t, a.DeleteUser(ctx, root, "alice"), nil)
			wantErr(t, a.PutUser(ctx, root, "alice", "new"), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			a, alice := c.withAlice(t), callerWith("User:alice", aliceLogin)
			session, err := a.OpenSession(ctx, alice)
			wantErr(t, err, nil)
			revoke(c.brokers[1])
			_, err = a.OpenSession(ctx, alice)
			wantErr(t, err, topology.ErrUnauthenticated)
			for _, caller := range []core.Caller{alice, callerWith("User:alice", core.Credentials{Token: session})} {
				_, _, err = a.CreateToken(ctx, caller, "alice", "", 0)
				wantErr(t, err, topology.ErrUnauthenticated)
				wantErr(t, a.PutUser(ctx, caller, "planted", "x"), topology.ErrUnauthenticated)
			}
		})
	}
}

func TestChangeThatLosesTheRaceIsCheckedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.withAlice(t)
		withoutToken := a.store.copy.Load().encoded
		_, secret, err := a.CreateToken(t.Context(), root, "alice", "", 0)
		wantErr(t, err, nil)
		c.overtake = withoutToken
		_, _, err = a.CreateToken(t.Context(), callerWith("User:alice", core.Credentials{Token: secret}), "alice", "", 0)
		wantErr(t, err, errBadToken)

		a.cfg.Authorize = func(core.Caller, core.Operation) error { return topology.ErrForbidden }
		wantErr(t, a.AddACLs(t.Context(), callerWith("User:alice", aliceLogin), []core.ACL{readACL("alice", "t")}), topology.ErrForbidden)
	})
}

func TestAdminSessionsEndWithThePassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.withAlice(t)
		open := func() core.Credentials {
			secret, err := a.OpenSession(t.Context(), callerWith(core.Superuser, adminLogin))
			wantErr(t, err, nil)
			wantPrincipal(t, a, core.Credentials{Token: secret}, core.Superuser)
			return core.Credentials{Token: secret}
		}
		stored := open()
		wantPrincipal(t, c.brokers[0], stored, core.Superuser)

		// Without a quorum only admin can sign in, and only at one broker.
		c.setLeaseErr(topology.ErrUnavailable)
		time.Sleep(2 * a.cfg.MaxStaleness)
		_, err := a.OpenSession(t.Context(), callerWith("User:alice", aliceLogin))
		wantErr(t, err, errStale)
		local, closed := open(), open()
		wantRejected(t, c.brokers[0], local, errBadToken)
		wantErr(t, a.CloseSession(t.Context(), closed.Token), nil)
		wantRejected(t, a, closed, errBadToken)

		c.setLeaseErr(nil)
		a.store.notify(t.Context())
		wantErr(t, os.WriteFile(a.cfg.AdminPasswordFile, []byte("rotated"), 0o600), nil)
		wantErr(t, a.superuser.load(), nil)
		wantRejected(t, a, stored, errBadToken)
		wantRejected(t, a, local, errBadToken)
	})
}
