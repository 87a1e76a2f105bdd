package manifest

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// shortTarget has one partition with a given end, and keeps the last group that it imports.
type shortTarget struct {
	Target
	end      topology.Offset
	imported Group
}

func (s *shortTarget) Ends(context.Context, *topology.Topic) ([]topology.Offset, error) {
	return []topology.Offset{s.end}, nil
}

func (s *shortTarget) ImportGroup(_ context.Context, g Group) error {
	s.imported = g
	return nil
}

func TestAnOutdatedEndDropsNoRetry(t *testing.T) {
	own := map[string]*topology.Topic{"t": {Name: "t", Partitions: 1}}
	groups := []Group{{Name: "g", Offsets: []Offset{{Topic: "t", Offset: 1, Retries: []Retry{{Offset: 2}}}}}}
	target := &shortTarget{end: 1}
	result := ApplyGroups(t.Context(), target, own, groups)
	got := target.imported.Offsets[0]
	if got.Offset != 1 || len(got.Retries) != 1 || len(result.Behind) > 0 {
		t.Errorf("imported %+v with %v behind, want offset 1 and its retry", got, result.Behind)
	}
}
