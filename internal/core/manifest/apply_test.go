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

// A follower's end can be outdated, so the caller must learn that it has to apply the group again.
func TestGroupIsBehindUntilItsRetriesFit(t *testing.T) {
	own := map[string]*topology.Topic{"t": {Name: "t", Partitions: 1}}
	groups := []Group{{Name: "g", Offsets: []Offset{{Topic: "t", Offset: 1, Retries: []Retry{{Offset: 2}}}}}}
	for _, c := range []struct {
		end, offset     topology.Offset
		retries, behind int
	}{
		{end: 0, offset: 0, retries: 0, behind: 1},
		{end: 2, offset: 1, retries: 0, behind: 1},
		{end: 3, offset: 1, retries: 1, behind: 0},
	} {
		target := &shortTarget{end: c.end}
		result := ApplyGroups(t.Context(), target, own, groups)
		got := target.imported.Offsets[0]
		if got.Offset != c.offset || len(got.Retries) != c.retries || len(result.Behind) != c.behind {
			t.Errorf("imported %+v with %v behind, want %+v", got, result.Behind, c)
		}
	}
}
