//go:build integration

package blocked_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// member is the consumer "c" of the group "g". It has received the five records of the topic "t".
type member struct {
	*nodetest.API
	t       *testing.T
	cluster *nodetest.Cluster
	pollID  string
}

func start(t *testing.T, brokers int) *member {
	c := nodetest.StartCluster(t, brokers)
	m := &member{API: c.API(t), t: t, cluster: c}
	c.Broker(0).Create("t", 1)
	m.Want(http.StatusOK, "POST /v1/topic/t/messages?split=array", "[0,1,2,3,4]")
	m.Want(http.StatusOK, "PUT /v1/consumer/register?consumerId=c&group=g&topic=t&from=earliest&ackMode=explicit", "")
	m.wantPoll(0, 1, 2, 3, 4)
	return m
}

// wantPoll polls from the committed offset.
func (m *member) wantPoll(want ...int) {
	m.t.Helper()
	r := m.Want(http.StatusOK, "POST /v1/consumer/poll?consumerId=c&ack=none&wait=10s&format=json", "")
	response := nodetest.Decode[struct {
		PollID  string
		Batches []struct{ Records []struct{ Offset int } }
	}](m.t, r)
	var got []int
	for _, b := range response.Batches {
		for _, record := range b.Records {
			got = append(got, record.Offset)
		}
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("got offsets %v, want %v", got, want)
	}
	m.pollID = response.PollID
}

func (m *member) report(items ...string) nodetest.Response {
	m.t.Helper()
	return m.Want(http.StatusNoContent, "POST /v1/consumer/heartbeat?consumerId=c", `{"blocked":[`+strings.Join(items, ",")+`]}`, "Skein-Worker", "pod%2F7")
}

func failing(offset, attempts int) string {
	return fmt.Sprintf(`{"topic":"t","partition":0,"offset":%d,"attempts":%d,"elapsedMs":60000,"error":"KeyError","location":"app.py:12"}`, offset, attempts)
}

func (m *member) list() topology.BlockedList {
	m.t.Helper()
	return nodetest.Decode[topology.BlockedList](m.t, m.Want(http.StatusOK, "GET /v1/groups/g/blocked", ""))
}

func (m *member) skip(status, offset int, deadLetter bool) {
	m.t.Helper()
	m.Want(status, "POST /v1/groups/g/skip", fmt.Sprintf(`{"topic":"t","partition":0,"offset":%d,"deadLetter":%t}`, offset, deadLetter))
}

// letters describes the group's dead letters, once they have been written.
func (m *member) letters() (list []string) {
	time.Sleep(3 * time.Second)
	b := m.cluster.Broker(0)
	topic := nodetest.Decode[struct{ Partitions int }](m.t, m.Want(http.StatusOK, "GET /v1/topics/dlq.g", ""))
	for p := range topic.Partitions {
		for _, r := range b.Stored("dlq.g", p) {
			h := map[string]string{}
			for _, header := range r.Headers {
				h[strings.TrimPrefix(header.Name, "skein-dlq-")] = string(header.Value)
			}
			list = append(list, fmt.Sprintf("%s x%s %s %s %s", r.Value, h["deliveries"], h["reason"], h["location"], h["worker"]))
		}
	}
	slices.Sort(list)
	return list
}

func TestEveryBrokerHasTheNewestReport(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		m := start(t, 3)
		for attempts := 1; attempts <= 3; attempts++ { // each at another broker
			since := time.Now().Add(-time.Minute).UTC().Truncate(time.Second)
			m.report(failing(1, attempts), `{"topic":"other","partition":0,"offset":0}`)
			want := topology.BlockedRecord{
				Topic: "t", Offset: 1, Records: 1, Attempts: attempts, Since: since, Error: "KeyError", Location: "app.py:12", Member: "c", Host: "pod/7",
			}
			for range 3 {
				if got := m.list(); got.Incomplete || len(got.Records) != 1 || got.Records[0] != want {
					t.Fatalf("got %+v, want %+v", got, want)
				}
			}
			time.Sleep(time.Second)
		}
		m.report()
		if got := m.list(); len(got.Records) > 0 {
			t.Errorf("after an empty report, got %+v", got)
		}
		m.cluster.Kill(2)
		if got := m.list(); !got.Incomplete {
			t.Errorf("with a broker down, got %+v", got)
		}
	})
}

