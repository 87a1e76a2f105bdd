//go:build integration

package groups_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestReadersOfATopicIncludeEveryKind(t *testing.T) {
	b := nodetest.Start(t)
	for _, topic := range []string{"a", "b"} {
		b.Create(topic, 3)
		b.Add(topic, 0, client.Record{Value: []byte("1")})
		b.Join("live-"+topic, "live-"+topic, topic)
		b.Join("idle-"+topic, "idle-"+topic, topic)
		b.Do("POST /v1/consumer/goodbye?commit=false&consumerId=idle-"+topic, "", nil)
		b.Do("POST /v1/groups/idle-"+topic+"/seek", `{"topic":"`+topic+`","to":"latest"}`, nil)
		b.Do("PUT /v1/queues/queue-"+topic, `{"topics":["`+topic+`"]}`, nil)
		offsets := []core.KafkaOffset{{Topic: topic, Offset: 1}}
		err := b.Core.KafkaGroups.CommitOffsets(t.Context(), core.Caller{}, core.KafkaSession{Group: "kafka-" + topic, Generation: -1}, offsets)
		if err := errors.Join(err, offsets[0].Err); err != nil {
			t.Fatal(err)
		}
	}
	var listed struct{ Groups []topology.GroupSummary }
	b.Do("GET /v1/groups", "", &listed)
	for topic, want := range map[string][]string{"a": {"idle-a", "kafka-a", "live-a", "queue-a"}, "absent": {}} {
		var got struct{ Consumers []string }
		b.Do("GET /v3/kafka/skein/topic/"+topic+"/consumers", "", &got)
		if !slices.Equal(got.Consumers, want) {
			t.Errorf("%s has the readers %q, want %q; all groups: %+v", topic, got.Consumers, want, listed.Groups)
		}
	}

	all, allErr := b.Core.GroupAdmin.ListGroups(t.Context(), core.Caller{}, "")
	want := slices.DeleteFunc(all, func(g topology.GroupSummary) bool { return !slices.Contains(g.Topics, "a") })
	got, err := b.Core.GroupAdmin.ListGroups(t.Context(), core.Caller{}, "a")
	if err := errors.Join(allErr, err); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the readers of a are %+v, want %+v as in the list of all: %v", got, want, err)
	}
}
