package node_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The two brokers admit each other, and so store the base level. A link would take their empty export
// for the deletion of every topic.
func TestEmptyBrokersThatMeetHaveNotJoined(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		for i := range 3 {
			c.Kill(i)
		}
		c.ReplaceDisk(1)
		c.ReplaceDisk(2)
		time.Sleep(10 * time.Second)
		c.API(t).At(c.URL(1)).Want(http.StatusServiceUnavailable, "POST /v1/standby/export", `{"part":"topics"}`)
	})
}
