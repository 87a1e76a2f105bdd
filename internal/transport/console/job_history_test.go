//go:build integration || console

package console_test

import (
	"slices"
	"strings"
	"testing"
)

func TestRecentJobsComeNewestFirst(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 60)
	work(t, b, 54, "ack?")
	work(t, b, 1, "nack?reason=busy&location=mail.py:3")
	newestFirst := numbers(0, 55)
	slices.Reverse(newestFirst)
	for query, want := range map[string][]string{
		"state=recent":           newestFirst,
		"state=recent&q=mail.py": {"54"},
		"q=job-5&everywhere=":    append([]string{"5"}, numbers(50, 60)...),
	} {
		got, _ := v.collect("/ui/queue/jobs?queue=q&"+query, listedJob)
		if !slices.Equal(got, want) {
			t.Errorf("%s lists %v, want %v", query, got, want)
		}
	}
}

func TestStaffCanLookButNotChange(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	admin := visit(t, b)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"retryDelay":"1h"}`, nil)
	for _, result := range []string{"nack?", "nack?dead=true"} {
		admin.want("POST /ui/topic/produce?topic=t value=payload", 200, "Record produced")
		work(t, b, 1, result+"&reason=busy&location=mail.py:3")
	}
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"group","name":"q","operation":"describe"}]}`, nil)
	v.want("POST /ui/sign-in?next=/ui/queues user=ann&password=pw", 200, "queue=q")
	v.want("GET /ui/queue?queue=q", 200, "omits the topics that you may not describe")

	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"t","operation":"read"}]}`, nil)
	v.want("GET /ui/queue?queue=q", 200, "2 failures in all")
	for _, path := range []string{"jobs?", "jobs?state=recent&", "jobs?state=dead&", "job?id=t:0:0&", "job?id=t:0:1&", "failures?"} {
		page := v.want("GET /ui/queue/"+path+"queue=q", 200, "mail.py:3")
		if strings.Contains(page, `name="do"`) {
			t.Errorf("%s offers an action", path)
		}
	}
	for _, change := range []string{"?queue=q do=purge", "/job?queue=q do=cancel&selected=t:0:0", "/job?queue=q do=rerun&selected=t:0:1"} {
		v.want("POST /ui/queue"+change+"&confirmed=", 403, "User:ann needs")
	}
}
