//go:build cluster

package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Brokers 0 and 3 are neighbours on the ring, so two ranges lose their quorum with them.
//
//ci:gate
func TestPartialGroupListHasAWarning(t *testing.T) {
	t.Parallel()
	const queues, warning = 20, "some groups or queues may be missing"
	c := start(t, harness.ClusterOptions{Size: 6})
	b := c.Broker(4)
	for i := range queues {
		b.Must(t, http.StatusCreated, "PUT", harness.AdminPort, fmt.Sprint("/v1/queues/queue-", i), fmt.Sprintf(`{"from":"earliest","topics":[%q]}`, topic))
	}
	complete := func() bool {
		out, ok := command(t, b, "groups", "list")
		listed, warned := strings.Count(out, "queue-"), strings.Contains(out, warning)
		if !ok || listed == 0 || listed < queues && !warned {
			t.Fatalf("%d of %d queues are listed:\n%s", listed, queues, out)
		}
		return !warned
	}
	harness.Eventually(t, time.Minute, "the list is complete", complete)
	b.Must(t, http.StatusOK, "GET", harness.AdminPort, "/v1/topics", "") // catches up with the topic metadata

	c.Kill(0, 3)
	if complete() {
		t.Error("the list has no warning")
	}
	statuses := map[string]int{
		"/ui/": http.StatusOK, "/ui/topics": http.StatusOK, "/ui/groups": http.StatusServiceUnavailable, "/ui/queues": http.StatusServiceUnavailable,
	}
	for path, status := range statuses {
		page := b.Must(t, status, "GET", harness.AdminPort, path, "").Body
		listsQueues := path == "/ui/topics" || path == "/ui/queues"
		if !strings.Contains(page, warning) || (listsQueues && !strings.Contains(page, "queue-")) {
			t.Errorf("%s lacks the warning or the readable queues:\n%s", path, page)
		}
	}

	c.Start(t, 0)
	c.Start(t, 3)
	harness.Eventually(t, time.Minute, "the list is complete again", complete)
}

func TestHomePageShowsAnOutageAfterARestart(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{})
	c.Kill(0, 1, 2)
	b := c.Start(t, 0)
	harness.Eventually(t, time.Minute, "the broker responds", func() bool {
		out, _ := command(t, b, "cluster", "verify", "--quick", "--wait", "0")
		return strings.Contains(out, "rejecting writes")
	})
	page := b.Must(t, http.StatusOK, "GET", harness.AdminPort, "/ui/", "").Body
	for _, want := range []string{"3 of 3 ranges", "has not caught up with the topic metadata"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}
