//go:build integration

package cli

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The files of the Helm chart's Job: the entries that an upgrade changes, and all entries.
const (
	changedUser = "users: [{name: shop, passwordFile: shop.txt}]\n"
	shopAccess  = `acls:
  - {principal: shop, producer: true, topics: ["*"]}
  - {principal: "User:shop", producer: true, topics: [payroll], deny: true}
quotas: [{principal: shop, produceRate: 10MiB}]
`
)

func TestApplyGivesOnlyNewUsersTheirAccess(t *testing.T) {
	a := newApplyTest(t)
	const others = `users: [{name: other, passwordFile: not-mounted}]
acls:
  - {principal: other, operations: [misspelled]}
  - {principal: "*", consumer: true, topics: [revoked]}
---
`
	a.env["SKEIN_NEW_USER_ACCESS_FILE"] = a.save("all.yaml", others+shopAccess)
	a.wantText(a.apply("admin", changedUser, 0, ""), "User shop created", "deny write on topic payroll", "produceRate: none -> 10MiB/s")
	a.apply("admin", changedUser+shopAccess, 0, "--check")
	if acls := a.run("admin", 0, "acls list"); strings.Contains(acls, "revoked") {
		t.Errorf("another principal got its ACLs:\n%s", acls)
	}

	const revoked = "acls: [{principal: shop, operations: []}]\nquotas: [{principal: shop}]"
	a.apply("admin", revoked, 0, "")
	a.save("shop.txt", "second")
	a.wantText(a.apply("admin", changedUser, 0, ""), "User shop changed")
	a.apply("admin", changedUser+revoked, 0, "--check")
}

// Wherever a run fails, the user cannot log in without its denies, and the next run completes it.
func TestApplyCompletesANewUser(t *testing.T) {
	a := newApplyTest(t)
	a.env["SKEIN_NEW_USER_ACCESS_FILE"] = a.save("all.yaml", shopAccess)
	var writesLeft atomic.Int32
	a.broker.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		fails := isWrite(r) && writesLeft.Add(-1) < 0
		if fails {
			nodetest.Reject(w, http.StatusServiceUnavailable, "no quorum")
		}
		return fails
	})
	const writes = 4 // the user, its quota, its ACLs and its password
	for succeeding := range int32(writes) {
		writesLeft.Store(succeeding)
		a.wantText(a.apply("admin", changedUser, 1, "--yes"), "no quorum") // the last round has deleted the user
		a.wantText(a.run("shop", 1, "whoami"), "401")

		writesLeft.Store(writes + 1)
		a.wantText(a.apply("admin", changedUser, 0, "--yes"), "User shop created")
		a.apply("admin", changedUser+shopAccess, 0, "--check")
		a.call("admin", "admin-password", http.MethodDelete, "/v1/users/shop", "")
	}
}
