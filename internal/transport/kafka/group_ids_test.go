//go:build integration

package kafka_test

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

func TestLongGroupID(t *testing.T) {
	t.Parallel()
	b, group := nodetest.Start(t), strings.Repeat("g", 1000)
	b.Create("t", 1)
	admin := kadm.NewClient(newClient(t, b))
	if err := admin.CommitAllOffsets(t.Context(), group, kadm.Offsets{"t": {0: {At: 0}}}); err != nil {
		t.Fatal(err)
	}
	if got := b.Group(group); len(got.Partitions) != 1 {
		t.Errorf("the HTTP API describes %d partitions, want 1", len(got.Partitions))
	}
	b.Do("POST /v1/groups/"+group+"/seek", `{"topic":"t","to":"earliest"}`, nil)
	b.Do("DELETE /v1/groups/"+group, "", nil)
}
