//go:build cluster

package kafkaproto

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A coordinator is paused with commits in its socket, and their client moves on. When it resumes, it
// takes over again at once, because its successor is down (K5).
func TestAbandonedCommitIsNotApplied(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": "9092", "SKEIN_RETURN_DELAY": "100ms"}})
	c.WaitWhole(t, time.Minute)
	c.Broker(0).CreateTopic(t, "orders", 1, "")
	commit := func(offset int64) []byte {
		return kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.OffsetCommitRequest{
			Version: 2, Group: "billing", Generation: -1, RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}},
		}, 0)
	}
	// commitAt returns the broker that accepted the commit.
	commitAt := func(offset int64, brokers ...int) (coordinator int) {
		harness.Eventually(t, time.Minute, "a commit", func() bool {
			for _, coordinator = range brokers {
				resp := kmsg.OffsetCommitResponse{Version: 2}
				if exchange(t.Context(), c.Broker(coordinator), commit(offset), &resp) && resp.Topics[0].Partitions[0].ErrorCode == 0 {
					return true
				}
			}
			return false
		})
		return coordinator
	}

	first := commitAt(1, 0, 1, 2)
	abandoned, err := net.Dial("tcp", c.Broker(first).Addr(9092))
	if err != nil {
		t.Fatal(err)
	}
	defer abandoned.Close()
	others := []int{(first + 1) % 3, (first + 2) % 3}
	c.Pause(first)
	commitAt(1, others...) // the pause has taken effect
	const stale = 5
	for range stale {
		if _, err := abandoned.Write(commit(2)); err != nil {
			t.Fatal(err)
		}
	}
	c.Kill(commitAt(3, others...))
	c.Resume(first)

	for range stale {
		if !readResponse(abandoned, &kmsg.OffsetCommitResponse{Version: 2}) {
			t.Fatal("an abandoned commit got no response")
		}
	}
	fetch := kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.OffsetFetchRequest{
		Version: 1, Group: "billing", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}},
	}, 0)
	harness.Eventually(t, time.Minute, "a coordinator", func() bool {
		for _, b := range c.Live() {
			resp := kmsg.OffsetFetchResponse{Version: 1}
			if exchange(t.Context(), b, fetch, &resp) && resp.Topics[0].Partitions[0].ErrorCode == 0 {
				if got := resp.Topics[0].Partitions[0].Offset; got != 3 {
					t.Errorf("the committed offset is %d, want 3", got)
				}
				return true
			}
		}
		return false
	})
}

// exchange sends an encoded request on a new connection, and reports whether resp was read.
func exchange(ctx context.Context, b *harness.Broker, request []byte, resp kmsg.Response) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", b.Addr(9092))
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = conn.Write(request)
	return err == nil && readResponse(conn, resp)
}

func readResponse(conn net.Conn, resp kmsg.Response) bool {
	_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
	var size uint32
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return false
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(conn, frame)
	return err == nil && resp.ReadFrom(frame[4:]) == nil // after the correlation id
}
