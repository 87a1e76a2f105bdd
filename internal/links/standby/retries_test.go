package standby

import (
	"context"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// retryingGroups has groups with a number of retries in the topic "t", each of about 1 KiB.
type retryingGroups struct {
	storedGroups
	retries map[string]int
}

func (g retryingGroups) ScanNative(_ context.Context, _ call.Ranges, yield func(manifest.GroupOffsets)) error {
	for name, count := range g.retries {
		t := manifest.TopicOffsets{Topic: "t", Retries: count}
		for offset := range topology.Offset(count) {
			t.Pending = append(t.Pending, manifest.PendingRetry{Retry: manifest.Retry{Offset: offset, Reason: strings.Repeat("x", 1<<10)}})
		}
		yield(manifest.GroupOffsets{Name: name, Topics: []manifest.TopicOffsets{t}})
	}
	return nil
}

func TestM16ExportCountsWhatItDoesNotList(t *testing.T) {
	e := exporterOf(storedGroups{}, storedGroups{})
	e.Groups.local = retryingGroups{retries: map[string]int{"few": 2, "many": maxRetryBytes >> 10, "secret": 1}}
	for _, mayRead := range []bool{true, false} {
		e.Permits = func(_ core.Caller, op core.Operation, _ core.ResourceType, name string) bool {
			return name != "secret" && (mayRead || op != core.OpRead)
		}
		page, err := e.Export(t.Context(), core.Caller{}, manifest.ExportRequest{Part: manifest.ExportGroups})
		if err != nil || page.Withheld != 1 || len(page.Buckets) != 2 {
			t.Fatalf("%+v, %v", page, err)
		}
		for _, b := range page.Buckets {
			g := b.Groups[0]
			isListed := len(g.Topics[0].Pending) > 0
			wantListed := mayRead && g.Name == "few"
			if isListed != wantListed || g.Topics[0].Retries == 0 {
				t.Errorf("with mayRead %t, group %s lists %d of %d retries", mayRead, g.Name, len(g.Topics[0].Pending), g.Topics[0].Retries)
			}
		}
	}
}
