package topics

import (
	"encoding/json"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"pgregory.net/rapid"
)

func FuzzDecodeTopic(f *testing.F) {
	f.Add([]byte(`{"name":"a","id":"3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a01","partitions":12,"config":{},"state":"active"}`))
	f.Add([]byte(`{"name":"a","id":"3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a01","partitions":3,"config":{"retentionMs":5},"state":"deleted"}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, value []byte) {
		topic, err := decodeTopic(value)
		if err != nil {
			return
		}
		b, err := json.Marshal(topic)
		if err != nil {
			t.Fatal(err)
		}
		again, err := decodeTopic(b)
		if err != nil || again.ID != topic.ID || again.Name != topic.Name || !again.Config.Equal(topic.Config) {
			t.Fatalf("%s became %s: %v", value, b, err)
		}
	})
}

// Applying a record twice changes nothing, so a start can replay records that the view already has.
func TestApplyIsIdempotent(t *testing.T) {
	ids := []uuid.UUID{uuid.New(), uuid.New(), uuid.New()}
	rapid.Check(t, func(t *rapid.T) {
		var x index
		apply := func(next topology.Topic) *entry {
			d := x.recordDelta(&entry{Topic: next})
			if d.removed != nil {
				x.remove(d.removed)
			}
			if d.live != nil {
				x.put(d.live)
			}
			if d.tombstone != nil {
				x.putTombstone(d.tombstone)
			}
			return x.live(next.Name)
		}
		records := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) topology.Topic {
			return topology.Topic{
				ID:    ids[rapid.IntRange(0, 2).Draw(t, "id")],
				State: rapid.SampledFrom([]topology.TopicState{topology.TopicActive, topology.TopicDeleted}).Draw(t, "state"),
			}
		}), 0, 12).Draw(t, "records")
		for _, r := range records {
			before, live := apply(r), apply(r)
			if (before == nil) != (live == nil) || before != nil && before.ID != live.ID {
				t.Fatalf("applied twice: %+v, once: %+v", live, before)
			}
			if live != nil && x.tombstone(live.ID) != nil {
				t.Fatalf("the deleted ID %s is live (T3)", live.ID)
			}
		}
	})
}
