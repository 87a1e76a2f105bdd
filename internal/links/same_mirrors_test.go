package links

import (
	"context"
	"errors"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// acceptingTarget is a target that accepts every group.
type acceptingTarget struct {
	manifest.Target
	id uuid.UUID
}

func (o acceptingTarget) Lookup(string) (topology.Topic, bool) { return topology.Topic{ID: o.id}, true }

func (acceptingTarget) ImportGroup(context.Context, manifest.Group) error { return nil }

func TestOffsetsSkipTheNextTopicOfAName(t *testing.T) {
	mirrors := map[string]*topology.Topic{"t": {ID: uuid.UUID{1}}}
	group := manifest.Group{Name: "g", Offsets: []manifest.Offset{{Topic: "t", Offset: 5}}}
	for id, want := range map[uuid.UUID]error{{1}: nil, {2}: core.ErrTopicChanged} {
		err := sameMirrors{acceptingTarget{id: id}, mirrors}.ImportGroup(t.Context(), group)
		if !errors.Is(err, want) {
			t.Errorf("with the topic %s: %v, want %v", id, err, want)
		}
	}
}
