package links

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/links/standby"
)

// oneRange is a ring whose only range broker 0 leads.
type oneRange struct{ call.Ring }

func (oneRange) Leaders() []call.Leader { return []call.Leader{{}} }

func (oneRange) Serving(context.Context, token.Range, call.Needs) (topology.Version, error) {
	return 1, nil
}

// partlyRead yields one offset of the Kafka group "g", and then returns its failure.
type partlyRead struct {
	standby.LocalGroups
	failure error
}

func (partlyRead) CheckCurrent(context.Context) error { return nil }

func (g partlyRead) ScanKafka(_ context.Context, _ call.Ranges, yield func(manifest.GroupOffsets)) error {
	yield(manifest.GroupOffsets{Name: "g", Topics: []manifest.TopicOffsets{{Topic: "t", Offsets: [][2]int64{{0, 5}}}}})
	return g.failure
}

// The offsets that can be read equal the source's, but the group may have more in another mirror.
func TestPartlyReadGroupIsUnknown(t *testing.T) {
	mirrors := map[string]*topology.Topic{"t": &following}
	atSource := []manifest.Group{{Name: "g", Kafka: true, Offsets: []manifest.Offset{{Topic: "t", Offset: 5}}}}
	for failure, want := range map[error]standing{
		nil:                 {usesMirror: true, current: true},
		topology.ErrInvalid: {usesMirror: true, unknown: true},
	} {
		s := New(Config{Links: []source.Link{{Name: "old"}}, Ring: oneRange{}, Offsets: partlyRead{failure: failure}})
		if got := s.links["old"].syncer.compareGroups(t.Context(), atSource, mirrors)[0]; got != want {
			t.Errorf("with the failure %v: %+v, want %+v", failure, got, want)
		}
	}
}
