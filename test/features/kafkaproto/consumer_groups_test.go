//go:build cluster

package kafkaproto

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// partitionOwners fails the test if two members own a partition at once.
type partitionOwners struct {
	t      *testing.T
	mu     sync.Mutex
	owners map[int32]*kgo.Client
}

func (o *partitionOwners) assigned(_ context.Context, cl *kgo.Client, topics map[string][]int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range topics["orders"] {
		if other := o.owners[p]; other != nil && other != cl {
			o.t.Errorf("partition %d has two owners", p)
		}
		o.owners[p] = cl
	}
}

func (o *partitionOwners) revoked(_ context.Context, cl *kgo.Client, topics map[string][]int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range topics["orders"] {
		if o.owners[p] == cl {
			delete(o.owners, p)
		}
	}
}

// TestGroupChangesProtocolWhileRunning restarts the members one at a time, to the consumer protocol
// and back. runningGroup checks that no committed record is consumed again.
func TestGroupChangesProtocolWhileRunning(t *testing.T) {
	g, o := newRunningGroup(t, 0), &partitionOwners{t: t, owners: map[int32]*kgo.Client{}}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "billing",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.heartbeat.interval.ms", Value: new("100")}},
	}}}).RequestWith(t.Context(), g.client())
	if err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatalf("configure the group: %+v, %v", resp, err)
	}
	add := func(opts ...kgo.Opt) {
		g.addMember(append(opts, kgo.OnPartitionsAssigned(o.assigned), kgo.OnPartitionsRevoked(o.revoked), kgo.OnPartitionsLost(o.revoked))...)
	}
	await := func(groupType string) (epoch uint64) {
		t.Helper()
		before := g.acknowledged()
		harness.Eventually(t, time.Minute, fmt.Sprintf("a balanced group of type %q that commits", groupType), func() bool {
			var d topology.GroupDetail
			resp, err := g.Live()[0].Do("GET", harness.AdminPort, "/v1/groups/billing", nil)
			if err != nil || json.Unmarshal([]byte(resp.Body), &d) != nil || d.Kafka == nil || len(d.Members) != len(g.members) {
				return false
			}
			done := d.Kafka.Type == groupType && d.Kafka.State == "Stable"
			for _, m := range d.Members {
				done = done && m.Partitions == groupPartitions/len(g.members)
			}
			for p, offset := range g.acknowledged() {
				done = done && offset > before[p]
			}
			epoch = d.Epoch
			return done && len(g.acknowledged()) == groupPartitions
		})
		return epoch
	}
	restartOldest := func(opts ...kgo.Opt) {
		g.members[0].Close()
		g.members = g.members[1:]
		add(opts...)
	}
	add()
	add(kgo.Balancers(kgo.CooperativeStickyBalancer()))
	await("")

	restartOldest(kgo.ServerSideBalancer())
	epoch := await("consumer")
	coordinator := int(g.admin.FindGroupCoordinators(t.Context(), "billing")["billing"].NodeID)
	g.Kill(coordinator)
	if after := await("consumer"); after != epoch {
		t.Errorf("the failover moved a stable group from epoch %d to %d", epoch, after)
	}
	restartOldest(kgo.ServerSideBalancer(), kgo.InstanceID("static"))
	await("consumer")

	restartOldest()
	await("consumer")
	restartOldest(kgo.InstanceID("static"))
	await("")
}
