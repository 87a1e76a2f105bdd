//go:build integration

package cli

import (
	"net/http"
	"strings"
	"testing"
)

func TestApplyReplacesAChosenOrderingOnlyIfConfirmed(t *testing.T) {
	a := newApplyTest(t)
	const file = "queues: [{name: q, topics: [t], ordering: latest}]"
	wantOrdering := func(want string) {
		t.Helper()
		a.wantText(a.run("admin", 0, "queues config q --json"), `"ordering": "`+want+`"`)
	}
	addJob := func() { a.call("admin", "admin-password", http.MethodPost, "/v1/topic/t/messages", "{}") }
	a.apply("admin", "topics: [t]\nqueues: [{name: q, topics: [t]}]", 0, "")
	addJob()
	a.wantText(a.apply("admin", file, 1, ""), "unfinished job")
	a.run("admin", 0, "queues seek q --to latest --yes")
	a.wantText(a.apply("admin", file, 0, ""), "ordering: none -> latest")

	for _, chosen := range []string{"key", "none"} {
		a.run("admin", 0, "queues config q --ordering "+chosen)
		a.wantText(a.apply("admin", file, 0, ""), "queue q keeps its ordering "+chosen)
		a.apply("admin", file, 3, "--check")
		wantOrdering(chosen)
		a.apply("admin", file, 0, "--yes")
		wantOrdering("latest")
	}
	addJob()
	a.wantText(a.apply("admin", "queues: [{name: q, ordering: default}]", 0, ""), "keeps its ordering latest")
}

func TestApplyBringsBackRemovedAccountsOnlyIfConfirmed(t *testing.T) {
	a := newApplyTest(t)
	const file = changedUser + shopAccess
	const revocation = "acls remove shop --operation write --topic *"
	a.apply("admin", file, 0, "")
	a.run("admin", 0, revocation)
	a.writes.Store(0)
	a.wantText(a.apply("admin", file, 0, ""), "left out: allow write on topic *", "broker acls add")
	a.wantWrites(0)
	a.apply("admin", file, 3, "--check")
	a.run("admin", 0, strings.Replace(revocation, "remove", "add", 1))
	a.apply("admin", file, 0, "--check")

	a.run("admin", 0, "users delete shop --yes")
	a.writes.Store(0)
	a.wantText(a.apply("admin", file, 0, ""), "user shop was deleted", "broker users create")
	a.env["SKEIN_NEW_USER_ACCESS_FILE"] = a.save("all.yaml", shopAccess)
	a.wantText(a.apply("admin", changedUser, 0, ""), "user shop was deleted")
	a.wantWrites(0)
	a.apply("admin", file, 3, "--check")
	a.apply("admin", file, 0, "--yes")
	a.apply("admin", file, 0, "--check")

	a.run("admin", 0, "users delete shop --yes")
	a.run("admin", 0, "users create shop --new-password-file", a.save("by-hand.txt", "by hand"))
	a.wantText(a.apply("admin", file, 0, ""), "User shop changed", "+ deny write on topic payroll", "left out: allow")
	a.run("shop", 0, "whoami")
}

func TestApplyChecksQueuesAgainstItsOtherEntries(t *testing.T) {
	a := newApplyTest(t)
	a.apply("admin", "topics: [old]", 0, "")
	a.writes.Store(0)
	const topics = "topics: [new, {name: table, config: {cleanupPolicy: compact}}, {name: old, config: {cleanupPolicy: compact}}]\n"
	for file, want := range map[string]string{
		topics + "queues: [{name: a, topics: new}, {name: b, topics: new}]":      "queue a also reads topic new",
		"queues: [{name: a, topics: old, from: latest}, {name: b, topics: old}]": "queue a also reads topic old",
		topics + "queues: [{name: a, topics: table}]":                            "topic table would be compacted",
		topics + "queues: [{name: a, topics: old}]":                              "topic old would be compacted",
		topics + "queues: [{name: a, topics: new, deadLetterTopic: table}]":      "dead-letter topic table would be compacted",
		topics + "queues: [{name: a, topics: new, deadLetterTopic: new}]":        "would read its dead-letter topic",
	} {
		for _, flags := range []string{"--dry-run", "--yes"} {
			a.wantText(a.apply("admin", file, 1, flags), want, "nothing was changed")
		}
	}
	a.wantWrites(0)
	a.apply("admin", topics+"queues: [{name: a, topics: new}, {name: b, topics: new, from: earliest}, {name: c, topics: new, from: latest}]", 0, "")
}
