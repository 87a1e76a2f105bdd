//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each Fetch needs half of the pool. The first two wait; the third neither waits nor is stalled.
func TestFetchBeyondTheShareIsAnsweredEarly(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--memory-budget=16MiB", "--max-poll-wait=10m")
	b.Create("t", 1)
	req := fetchFrom("t", make([]int64, 1)...)
	req.Version, req.MinBytes, req.MaxWaitMillis = 11, 1, 600_000
	for range 20_000 {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0])
	}
	responses := make(chan struct{}, 3)
	for range 3 {
		c := dialRaw(t, b)
		c.send(encodeRequest(req, 1))
		go func() {
			if _, err := c.Read(make([]byte, 1)); err == nil {
				responses <- struct{}{}
			}
		}()
	}
	<-responses

	// A request of another kind has its own pool.
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.ProtocolType, join.SessionTimeoutMillis = "g", "consumer", 30_000
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, 20_000)}}
	if resp := request[*kmsg.JoinGroupResponse](t, newClient(t, b), join); resp.MemberID == "" {
		t.Errorf("JoinGroup: error code %d", resp.ErrorCode)
	}
	if len(responses) > 0 {
		t.Error("a Fetch within the share did not wait")
	}
}
