package links

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/source"
)

// The offsets that can be read equal the source's, but the group may have more in another mirror.
func TestPartlyReadGroupIsUnknown(t *testing.T) {
	mirrors := map[string]*topology.Topic{"t": &following}
	atSource := []manifest.Group{{Name: "g", Offsets: []manifest.Offset{{Topic: "t", Offset: 5}}}}
	here := []topology.GroupPartition{{Topic: "t", Committed: new(topology.Offset(5))}}
	for _, incomplete := range []bool{false, true} {
		group := func(context.Context, string) (topology.GroupDetail, error) {
			return topology.GroupDetail{Partitions: here, Incomplete: incomplete}, nil
		}
		s := New(Config{Links: []source.Link{{Name: "old"}}, Group: group})
		got := s.links["old"].syncer.compareEachGroup(t.Context(), atSource, mirrors)[0]
		if want := (standing{usesMirror: true, unknown: incomplete}); got != want {
			t.Errorf("with Incomplete %t: %+v, want %+v", incomplete, got, want)
		}
	}
}
