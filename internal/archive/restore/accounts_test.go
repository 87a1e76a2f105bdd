//go:build integration

package restore_test

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var readsPayroll = []core.ACL{{Principal: "User:ann", Resource: core.ResourceTopic, Name: "payroll", Operation: core.OpRead}}

// securedCluster is a new broker with authentication, and a backup that has a user, a token, an ACL and two topics.
type securedCluster struct {
	*source
	admin *apiclient.Client
}

func newSecuredCluster(t *testing.T) *securedCluster {
	const password = "a long admin password"
	file := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte(password), 0o600))
	b := nodetest.Start(t, "--auth=optional", "--admin-password-file="+file)
	c := &securedCluster{newSource(t), connect(t, b.URL, apiclient.Credentials{User: "admin", Password: password})}
	token, err := json.Marshal(core.TokenInfo{ID: "of-ann", User: "ann", Expires: time.Now().Add(time.Hour)})
	must(t, err)
	c.doc.Accounts.Users = map[string]json.RawMessage{"ann": []byte("{}")}
	c.doc.Accounts.Tokens = map[string]json.RawMessage{"of-ann": token}
	c.doc.Accounts.ACLs = readsPayroll
	for _, name := range []string{"a", "b"} {
		c.addTopic(rand.New(rand.NewPCG(1, 1)), name, 1, 1)
	}
	return c
}

// restore runs a restore, and checks that its plan and its result both have the accounts, or both lack them.
func (c *securedCluster) restore(req restore.Request, wantAccounts bool) {
	t := c.t
	t.Helper()
	run := plan(t, c.store, c.admin, req)
	must(t, run.Do(t.Context()))
	c.checkAccounts(wantAccounts)
	isDeclined := strings.Contains(strings.Join(run.Plan.Notes, " "), "Accounts are not restored")
	isRequested := req.Topics == nil && !req.SkipAccounts
	if run.Plan.Shared.Accounts.IsZero() == wantAccounts || isDeclined != (isRequested && !wantAccounts) {
		t.Errorf("the plan has the accounts %+v and the notes %q", run.Plan.Shared.Accounts, run.Plan.Notes)
	}
}

func (c *securedCluster) checkAccounts(want bool) {
	t := c.t
	t.Helper()
	users, _, err := c.admin.Users(t.Context())
	must(t, err)
	tokens, _, err := c.admin.Tokens(t.Context())
	must(t, err)
	acls, _, err := c.admin.ACLs(t.Context())
	must(t, err)
	for _, count := range []int{len(users), len(tokens), len(acls)} {
		if (count == 1) != want {
			t.Fatalf("users %v, tokens %v, ACLs %v; want those of the backup: %t", users, tokens, acls, want)
		}
	}
}

func (c *securedCluster) removeAccounts() {
	must(c.t, c.admin.RemoveACLs(c.t.Context(), readsPayroll))
	must(c.t, c.admin.DeleteUser(c.t.Context(), "ann"))
	c.checkAccounts(false)
}

func (c *securedCluster) createAndRemoveAccounts() {
	must(c.t, c.admin.PutUser(c.t.Context(), "ann", "a long password"))
	must(c.t, c.admin.AddACLs(c.t.Context(), readsPayroll))
	c.removeAccounts()
}

func TestA15RestoreRevivesNoAccount(t *testing.T) {
	t.Parallel()
	t.Run("in the cluster that made the backup", func(t *testing.T) {
		c := newSecuredCluster(t) // as if release 0.10.0 had removed the accounts, and left no trace
		c.checkAccounts(false)    // the client learns the cluster's id from a response
		c.cluster = c.admin.ClusterID()
		c.doc.Topics, c.logs = nil, nil // their records are stored under the other cluster's id
		c.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
		c.cut()
		c.restore(restore.Request{SkipExisting: true}, false)
	})
	t.Run("in a cluster that was restored from it", func(t *testing.T) {
		c := newSecuredCluster(t)
		c.cut()
		plannedEarlier := plan(t, c.store, c.admin, restore.Request{})
		c.restore(restore.Request{}, true)
		c.removeAccounts()
		c.restore(restore.Request{}, false)

		for _, topic := range []string{"a", "b"} {
			_, err := c.admin.Call(t.Context(), http.MethodDelete, "/v1/topics/"+topic, nil, nil)
			must(t, err)
		}
		c.restore(restore.Request{}, false)
		if err := plannedEarlier.Do(t.Context()); err == nil || !strings.Contains(err.Error(), "--skip accounts") {
			t.Errorf("a restore that was planned before the removal: got %v", err)
		}
		c.checkAccounts(false)
	})
	t.Run("in a cluster that got them otherwise, such as a standby", func(t *testing.T) {
		c := newSecuredCluster(t)
		c.cut()
		c.createAndRemoveAccounts()
		c.restore(restore.Request{}, false)
	})
	t.Run("that the source removed before a backup which was restored", func(t *testing.T) {
		c := newSecuredCluster(t)
		c.doc.Accounts.Users["bob"] = []byte("{}")
		c.cut()
		older := plan(t, c.store, c.admin, restore.Request{})
		newer := plan(t, c.store, c.admin, restore.Request{})
		delete(newer.Plan.Shared.Accounts.Users, "bob")
		must(t, newer.Do(t.Context()))
		if older.Do(t.Context()) == nil {
			t.Error("the older backup was accepted")
		}
		c.checkAccounts(true)
	})
	t.Run("in a cluster that had only an ACL", func(t *testing.T) {
		c := newSecuredCluster(t)
		c.cut()
		everyone := []core.ACL{{Principal: "*", Resource: core.ResourceTopic, Name: "payroll", Operation: core.OpRead}}
		must(t, c.admin.AddACLs(t.Context(), everyone))
		must(t, c.admin.RemoveACLs(t.Context(), everyone))
		c.restore(restore.Request{}, false)
	})
}

func TestNewClusterGetsTheAccountsAfterAnEarlierRun(t *testing.T) {
	t.Parallel()
	t.Run("of one topic", func(t *testing.T) {
		c := newSecuredCluster(t)
		c.cut()
		c.restore(restore.Request{Topics: []string{"a"}}, false)
		_, err := c.admin.Call(t.Context(), http.MethodPut, "/v1/quotas", map[string]any{"principal": "*", "connections": 100}, nil)
		must(t, err) // additions do not count
		repeated := plan(t, c.store, c.admin, restore.Request{})
		c.restore(restore.Request{}, true)
		must(t, repeated.Do(t.Context()))
	})
	t.Run("that was interrupted", func(t *testing.T) {
		c := newSecuredCluster(t)
		c.cut()
		interrupted := plan(t, c.store, c.admin, restore.Request{SkipAccounts: true})
		interrupted.Store, interrupted.Patience = newSource(t).store, 0 // it lacks the records
		if err := interrupted.Do(t.Context()); err == nil {
			t.Fatal("the restore has finished")
		}
		c.restore(restore.Request{}, true)
	})
}
