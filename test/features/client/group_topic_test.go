//go:build integration

package client

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestGroupDropsTheTopicThatItHasLeft(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		nodetest.Bubble(t, func(t *testing.T) {
			c := nodetest.StartCluster(t, brokers)
			api := c.API(t)
			for _, topic := range []string{"former", "current"} {
				c.Broker(0).Create(topic, 3)
				c.Broker(0).Add(topic, 0, client.Record{Value: []byte("1")})
				api.Want(200, "POST /v1/groups/g/seek", fmt.Sprintf(`{"topic":%q,"to":"earliest"}`, topic))
			}
			c.Broker(0).Join("g", "member", "current")
			wantLag := func(want int) {
				t.Helper()
				status := nodetest.Decode[struct{ Lag int }](t, api.Want(200, "GET /v1/groups/g/lag", ""))
				if status.Lag != want {
					t.Errorf("%d brokers: the lag is %d, want %d", brokers, status.Lag, want)
				}
			}
			wantLag(2)

			api.Want(409, "DELETE /v1/groups/g/topics/current", "")
			api.Want(204, "DELETE /v1/groups/g/topics/former", "")
			api.Want(404, "DELETE /v1/groups/g/topics/former", "")
			time.Sleep(time.Minute)
			wantLag(1)
		})
	}
}
