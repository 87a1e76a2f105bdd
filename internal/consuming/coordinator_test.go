package consuming

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

func TestCoreOperationsNeedNoTransport(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, "1", "2")
	ctx, caller, consumer, groups := t.Context(), core.Caller{}, core.Consumer{ID: "c"}, w.s.Coordinator
	join := core.JoinRequest{ID: "c", Group: "g", Topics: []string{"t"}, Policy: core.ResetEarliest, Explicit: true}
	if _, err := groups.Join(ctx, caller, join); err != nil {
		t.Fatal(err)
	}
	ack := core.Ack{Kind: core.AckID}
	for _, writeErr := range []error{io.ErrClosedPipe, nil} { // a failed response is delivered again
		err := groups.Poll(ctx, caller, core.PollRequest{Consumer: consumer, Encoding: codec.PollJSON}, func(r *core.PollResult) (int, error) {
			if body := slices.Concat(r.Parts...); !bytes.Contains(body, []byte(`"values":[1,2]`)) {
				t.Errorf("poll returned %s: %s", r.Outcome, body)
			}
			ack.ID = r.ID
			return r.Len(), writeErr
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	nack := core.NackRequest{Ack: ack.ID, Reason: strings.Repeat("x", core.MaxNackReason+1)}
	if err := groups.Nack(ctx, caller, consumer, nack); !errors.Is(err, topology.ErrInvalid) {
		t.Errorf("nack with an oversized reason: %v", err)
	}
	if _, err := groups.Commit(ctx, caller, core.CommitRequest{Consumer: consumer, Ack: ack}); err != nil {
		t.Fatal(err)
	}
	if got := w.listed("g"); len(got) != 1 || got[0].Topic.Name != "t" || got[0].Partition != 0 || got[0].Offset != 2 {
		t.Errorf("committed offsets are %+v, want t/0 at 2", got)
	}
	if err := w.s.reads.Fetch(ctx, caller, core.FetchRequest{Topic: topic, Partition: 1}, nil); !errors.Is(err, topology.ErrInvalid) {
		t.Errorf("fetch of an unknown partition: %v", err)
	}
}
