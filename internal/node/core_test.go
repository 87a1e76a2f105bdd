package node_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// valueEncoder concatenates record values. It stands in for a new wire protocol.
type valueEncoder struct{ *core.Buffer }

func (e valueEncoder) Append(run *core.RecordRun) int {
	e.Items = append(e.Items, len(e.Bytes))
	for _, r := range run.Records {
		e.Bytes = append(e.Bytes, r.Value...)
	}
	return len(run.Records)
}

func (valueEncoder) Cost(r *recordbatch.Record) int { return len(r.Value) }
func (e valueEncoder) Finish() (string, [][]byte)   { return "", [][]byte{e.Bytes} }

func TestProduceFetchAndCommitThroughCore(t *testing.T) {
	broker, ctx, caller := nodetest.Start(t).Core, t.Context(), core.Caller{}
	values := core.Encoding{New: func(b *core.Buffer) core.Encoder { return valueEncoder{b} }}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	topic, _, err := broker.TopicAdmin.CreateTopic(ctx, caller, "letters", 1, topology.TopicConfig{})
	must(nil, err)
	must(broker.Appender.Append(ctx, caller, &core.AppendRequest{
		Topic: "letters", Records: core.Records{{Value: []byte("a")}, {Value: []byte("b")}, {Value: []byte("c")}},
	}))

	var fetched, polled []byte
	fetch := core.FetchRequest{Topic: topic.Topic, Start: core.Start{Kind: core.FromOffset, Offset: 1}, Encoding: values}
	must(nil, broker.Fetcher.Fetch(ctx, caller, fetch, func(r *core.FetchResult) (int, error) {
		fetched = bytes.Join(r.Parts, nil)
		return r.Len(), nil
	}))

	consumer, ack := core.Consumer{ID: "c1"}, core.Ack{Kind: core.AckID}
	must(broker.Groups.Join(ctx, caller, core.JoinRequest{
		ID: consumer.ID, Group: "g", Topics: []string{"letters"}, Policy: core.ResetEarliest, Explicit: true,
	}))
	poll := core.PollRequest{Consumer: consumer, Encoding: values, FetchLimits: core.FetchLimits{MaxRecords: 2, Wait: time.Minute}}
	must(nil, broker.Groups.Poll(ctx, caller, poll, func(r *core.PollResult) (int, error) {
		polled, ack.ID = bytes.Join(r.Parts, nil), r.ID
		return r.Len(), nil
	}))
	if string(fetched) != "bc" || string(polled) != "ab" {
		t.Fatalf("fetched %q and polled %q, want bc and ab", fetched, polled)
	}

	must(broker.Offsets.Commit(ctx, caller, core.CommitRequest{Consumer: consumer, Ack: ack}))
	group, err := broker.GroupAdmin.DescribeGroup(ctx, caller, "g")
	if err != nil || len(group.Partitions) != 1 {
		t.Fatalf("group %+v, %v; want one partition", group, err)
	}
	if p := group.Partitions[0]; p.Topic != "letters" || p.Committed == nil || *p.Committed != 2 {
		t.Errorf("partition %+v; want letters committed at 2", p)
	}
}
