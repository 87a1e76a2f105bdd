package cli

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestUpgradeListsTheConfigsThatStartToApply(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	const upgraded = "The cluster is at feature level 8.\n"
	if got := mustRun(t, b, "", "cluster", "upgrade", "--dry-run"); got != upgraded {
		t.Errorf("at the latest level:\n%s", got)
	}
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		body, ok := map[string]string{
			"/v1/cluster": `{"featureLevels":{"active":3,"required":3,"supported":4}}`,
			"/v1/topics":  `{"topics":[{"name":"a","config":{"kafka":{"min.insync.replicas":"3","min.cleanable.dirty.ratio":"5","preallocate":"true"}}},{"name":"b"}]}`,
		}[r.URL.Path]
		if ok {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, body)
		}
		return ok
	})
	const list = "start to apply:\n  a: min.insync.replicas=3\nThese are out of range and stay without effect:\n  a: min.cleanable.dirty.ratio=5\n"
	if got := mustRun(t, b, "", "cluster", "upgrade", "--dry-run"); !strings.HasSuffix(got, list+"The cluster would go from feature level 3 to 4.\n") {
		t.Errorf("dry run:\n%s", got)
	}
	if slices.Contains(b.Requests(), "POST /v1/cluster/upgrade") {
		t.Error("a dry run upgraded the cluster")
	}
	if got := mustRun(t, b, "", "cluster", "upgrade"); !strings.HasSuffix(got, list+upgraded) {
		t.Errorf("upgrade:\n%s", got)
	}
}
