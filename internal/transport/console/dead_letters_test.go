//go:build integration || console

package console_test

import (
	"fmt"
	"regexp"
	"sync"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestRetryThatIsSentTwiceReportsEachJobOnce(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 8)
	work(t, b, 8, "nack?dead=true")
	const letters = "/ui/queue/dead-letters?queue=q"
	v.await(letters, "All errors (8)")
	retry := v.review(letters, "do=retry-all", "retries 8 dead letters")
	discard := v.review(letters, "do=discard-all", "discards 8 dead letters")
	var clicks sync.WaitGroup
	var pages [2]string
	for i := range pages {
		clicks.Go(func() { pages[i] = visit(t, b).want(retry, 200, "") })
	}
	clicks.Wait()
	reported := 0
	for _, count := range regexp.MustCompile(`Retried (\d) job`).FindAllStringSubmatch(pages[0]+pages[1], -1) {
		reported += int(count[1][0] - '0')
	}
	if reported != 8 {
		t.Errorf("the two results report %d retried jobs, want 8", reported)
	}
	v.want(retry, 200, "Another request has retried 8 dead letters")
	v.want(discard, 200, "Another request has retried 8 dead letters")
}

func TestGroupLettersAreRedeliveredOnceOrDiscarded(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Create("dlq.g", 1)
	for offset := range 3 {
		b.Add("t", 0, client.Record{Value: []byte("v")})
		letter := client.Record{Value: fmt.Append(nil, "job-", offset)}
		for name, value := range map[string]any{"group": "g", "topic": "t", "partition": 0, "offset": offset} {
			letter.Headers = append(letter.Headers, client.Header{Name: "skein-dlq-" + name, Value: fmt.Append(nil, value)})
		}
		b.Add("dlq.g", 0, letter)
	}
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"latest"}`, nil)
	v := visit(t, b)
	const letters = "/ui/group/dead-letters?group=g"
	v.want("GET "+letters, 200, `href="/ui/topic?from=offset&offset=1&partition=0&topic=dlq.g">t:0:1<`)
	v.want("GET /ui/group/dead-letters?group=typo", 404, "typo")

	firstTab := v.review(letters, "do=retry&selected=t:0:0", "redelivers 1 dead letter (t:0:0)")
	secondTab := v.review(letters, "do=retry&selected=t:0:0", "redelivers 1 dead letter")
	v.want(firstTab, 200, "Scheduled 1 record for redelivery")
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"earliest"}`, nil) // which replaces the redelivery
	v.want(secondTab, 200, "Another request has retried 1 dead letter")
	v.want(v.review(letters, "do=discard&selected=t:0:1", "discards 1 dead letter"), 200, "Discarded 1 dead letter")
	if retries := b.Group("g").Partitions[0].Retries; retries != 0 {
		t.Errorf("the second tab or the discard has redelivered %d records", retries)
	}
	if open, _ := v.collect(letters, listedJob); len(open) != 1 || open[0] != "2" {
		t.Errorf("the open letters are %v, want only the last", open)
	}
}
