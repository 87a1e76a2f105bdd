package read

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const readPath = "/v1/topic/t/partitions/0/records?"

// fixedWatermark knows one high watermark, whatever the log holds.
type fixedWatermark struct {
	clusterview.Logs
	at topology.Offset
}

func (l fixedWatermark) HighWatermark(topology.LogID) topology.Offset { return l.at }

func (l fixedWatermark) Info(id topology.LogID) data.LogInfo {
	info := l.Logs.Info(id)
	info.HighWatermark = min(info.HighWatermark, l.at)
	return info
}

func TestLaggingFollowerReturnsAcknowledgedRecord(t *testing.T) {
	r := newTestCluster(t, func(c *testConfig) {
		if c.Self == 1 {
			c.Logs = fixedWatermark{c.Logs, 1}
		}
	})
	follower, topic := r.brokers[1], r.topics.Create("t", 1)
	follower.produce(topic, 0, `"old"`)
	follower.produce(topic, 0, `"new"`)
	for _, query := range []string{"offset=1", "offset=1&wait=1ms", "last=1"} {
		if rep := follower.do(t.Context(), "GET", readPath+query, "", ""); !strings.Contains(string(rep.body), `"new"`) {
			t.Errorf("%s: %d %s", query, rep.status, rep.body)
		}
	}
}

func TestLeaderReadWaitsForItsOwnWrite(t *testing.T) {
	for _, query := range []string{"offset=0", "offset=1", "last=1", ""} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestBroker(t, func(c *testConfig) { c.Logs = fixedWatermark{c.Logs, 2} })
			topic := w.topics.Create("t", 1)
			if rep := w.do(t.Context(), "GET", readPath+"offset=1", "", ""); rep.status != 503 {
				t.Errorf("while the write hangs: %d %s", rep.status, rep.body)
			}
			time.AfterFunc(fetch.LocalWriteWait/2, func() { w.produce(topic, 0, `"old"`, `"new"`) })
			if rep := w.do(t.Context(), "GET", readPath+query, "", ""); !strings.Contains(string(rep.body), `"new"`) {
				t.Errorf("%s: %d %s", query, rep.status, rep.body)
			}
		})
	}
}

func TestReadersDetectRecreatedTopic(t *testing.T) {
	r := newTestCluster(t)
	old := r.topics.Create("t", 3)
	r.topics.Delete(old.ID)
	id := r.topics.Create("t", 1).ID.String()
	oldEvent := core.StreamPosition{Topic: core.TopicPrefix(old.ID)}
	for _, w := range r.brokers {
		for _, c := range []struct {
			target, reason string
			status         int
		}{
			{readPath, "", 200},
			{readPath + "topicId=" + id, "", 200},
			{readPath + "topicId=x", "", 400},
			{readPath + "offset=9&topicId=" + old.ID.String(), "topic-changed", 409},
			{"/v1/topic/t/partitions/2/records?topicId=" + old.ID.String(), "topic-changed", 409},
			{"/v1/topic/t/stream?topicId=" + old.ID.String(), "topic-changed", 409},
			{"/v1/topic/t/stream?lastEventId=" + oldEvent.String(), "topic-changed", 400},
		} {
			rep := w.do(t.Context(), "GET", c.target, "", "")
			if rep.status != c.status || rep.header.Get(httpd.ReasonHeader) != c.reason || rep.header.Get("Skein-Topic-Id") != id {
				t.Errorf("broker %d, %s: %d %v %s", w.self, c.target, rep.status, rep.header, rep.body)
			}
		}
	}
}

func TestP12FollowerHidesRecordsDeletedWithoutIt(t *testing.T) {
	r := newTestCluster(t)
	follower, topic := r.brokers[1], r.topics.Create("t", 1)
	follower.produce(topic, 0, `"deleted"`)
	follower.produce(topic, 0, `"kept"`)
	r.set(func() { follower.peerStart = 1 })
	if rep := follower.do(t.Context(), "GET", readPath+"offset=0", "", ""); rep.status != http.StatusServiceUnavailable {
		t.Errorf("a deleted offset: %d %s", rep.status, rep.body)
	}
	if rep := follower.do(t.Context(), "GET", readPath, "", ""); strings.Contains(string(rep.body), "deleted") || !strings.Contains(string(rep.body), "kept") {
		t.Errorf("from the start: %d %s", rep.status, rep.body)
	}
	if err := follower.s.checkResumed(t.Context(), &topic, []core.PartitionPosition{{}}); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("resuming a stream at a deleted offset: %v", err)
	}
	r.set(func() { r.down[follower.self] = true })
	if rep := follower.do(t.Context(), "GET", readPath+"offset=1", "", ""); rep.status != http.StatusServiceUnavailable {
		t.Errorf("while isolated: %d %s", rep.status, rep.body)
	}
}
