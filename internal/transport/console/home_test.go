package console_test

import (
	"encoding/json"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestHomeSaysWhatItCouldNotCheck(t *testing.T) {
	t.Parallel()
	page := visit(t, nodetest.Start(t, "--lag-refresh=0s")).want("GET /ui/", 200, "lag-refresh is 0")
	if strings.Contains(page, "Nothing needs attention") {
		t.Error("the page claims that all is well without a lag monitor")
	}
}

func TestRedeliverAllSendsOnlyReviewedLetters(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"]}`, nil)
	b.Add("t", 0, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")})
	v := visit(t, b)
	awaitHome := func(text string) {
		nodetest.Await(t, text, func() bool { return strings.Contains(v.want("GET /ui/", 200, ""), text) })
	}
	fail := func() {
		var jobs []struct{ Receipt string }
		if b.Do("POST /v1/queues/q/receive?topic=t&maxRecords=1&wait=10s", "", &jobs); len(jobs) != 1 {
			t.Fatalf("received %v, want one job", jobs)
		}
		body, _ := json.Marshal(map[string]any{"receipts": []string{jobs[0].Receipt}, "dead": true})
		b.Do("POST /v1/queues/q/nack", string(body), nil)
	}
	const all = "POST /ui/group/dead-letters?group=q all="
	fail()
	fail()
	awaitHome("2 not redelivered")
	cursor := regexp.MustCompile(`name="reviewed" value="(.*?)"`).FindStringSubmatch(v.want(all, 200, "receive again: 2."))[1]
	confirmed := all + "&confirmed=&reviewed=" + url.QueryEscape(cursor)
	v.want(confirmed, 200, "All reviewed dead letters")
	if strings.Contains(v.want("GET /ui/", 200, ""), "not redelivered") {
		t.Error("redelivered letters still need attention")
	}
	fail()
	awaitHome("1 not redelivered")
	v.want(confirmed, 200, "No dead letters are left")

	b.Do("DELETE /v1/topics/t", "", nil)
	v.want(all+"&confirmed=", 404, "redelivered only 0 of 1")
}
