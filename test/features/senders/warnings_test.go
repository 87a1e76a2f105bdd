//go:build integration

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
		if w := warning(); w != nil {
			t.Fatalf("a silenced request left the warning %+v", w)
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

func TestRejectedBatchIsReported(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3, "--max-record-bytes=1KiB", "--max-request-bytes=64KiB")
		receiver, other := c.API(t).At(c.URL(1)), c.API(t).At(c.URL(2))
		batch := func(events int) string { return "[" + strings.Repeat(`{"n":1},`, events) + "{}]" }
		for _, row := range []struct {
			topic, query, body string
			header             []string
			status             int
			want               string
		}{
			{"unsplit", "", batch(200), nil, http.StatusRequestEntityTooLarge, "add split=array"},
			{"large", "?split=array", batch(10_000), nil, http.StatusRequestEntityTooLarge, "the limit is 65536"},
			{"malformed", "?split=array", "[{", nil, http.StatusBadRequest, "rejected"},
			{"encoded", "", "1", []string{"Content-Encoding", "br"}, http.StatusUnsupportedMediaType, "encoding"},
		} {
			request := "POST /v1/topic/" + row.topic + "/messages"
			reject := func() {
				for range 3 {
					receiver.Want(row.status, request+row.query, row.body, row.header...)
				}
			}
			logged := func() (n int) {
				for line := range strings.Lines(c.Broker(1).Log()) {
					if strings.Contains(line, "a request was rejected") && strings.Contains(line, `"`+row.topic+`"`) && strings.Contains(line, row.want) {
						n++
					}
				}
				return n
			}

			reject()
			if n := logged(); n != 1 {
				t.Errorf("%s: logged %d times before the topic exists", row.topic, n)
			}

			receiver.Want(http.StatusOK, request, batch(1)) // its own warning must not hide the next
			reject()
			w := nodetest.Decode[core.TopicInfo](t, other.Want(http.StatusOK, "GET /v1/topics/"+row.topic, "")).ProduceWarning
			if w == nil || !strings.Contains(w.Text, "rejected") || !strings.Contains(w.Text, row.want) {
				t.Errorf("%s: the description has the warning %+v", row.topic, w)
			}
			if n := logged(); n != 2 {
				t.Errorf("%s: logged %d times in all", row.topic, n)
			}
		}
	})
}
