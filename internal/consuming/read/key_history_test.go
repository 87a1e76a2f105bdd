package read

import (
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// meteredLogs counts the bytes that are read, all of which a stream decodes. Reads take time, so that
// those of different streams overlap.
type meteredLogs struct {
	clusterview.Logs
	bytes   *atomic.Int64
	isEmpty bool // the broker holds no replica
}

func (l meteredLogs) Info(log topology.LogID) data.LogInfo {
	if l.isEmpty {
		return data.LogInfo{}
	}
	return l.Logs.Info(log)
}

func (l meteredLogs) Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	r, buf, err := l.Logs.Read(log, from, maxBytes, buf)
	for _, b := range r.Batches {
		l.bytes.Add(int64(len(b.Bytes)))
	}
	time.Sleep(100 * time.Microsecond)
	return r, buf, err
}

// Each page has one record, and pays for the stretch around it. Everything else is shared.
func TestPagesThatOpenTogetherShareOneScan(t *testing.T) {
	const pages, partitions, records, batchRecords, valueBytes = 1000, 12, 400_000, 50, 215
	synctest.Test(t, func(t *testing.T) {
		var decoded atomic.Int64
		r := newTestCluster(t, func(cfg *testConfig) { cfg.Logs = meteredLogs{cfg.Logs, &decoded, cfg.Self == 0} })
		r.leaders = [3]topology.Ordinal{1, 1, 1}
		topic := r.topics.Create("activity", partitions)
		want := map[int]string{}
		batch, noise := make([]recordbatch.Record, batchRecords), make([]byte, batchRecords*valueBytes)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // incompressible, so stored bytes are decoded bytes
		for first := 0; first < records; first += batchRecords {
			for i := range batch {
				batch[i] = recordbatch.Record{Key: fmt.Append(nil, "user", first+i), Value: noise[i*valueBytes:][:valueBytes]}
			}
			want[first] = fmt.Sprint(r.logs.Add(topic.Log(topology.Partition(first/batchRecords%partitions)), batch...))
		}
		scan := 0
		for _, log := range r.logs.ByID {
			for _, b := range log.Batches {
				scan += len(b.Bytes)
			}
		}

		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		clients := map[int]*client{}
		for page := range pages {
			user, c := page*records/pages, &client{ctx: t.Context()}
			request := httptest.NewRequestWithContext(c.ctx, "GET", fmt.Sprint("/v1/topic/activity/stream?from=earliest&key=user", user), nil)
			running.Go(func() { r.brokers[page%2].h.ServeHTTP(c, request) }) // the leader, or a broker without a replica
			clients[user] = c
		}
		time.Sleep(4 * time.Second)
		synctest.Wait()

		for user, c := range clients {
			if got := c.offsets(); got != want[user] {
				t.Fatalf("user %d got the offsets %q, want %q", user, got, want[user])
			}
		}
		scans := float64(decoded.Load()) / float64(scan)
		t.Logf("%d pages decoded %.2f times the topic's %d bytes", pages, scans, scan)
		if scans > 3 {
			t.Error("want at most 3 times")
		}
	})
}
