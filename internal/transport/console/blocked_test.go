//go:build integration || console

package console_test

import (
	"strings"
	"testing"
)

func TestBlockedRecordIsShownToReadersAndSkipped(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Create("orders", 1)
	b.Do("POST /v1/topic/orders/messages?split=array", "[1,2]", nil)
	b.Join("billing", "m", "orders")
	b.Do("POST /v1/consumer/heartbeat?consumerId=m", `{"blocked":[{"topic":"orders","partition":0,"offset":0,"attempts":4,"error":"no card 4242","location":"app.py:12"}]}`, nil)
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"orders","operation":"describe"},
		{"principal":"ann","resource":"group","name":"billing","operation":"read"}]}`, nil)

	const skip = "POST /ui/group/skip?group=billing topic=orders&partition=0&offset=0&do=skip"
	v.want("POST /ui/sign-in?next=/ui/groups user=ann&password=pw", 200, "Consumer groups")
	if page := v.want("GET /ui/group?group=billing", 200, "orders"); strings.Contains(page, "4242") {
		t.Error("a user who may not read the topic sees the error")
	}
	v.want(skip+"&confirmed=", 403, "User:ann needs")

	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"orders","operation":"read"}]}`, nil)
	for _, text := range []string{"no card 4242", "app.py:12", "4 attempts", "127.0.0.1"} {
		v.want("GET /ui/group?group=billing", 200, text)
	}
	v.want(skip, 200, "gives up 1 record: offset 0")
	deadLetter := v.review("/ui/group/skip?group=billing", "topic=orders&partition=0&offset=0&do=dead-letter", "becomes a dead letter")
	v.want(strings.Replace(skip, "offset=0", "offset=1", 1), 400, "blocked at 1 record from offset 0")
	v.want(strings.Replace(skip, "offset=0", "offset=2", 1), 400, "the partition ends before offset 2")
	v.want(skip+"&confirmed=", 200, "Skipped the record at offset 0")
	if page := v.want("GET /ui/group?group=billing", 200, "restart the member"); strings.Contains(page, "/ui/group/skip") {
		t.Error("a skipped record can be skipped again")
	}
	v.want(deadLetter, 409, "nor written a dead letter")
	v.want(skip, 409, "already passed offset 0")
	if got := b.Committed("billing", "orders", 0); got != 1 {
		t.Errorf("the committed offset is %d, want 1", got)
	}
}
