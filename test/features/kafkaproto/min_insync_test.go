//go:build cluster

package kafkaproto

import (
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// P15: with min.insync.replicas=3, no producer that asks for it is acknowledged while a replica is
// paused or down.
func TestMinInSyncReplicasAboveTheMajority(t *testing.T) {
	t.Parallel()
	c, cl := startProducer(t, 1)
	altered, err := kadm.NewClient(cl).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("3")}}, "t")
	if err != nil || altered[0].Err != nil {
		t.Fatal(altered, err)
	}
	c.WaitWhole(t, produceTimeout)
	leader := slices.Index(c.PartitionsLed(t, "t"), 1)
	follower, victim := (leader+1)%3, (leader+2)%3

	produce := func(acks kgo.Acks) error {
		direct, err := kgo.NewClient(kgo.SeedBrokers(c.Broker(leader).Host), kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite())
		if err != nil {
			t.Fatal(err)
		}
		defer direct.Close()
		var b recordbatch.Builder
		b.Reset(1)
		b.Append(&recordbatch.Record{Value: []byte("1")})
		resp, err := (&kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{
			{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Seal(nil)}}},
		}}).RequestWith(t.Context(), direct.SeedBrokers()[0])
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	awaitWritable := func() {
		t.Helper()
		harness.Eventually(t, produceTimeout, "three replicas accept writes", func() bool {
			status, _ := c.Broker(follower).Produce("t", "k", "1")
			return status == http.StatusOK && produce(kgo.AllISRAcks()) == nil
		})
	}
	wantRejected := func() {
		t.Helper()
		harness.Eventually(t, produceTimeout, "writes are rejected before the append", func() bool {
			err := produce(kgo.AllISRAcks())
			if err == nil {
				t.Fatal("acks=all was acknowledged by two replicas")
			}
			return errors.Is(err, kerr.NotEnoughReplicas)
		})
		for _, via := range []int{leader, follower} {
			if status, err := c.Broker(via).Produce("t", "k", "1"); status != http.StatusServiceUnavailable {
				t.Errorf("HTTP through broker %d: %d, %v; want 503", via, status, err)
			}
		}
		if err := produce(kgo.LeaderAck()); err != nil {
			t.Errorf("acks=1: %v", err)
		}
	}

	awaitWritable()
	c.Pause(victim)
	wantRejected()
	c.Resume(victim)
	awaitWritable()
	c.Kill(victim)
	wantRejected()
}
