package senders

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestUnsplitBatchIsShownAtEveryBroker(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.Broker(0).Create("logs", 1)
		receiver, other := c.API(t).At(c.URL(1)), c.API(t).At(c.URL(2))
		warning := func() *core.ProduceWarning {
			return nodetest.Decode[core.TopicInfo](t, other.Want(http.StatusOK, "GET /v1/topics/logs", "")).ProduceWarning
		}
		logged := func() int { return strings.Count(c.Broker(1).Log(), "not stored as its sender meant") }
		const batch = `{"n":1}{"n":2}`

		receiver.Want(http.StatusOK, "POST /v1/topic/logs/messages?split=none", batch)
		receiver.Want(http.StatusBadRequest, "POST /v1/topic/logs/messages?partition=7", batch)
		if w := warning(); w != nil {
			t.Fatalf("a silenced or rejected request left the warning %+v", w)
		}

		for range 3 {
			receiver.Want(http.StatusOK, "POST /v1/topic/logs/messages", batch)
		}
		if w := warning(); w == nil || w.Broker != 1 || !strings.Contains(w.Text, "split=json") {
			t.Errorf("the description has the warning %+v", w)
		}
		for _, page := range []string{"/ui/topic", "/ui/topic/partitions"} {
			if r := other.Want(http.StatusOK, "GET "+page+"?topic=logs", ""); !strings.Contains(r.Body, "add split=json") {
				t.Errorf("%s does not show the warning", page)
			}
		}
		if n := logged(); n != 1 {
			t.Errorf("three requests were logged %d times", n)
		}

		receiver.Want(http.StatusNoContent, "DELETE /v1/topics/logs", "")
		c.Broker(2).Create("logs", 1)
		if w := warning(); w != nil {
			t.Errorf("a recreated topic has the warning %+v", w)
		}
	})
}
