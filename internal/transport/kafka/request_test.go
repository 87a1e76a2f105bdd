package kafka

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type joinedCluster struct{ Cluster }

func (joinedCluster) Level() topology.FeatureLevel { return topology.LatestLevel }

// withServer runs test in a synctest bubble, and then checks that all memory was released. send
// writes to a new connection, which has no buffer, and returns when the server is idle.
func withServer(t *testing.T, test func(t *testing.T, send func([]byte) net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		pool := func() *fair.Pool { return fair.NewPool("test", 4<<20) }
		pools := Pools{nil, pool(), pool(), pool(), pool(), pool(), pool(), pool()}
		s := NewServer(Config{
			Pools:   pools,
			Cluster: joinedCluster{}, Budget: &memory.Budget{Limit: 4 << 20}, MaxRequestBytes: 1 << 20,
			MaxFrameBytes: 8 << 20, MaxBufferedBytes: 8 << 20,
			Metrics: NewMetrics(prometheus.NewRegistry(), "", nil),
		})
		ctx, stop := context.WithCancel(t.Context())
		test(t, func(frame []byte) net.Conn {
			client, server := net.Pipe()
			go s.serveConn(ctx, ctx, server)
			go func() { _, _ = client.Write(frame) }()
			synctest.Wait()
			return client
		})
		stop()
		synctest.Wait()
		if held := pools.Bodies.Used() + pools.Decoding.Used() + pools.Pending.Used() + pools.Responses.Used(); held != 0 {
			t.Errorf("%d bytes are still reserved", held)
		}
	})
}

// listRequest encodes a request whose handler needs no broker.
func listRequest(topic string, partitions int) []byte {
	return kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ListPartitionReassignmentsRequest{
		Topics: []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: topic, Partitions: make([]int32, partitions)}},
	}, 1)
}

func respondsWithin(nc net.Conn, d time.Duration) bool {
	_ = nc.SetReadDeadline(time.Now().Add(d))
	_, err := nc.Read(make([]byte, 1))
	return err == nil
}

func TestStalledClientsDoNotStarveOthers(t *testing.T) {
	large := listRequest("t", 20_000)
	for name, c := range map[string]struct {
		stalled []byte
		within  time.Duration
	}{
		"incomplete requests": {large[:len(large)/2], time.Second},
		"small reservations":  {listRequest("t", 1000), time.Second},
		"unread responses":    {large, stallTimeout + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, send func([]byte) net.Conn) {
				send(c.stalled)
				send(c.stalled)
				if !respondsWithin(send(large), c.within) {
					t.Errorf("no response within %s", c.within)
				}
			})
		})
	}
}

// The holder keeps the minimum rate, so only the waiting request ends its upload.
func TestSlowLargeUploadYieldsItsMemory(t *testing.T) {
	req := &kmsg.ListPartitionReassignmentsRequest{}
	req.UnknownTags.Set(0, make([]byte, 5<<20))
	large := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)
	withServer(t, func(t *testing.T, send func([]byte) net.Conn) {
		slow := send(large[:progressBytes])
		done := make(chan struct{})
		go func() {
			defer close(done)
			for range time.Tick(progressTimeout / 3) {
				if _, err := slow.Write(make([]byte, progressBytes)); err != nil {
					return
				}
			}
		}()
		if !respondsWithin(send(listRequest("t", 20_000)), time.Second) {
			t.Error("a smaller request waited")
		}
		waiting := send(large)
		if respondsWithin(waiting, uploadTimeout) {
			t.Error("two large requests were in memory at once")
		}
		if !respondsWithin(waiting, progressTimeout) {
			t.Error("the slow upload kept its memory")
		}
		<-done
	})
}

func TestRequestLimits(t *testing.T) {
	const disconnected = -1
	long := strings.Repeat("t", 20_000)
	versions := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: long}
	withServer(t, func(t *testing.T, send func([]byte) net.Conn) {
		for name, c := range map[string]struct {
			frame []byte
			code  int16
		}{
			"most entries":             {listRequest(long[:249], maxEntries-1), 0},
			"too many entries":         {listRequest("t", maxEntries), kerr.InvalidRequest.Code},
			"too many bytes":           {listRequest("t", 2<<20), kerr.InvalidRequest.Code},
			"long name":                {listRequest(long, 1), 0},
			"long name, many entries":  {listRequest(long, 20_000), kerr.InvalidRequest.Code},
			"long fields before login": {kmsg.NewRequestFormatter().AppendRequest(nil, versions, 1), disconnected},
		} {
			nc := send(c.frame)
			var head [4 + 4 + 1 + 4 + 2]byte // size, correlation ID, tags, throttle time and error code
			code := int16(disconnected)
			if _, err := io.ReadFull(nc, head[:]); err == nil {
				code = int16(binary.BigEndian.Uint16(head[len(head)-2:]))
			}
			if code != c.code {
				t.Errorf("%s: got code %d, want %d", name, code, c.code)
			}
			nc.Close()
		}
	})
}
