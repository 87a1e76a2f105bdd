//go:build integration

package history

import (
	"context"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The old brokers keep some partitions, so no poll fails and makes the client read the broker list.
func TestConsumerFindsAnAddedBroker(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		h := start(t, 3)
		h.partition = movedByFourthBroker
		consumer, err := h.Client(client.Config{}).Consumer(client.ConsumerConfig{
			Group: "readers", Topics: []string{"events"}, StartAt: client.Earliest,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer consumer.Close(t.Context())
		time.Sleep(2 * time.Second) // it polls all three brokers

		h.Scale(4)
		h.AwaitReady()
		nodetest.Await(t, "the partition moves", func() bool { return h.leader() == 3 })
		h.produce(0, []byte("moved"))
		ctx, cancel := context.WithTimeout(t.Context(), maxPause)
		defer cancel()
		records, err := consumer.Poll(ctx, 1)
		if len(records) != 1 {
			t.Fatalf("no record from the new broker within %v: %v", maxPause, err)
		}
	})
}