func TestReportsAreBoundedAndEnd(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		m := start(t, 1)
		long := fmt.Sprintf(`{"topic":"t","partition":0,"offset":0,"elapsedMs":1e300,"error":%q}`, strings.Repeat("€", 1000))
		m.report(slices.Repeat([]string{long}, 40)...)
		for _, bad := range []string{`{"topic":"t"}`, `{"topic":"t","partition":0,"offset":-1}`, "7", "{"} {
			if r := m.report(bad); r.Header.Get("Skein-Warning") == "" {
				t.Errorf("no warning about %s", bad)
			}
		}
		m.Want(http.StatusNoContent, "POST /v1/consumer/heartbeat?consumerId=c", "")
		if got := m.list().Records; len(got) != 32 || got[0].Error != strings.Repeat("€", 341) {
			t.Fatalf("got %d records, want 32 with truncated errors", len(got))
		}
		time.Sleep(36 * time.Second)
		used := m.cluster.Broker(0).Metric(`skein_pool_used{pool="blocked_report_bytes"}`)
		if got := m.list().Records; len(got) > 0 || used != 0 {
			t.Errorf("%d old records remain, in %v bytes", len(got), used)
		}
		m.report(failing(0, 1))
		m.Want(http.StatusOK, "POST /v1/consumer/goodbye?consumerId=c", "")
		if got := m.list().Records; len(got) > 0 {
			t.Errorf("a former member reports %+v", got)
		}
	})
}

func TestLagStatusNamesABlockedPartition(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		m := start(t, 3)
		m.API = m.At(m.cluster.URL(1))
		statusAfter := func(d time.Duration, items ...string) string {
			for range d / (10 * time.Second) {
				m.report(items...)
				time.Sleep(10 * time.Second)
			}
			return m.Want(http.StatusOK, "GET /v1/groups/g/lag", "").Body
		}
		if got := statusAfter(20*time.Second, `{"topic":"t","partition":0,"offset":0,"elapsedMs":60000}`); !strings.Contains(got, `"status":"OK"`) {
			t.Errorf("a slow call got %s", got)
		}
		if got := statusAfter(20*time.Second, failing(0, 5)); !strings.Contains(got, "a record keeps failing") {
			t.Errorf("a failing record got %s", got)
		}
		const cause = "a record blocks the handler"
		if got := statusAfter(2*time.Minute, failing(0, 1)); !strings.Contains(got, cause) || strings.Contains(got, "KeyError") {
			t.Errorf("want the cause without the error, got %s", got)
		}
		if got := statusAfter(30 * time.Second); strings.Contains(got, cause) {
			t.Errorf("after the report has ended, got %s", got)
		}
	})
}

func TestSkipGivesUpExactlyOneRecord(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		m := start(t, 3)
		m.skip(http.StatusNoContent, 2, false) // the records before it are not committed
		m.Want(http.StatusConflict, "POST /v1/consumer/commit?consumerId=c&ack="+m.pollID, "")
		m.skip(http.StatusConflict, 4, false) // no longer delivered
		m.skip(http.StatusGone, 5, false)
		m.wantPoll(0, 1, 3, 4)
		m.skip(http.StatusNoContent, 0, false)
		m.wantPoll(1, 3, 4)
		for range 3 {
			m.skip(http.StatusConflict, 0, false)
			m.skip(http.StatusConflict, 2, true)
		}
		m.Want(http.StatusNoContent, "POST /v1/consumer/commit?consumerId=c&ack="+m.pollID, `{"check":true}`) // nothing was revoked

		for i := range 3 {
			m.cluster.Kill(i)
			m.cluster.Start(i)
			m.cluster.AwaitSettled()
		}
		m.Want(http.StatusOK, "PUT /v1/consumer/register?consumerId=c&group=g&topic=t&from=earliest&ackMode=explicit", "")
		m.wantPoll(1, 3, 4)
	})
}

func TestSkipRejectsMistakes(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		m := start(t, 1)
		m.Want(http.StatusBadRequest, "POST /v1/groups/g/skip", `{"topic":"t","partition":0}`)
		m.Want(http.StatusBadRequest, "POST /v1/groups/g/skip", `{"topic":"t","offset":0}`)
		m.Want(http.StatusNotFound, "POST /v1/groups/other/skip", `{"topic":"t","partition":0,"offset":0}`)
		m.Want(http.StatusOK, "PATCH /v1/groups/g/config", `{"maxDeliveries":0}`)
		m.skip(http.StatusBadRequest, 0, true)
		m.wantPoll(0, 1, 2, 3, 4)
	})
}

func TestDeadLettersDescribeTheFailure(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		m := start(t, 3)
		dead := func(offset int, header ...string) {
			body := fmt.Sprintf(`{"records":[{"topic":"t","partition":0,"offset":%d}],"dead":true,"reason":"bad"}`, offset)
			m.Want(http.StatusNoContent, "POST /v1/consumer/nack?consumerId=c&ack="+m.pollID, body, header...)
		}
		dead(2, "Nack-Attempts", "3", "Nack-Location", "app.py%3A9", "Skein-Worker", "pod") // each at another broker
		dead(3, "Nack-Attempts", "8")
		dead(4)
		m.report(failing(0, 10))
		m.skip(http.StatusNoContent, 0, true)
		m.skip(http.StatusConflict, 0, true)
		want := []string{"0 x10 KeyError app.py:12 pod/7", "2 x3 bad app.py:9 pod", "3 x8 bad  ", "4 x1 bad  "}
		if got := m.letters(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		m.skip(http.StatusConflict, 0, true)
		m.wantPoll(1)
	})
}
