package auth

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

func TestSessionsAreBoundedAndRevocable(t *testing.T) {
	c := newCluster(t)
	a, other := c.withAlice(t), c.brokers[0]
	_, apiSecret, err := a.CreateToken(t.Context(), root, "alice", "", 0)
	wantErr(t, err, nil)
	open := func() core.Credentials {
		secret, err := a.OpenSession(t.Context(), "alice")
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
