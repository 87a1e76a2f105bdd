package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/errgroup"
)

func readACL(principal, topic string) core.ACL {
	return core.ACL{Principal: principal, Resource: core.ResourceTopic, Name: topic, Operation: core.OpRead}
}

func TestUnconfirmedAccountsDenyAllButAdmin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		denies := func(want error) {
			for _, a := range c.brokers {
				wantRejected(t, a, aliceLogin, want)
				wantPrincipal(t, a, adminLogin, core.Superuser)
				_, err := a.Policy()
				wantErr(t, err, want)
			}
		}
		denies(errNotLoaded)
		a := c.withAlice(t)
		c.setLeaseErr(topology.ErrUnavailable)
		time.Sleep(a.cfg.MaxStaleness - notifyTimeout)
		a.store.notify(t.Context()) // retries for notifyTimeout
		wantPrincipal(t, a, aliceLogin, "User:alice")
		time.Sleep(time.Second)
		denies(errStale)

		c.setLeaseErr(nil)
		go a.Run(t.Context())
		time.Sleep(2 * a.cfg.MaxStaleness)
		wantPrincipal(t, a, aliceLogin, "User:alice")
	})
}

func TestConcurrentChangesAreAllKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.overtake = []byte(`{"quotas":[{"principal":"*","connections":1}]}`)
		var g errgroup.Group
		for i := range 30 {
			g.Go(func() error {
				return c.brokers[i%3].AddACLs(t.Context(), root, []core.ACL{readACL("*", fmt.Sprint(i))})
			})
		}
		wantErr(t, g.Wait(), nil)
		for _, a := range c.brokers {
			if p, _ := a.Policy(); len(p.ACLs) != 30 || len(p.Quotas) != 1 {
				t.Errorf("policy is %+v", p)
			}
		}
	})
}

func TestChangeAppliesBeforeTheLeaderHasWrittenIt(t *testing.T) {
	c := newCluster(t)
	c.slowDisk = true
	a := c.withAlice(t)
	wantPrincipal(t, a, aliceLogin, "User:alice")
	wantErr(t, c.brokers[1].DeleteUser(t.Context(), root, "alice"), nil)
	wantRejected(t, a, aliceLogin, errWrongPassword)
}

func TestNewLeaderWaitsOnlyForAMissingTail(t *testing.T) {
	for _, tc := range []struct {
		gap  int
		lost bool
		want error
	}{{gap: 0}, {gap: 1, want: topology.ErrUnavailable}, {gap: 1, lost: true}} {
		c := newCluster(t)
		a := c.withAlice(t)
		wantErr(t, a.DeleteUser(t.Context(), root, "alice"), nil)
		c.batches[tc.gap], c.lost, c.generation = nil, tc.lost, 2
		_, err := a.store.refresh(t.Context())
		wantErr(t, err, tc.want)
	}
}

func TestLostTailServesOnlyAdminUntilApproved(t *testing.T) {
	for _, lost := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newCluster(t), t.Context()
			a := c.withAlice(t)
			info, secret, err := a.CreateToken(ctx, root, "admin", "", 0)
			wantErr(t, err, nil)
			wantErr(t, a.RevokeToken(ctx, root, info.ID), nil)
			c.batches[2], c.lost, c.generation = nil, lost, 2
			if !lost { // a repair gets some time first
				_, err = a.store.refresh(ctx)
				wantErr(t, err, topology.ErrUnavailable)
				time.Sleep(a.cfg.MaxStaleness + time.Second)
			}
			servesOnlyAdmin := func() {
				t.Helper()
				a.store.notify(ctx)
				for _, b := range c.brokers {
					wantRejected(t, b, core.Credentials{Token: secret}, ErrReviewRequired)
					wantRejected(t, b, aliceLogin, ErrReviewRequired)
					wantPrincipal(t, b, adminLogin, core.Superuser)
					wantErr(t, b.Serving(), ErrReviewRequired)
				}
			}
			servesOnlyAdmin()
			wantErr(t, a.ApproveAccounts(ctx, callerWith(core.Superuser, core.Credentials{Token: secret})), ErrReviewRequired)

			// The review outlasts its own corrections and a change of leader.
			if tokens, err := a.ListTokens(ctx, root); len(tokens) != 1 {
				t.Fatalf("got %v, %v; want the restored token", tokens, err)
			}
			wantErr(t, a.RevokeToken(ctx, root, info.ID), nil)
			c.generation++
			servesOnlyAdmin()

			wantErr(t, a.ApproveAccounts(ctx, callerWith(core.Superuser, adminLogin)), nil)
			c.generation++
			a.store.notify(ctx)
			wantPrincipal(t, a, aliceLogin, "User:alice")
			wantRejected(t, a, core.Credentials{Token: secret}, errBadToken)
		})
	}
}

