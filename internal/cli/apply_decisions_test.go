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
