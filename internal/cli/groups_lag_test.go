//go:build integration

package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestLagShowsFailingRecords(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("t", 1)
	b.Add("t", 0, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")})
	c, err := client.New(client.Config{Servers: []string{b.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	k, err := c.Consumer(client.ConsumerConfig{Group: "failing", Topics: []string{"t"}, StartAt: client.Earliest})
	if err != nil {
		t.Fatal(err)
	}
	for r, err := range k.Records(t.Context()) {
		if err != nil || k.Nack(t.Context(), r, client.NackOptions{Delay: time.Hour}) != nil {
			t.Fatal("cannot poll and nack", err)
		}
		if r.Offset == 1 {
			break
		}
	}
	if err := k.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	nodetest.Await(t, "the failures are shown", func() bool {
		one := strings.Join(strings.Fields(run(t, b, "", "groups", "lag", "failing").out), " ")
		return strings.Contains(one, "Status Warning Lag 0") && strings.Contains(one, "Pending retries 2")
	})
	if all := strings.Join(strings.Fields(mustRun(t, b, "", "groups", "lag")), " "); !strings.Contains(all, "failing Warning 0 0.0 1 2 0 records are failing") {
		t.Error(all)
	}
	description := strings.Join(strings.Fields(mustRun(t, b, "", "groups", "describe", "failing")), " ")
	if !strings.Contains(description, "Lag 0 Pending retries 2") {
		t.Error(description)
	}
}
