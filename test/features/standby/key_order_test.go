//go:build integration

package standby

import (
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestMirrorKeepsKeyOrderAndBoundaries(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.Want(201, "POST /v1/topics", `{"name":"t","partitions":1,"config":{"keepKeyOrder":true}}`)
		grow := func(s site, body string) topology.Topic {
			s.Want(200, "POST /v1/topic/t/messages?partition=0", "1")
			return nodetest.Decode[topology.Topic](t, s.Want(200, "PATCH /v1/topics/t", body))
		}
		grow(primary, `{"partitions":2}`)
		standby := primary.startStandby(true)
		standby.Want(200, "POST /v1/links/main/sync", "")
		source := grow(primary, `{"partitions":3}`)
		standby.Want(200, "POST /v1/links/main/sync", "")
		standby.awaitCopy()
		primary.kill()
		standby.open("failover", "{}")

		copied := grow(standby, `{"partitions":4}`)
		if got := copied.Boundaries(); len(got) != 3 || !reflect.DeepEqual(got[:2], source.Boundaries()) {
			t.Errorf("the boundaries are %v, want %v and one more", got, source.Boundaries())
		}
	})
}
