//go:build integration

package cli

import (
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestUpgradeAndItsDryRun(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	const upgraded = "The cluster is at feature level 9.\n"
	if got := mustRun(t, b, "", "cluster", "upgrade", "--dry-run"); got != upgraded {
		t.Errorf("at the latest level:\n%s", got)
	}
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		isStatus := r.URL.Path == "/v1/cluster"
		if isStatus {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"featureLevels":{"active":8,"required":8,"supported":9}}`)
		}
		return isStatus
	})
	if got := mustRun(t, b, "", "cluster", "upgrade", "--dry-run"); got != "The cluster would go from feature level 8 to 9.\n" {
		t.Errorf("dry run:\n%s", got)
	}
	if slices.Contains(b.Requests(), "POST /v1/cluster/upgrade") {
		t.Error("a dry run upgraded the cluster")
	}
	if got := mustRun(t, b, "", "cluster", "upgrade"); got != upgraded {
		t.Errorf("upgrade:\n%s", got)
	}
}
