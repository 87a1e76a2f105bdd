//go:build integration

package receiver_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// target is a broker that is restoring the topic "t" of one partition.
type target struct {
	*nodetest.Broker
	t      *testing.T
	client *apiclient.Client
	id     uuid.UUID
}

func startTarget(t *testing.T) *target {
	t.Parallel()
	b := &target{Broker: nodetest.Start(t), t: t}
	var err error
	if b.client, err = apiclient.New(apiclient.Config{Brokers: b.URL}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.client.Close)
	applied, err := b.create(manifest.Topic{Name: "t", ID: uuid.NewString(), Partitions: 1})
	if err != nil {
		t.Fatal(err)
	}
	b.id = applied.Topics[0].ID
	return b
}

func (b *target) create(topic manifest.Topic) (applied receiver.Applied, err error) {
	m := receiver.Metadata{Source: "cuts/a", Document: manifest.Document{Topics: []manifest.Topic{topic}}}
	_, err = b.client.Call(b.t.Context(), http.MethodPost, "/v1/restore/metadata", m, &applied)
	return applied, err
}

// send returns the end of the partition, or the error.
func (b *target) send(path string, id uuid.UUID, from, to int64, batches ...[]byte) string {
	var progress receiver.Progress
	query := url.Values{"topicId": {id.String()}, "from": {fmt.Sprint(from)}, "to": {fmt.Sprint(to)}}
	if err := b.client.PostBinary(b.t.Context(), "/v1/restore/topics/"+path, query, slices.Concat(batches...), &progress); err != nil {
		return err.Error()
	}
	return fmt.Sprint("end ", progress.End, ".")
}

func (b *target) finish(ends ...topology.Offset) error {
	_, err := b.client.Call(b.t.Context(), http.MethodPost, "/v1/restore/topics/t/finish", receiver.Completion{TopicID: b.id, Ends: ends}, nil)
	return err
}

func (b *target) expect(got any, want string) {
	b.t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		b.t.Errorf("got %v, want %q", got, want)
	}
}

func batchAt(offset topology.Offset) []byte {
	var b recordbatch.Builder
	b.Reset(1)
	b.Append(&recordbatch.Record{Value: []byte("v"), Timestamp: 1})
	batch := b.Seal(nil)
	recordbatch.SetPosition(batch, offset, 7)
	return batch
}

const partition = "t/partitions/0"

func TestA15OnlyItsOwnTopicsTakeRecords(t *testing.T) {
	b := startTarget(t)
	b.Create("live", 1)
	live, _, _ := b.client.Topic(t.Context(), "live")
	b.expect(b.send("live/partitions/0", live.ID, 0, 1, batchAt(0)), "not the one that the restore created")
	b.expect(b.send(partition, uuid.New(), 0, 1, batchAt(0)), "not the one that the restore created")
	b.expect(b.finish(0), "<nil>")
	b.expect(b.send(partition, b.id, 0, 1, batchAt(0)), "has finished")
	for _, name := range []string{"live", "t"} {
		_, err := b.create(manifest.Topic{Name: name, ID: uuid.NewString(), Partitions: 1})
		b.expect(err, "exists")
	}
}

func TestA16SpanAfterMissingOffsetsWritesNothing(t *testing.T) {
	b := startTarget(t)
	b.expect(b.send(partition, b.id, 0, 5, batchAt(2)), "end 5.")
	b.expect(b.send(partition, b.id, 6, 9, batchAt(7)), "end 5.")
	b.expect(b.send(partition, b.id, 0, 9, batchAt(2), batchAt(7)), "end 9.")
	b.expect(b.send(partition, b.id, 0, 5, batchAt(2)), "end 9.")
	if records := b.Stored("t", 0); len(records) != 2 || records[0].Offset != 2 || records[1].Offset != 7 {
		t.Errorf("records %v", records)
	}
}

func TestA17IncompleteTopicStaysClosed(t *testing.T) {
	b := startTarget(t)
	b.expect(b.send(partition, b.id, 0, 5), "end 5.")
	b.expect(b.finish(), "has 1 partitions")
	b.expect(b.finish(6), "has not reached offset 6")
	_, err := b.client.Call(t.Context(), http.MethodPost, "/v1/topic/t/messages", 1, nil)
	b.expect(err, "is being restored")
	b.expect(b.finish(5), "<nil>")
	b.expect(b.finish(5), "<nil>")
}

func TestInvalidRequestsWriteNothing(t *testing.T) {
	b := startTarget(t)
	corrupt := batchAt(1)
	corrupt[len(corrupt)-1]++
	for want, got := range map[string]string{
		"CRC-32C":            b.send(partition, b.id, 0, 2, batchAt(0), corrupt),
		"after offset 1":     b.send(partition, b.id, 0, 2, batchAt(0), batchAt(1)[:30]),
		"must ascend":        b.send(partition, b.id, 0, 2, batchAt(1), batchAt(0)),
		"end by offset 1":    b.send(partition, b.id, 0, 1, batchAt(1)),
		"transaction marker": b.send(partition, b.id, 0, 1, recordbatch.AppendMarker(nil, 1, 0, true, 1)),
		"is above to":        b.send(partition, b.id, 1, 0),
		"invalid from":       b.send(partition, b.id, -1, 0),
		"2^48":               b.send(partition, b.id, 0, 1<<60),
		"must be 0 to 0":     b.send("t/partitions/1", b.id, 0, 1),
		"must be a number":   b.send("t/partitions/x", b.id, 0, 1),
	} {
		b.expect(got, want)
	}
	b.expect(b.send(partition, b.id, 0, 0), "end 0.")
	for _, topic := range []manifest.Topic{{Name: "u", Partitions: 1}, {Name: "u", ID: uuid.NewString()}, {Name: "__accounts", ID: uuid.NewString(), Partitions: 1}} {
		_, err := b.create(topic)
		b.expect(err, "status 400")
	}
}

func TestA16LostOffsetsBecomeAMargin(t *testing.T) {
	b := startTarget(t)
	query := url.Values{"topicId": {b.id.String()}, "to": {"5"}, "lost": {"6"}}
	b.expect(b.client.PostBinary(t.Context(), "/v1/restore/topics/t/partitions/0", query, nil, nil), "must not exceed the 5 offsets")
	query.Set("lost", "3")
	b.expect(b.client.PostBinary(t.Context(), "/v1/restore/topics/t/partitions/0", query, nil, nil), "<nil>")
	var topic topology.Topic
	b.Do("GET /v1/topics/t", "", &topic)
	b.expect(topic.MarginsOf(0), "[[2 5]]")
}
