package access

import (
	"context"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type twoSQSQueues struct{ core.SQSQueues }

func (twoSQSQueues) ListSQSQueues(context.Context, core.Caller, string) ([]topology.Queue, error) {
	return []topology.Queue{{Name: "a"}, {Name: "b"}}, nil
}

func TestSQSListHasOnlyDescribableTopics(t *testing.T) {
	for name, tc := range map[string]struct {
		g    *testGuard
		want []string
	}{
		"no ACL":     {newTestGuard(), nil},
		"a producer": {newTestGuard(allow("write", "topic", "b")), []string{"b"}},
		"only group": {newTestGuard(allow("read", "group", "a")), nil},
	} {
		queues, err := tc.g.Wrap(core.Broker{SQSQueues: twoSQSQueues{}}, nil).SQSQueues.ListSQSQueues(t.Context(), alice, "")
		var got []string
		for _, q := range queues {
			got = append(got, q.Name)
		}
		if err != nil || !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %v and %v, want %v", name, got, err, tc.want)
		}
	}
}