func TestSizeLimit(t *testing.T) {
	var acls []core.ACL
	for i := range maxDocumentBytes / 500 {
		acls = append(acls, readACL(fmt.Sprint("Cert:", i, strings.Repeat("x", 500)), "t"))
	}
	wantErr(t, newCluster(t).brokers[1].AddACLs(t.Context(), root, acls), topology.ErrConflict)
}

func TestDeleteUserLeavesOnlyRevocations(t *testing.T) {
	a, ctx := newCluster(t).withAlice(t), t.Context()
	_, secret, err := a.CreateToken(ctx, root, "alice", "", 0)
	wantErr(t, err, nil)
	wantErr(t, a.AddACLs(ctx, root, []core.ACL{readACL("alice", "t")}), nil)
	wantErr(t, a.PutQuota(ctx, root, core.Quota{Principal: "alice", Connections: 1}), nil)
	if stored := string(a.store.copy.Load().encoded); strings.Contains(stored, secret) || strings.Contains(stored, aliceLogin.Password) {
		t.Errorf("a secret is stored: %s", stored)
	}
	wantErr(t, a.DeleteUser(ctx, root, "alice"), nil)
	left := a.store.copy.Load()
	acl, _ := CheckACL(readACL("alice", "t"))
	want, _ := json.Marshal(document{
		DecoySeed: left.DecoySeed, Revoked: []string{tokenID(secret)}, Removals: someRemovals, RemovedACLs: []string{aclDigest(acl)},
		RemovedUsers: []string{shortDigest([]byte("alice"))},
	})
	if string(left.encoded) != string(want) {
		t.Errorf("still stored: %s", left.encoded)
	}
}

func TestACLValidation(t *testing.T) {
	a := newCluster(t).withAlice(t)
	for _, bad := range []core.ACL{
		readACL("", "t"), readACL("alcie", "t"), readACL("Usr:alice", "t"), readACL("User:*", "t"),
		readACL("Cert: a", "t"), readACL("OIDC:", "t"), readACL("admin", "t"),
		readACL("alice", ""), readACL("alice", "orders*"), readACL("alice", "a,b"),
		{Principal: "alice", Resource: "topik", Name: "t", Operation: "read"},
		{Principal: "alice", Resource: "topic", Name: "t", Operation: "raed"},
		{Principal: "alice", Resource: "topic", Name: "*", Prefix: true, Operation: "read"},
		{Principal: "alice", Resource: "group", Name: "g", Operation: "write"},
		{Principal: "alice", Resource: "cluster", Name: "t", Operation: "alter"},
	} {
		if err := a.AddACLs(t.Context(), root, []core.ACL{readACL("*", "valid"), bad}); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	wantErr(t, a.AddACLs(t.Context(), root, []core.ACL{
		readACL("alice", "t"), {Principal: "user:alice", Resource: "TOPIC", Name: "t", Operation: "Read"},
		readACL("anonymous", "*"), readACL("oidc:a:B", "t"),
	}), nil)
	want := []core.ACL{readACL("User:alice", "t"), readACL(core.Anonymous, "*"), readACL("OIDC:a:B", "t")}
	wantErr(t, a.RemoveACLs(t.Context(), root, []core.ACL{want[0], readACL("alice", "typo")}), topology.ErrNotFound)
	if got, _ := a.ListACLs(t.Context(), root); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTheBroaderOfTwoACLsStays(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	a, broad := c.withAlice(t), readACL("User:alice", "t")
	narrow := broad
	narrow.ExcludeConfigs = true
	wantErr(t, a.AddACLs(ctx, root, []core.ACL{narrow}), nil)
	wantErr(t, a.RemoveACLs(ctx, root, []core.ACL{broad}), nil)
	wantErr(t, a.AddACLs(ctx, root, []core.ACL{narrow, broad, narrow}), nil)
	if got, _ := a.ListACLs(ctx, root); !slices.Equal(got, []core.ACL{broad}) {
		t.Errorf("got %+v, want only %+v", got, broad)
	}
}
