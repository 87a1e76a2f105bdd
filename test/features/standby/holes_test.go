//go:build integration

package standby

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	bulkRecords = 100
	promoteBulk = `{"topics":["bulk"],"quiet":"0s"}`
)

// copyingStandby runs a test on a standby in which the returned broker leads bulkTopic. That broker has
// a new disk, and needs many minutes to copy the topic's history.
func copyingStandby(t *testing.T, test func(primary, standby site, leader int)) {
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic(bulkTopic, 1)
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, 10<<10)
		for range bulkRecords {
			_, _ = random.Read(value) // it never fails
			primary.produce(bulkTopic, hex.EncodeToString(value))
		}
		flag := editLinks(t, primary.linksFlag(true), "jobs: true", "jobs: true, read-only: true") // or a recovery alone is a problem
		c := nodetest.StartStandby(t, primary.cluster, 3, flag)
		standby := site{c.API(t), c, t}
		standby.awaitCopy()
		c.AwaitSettled()

		leader := standby.bulkLeader()
		c.ReplaceDisk(leader, "--repair-rate=1KiB")
		c.AwaitReady()
		nodetest.AwaitWithin(t, 2*time.Minute, "the broker to lead again", func() bool { return standby.bulkLeader() == leader })
		primary.produce(bulkTopic, "last")
		standby.awaitCopy()
		test(primary, standby, leader)
	})
}

func (s site) bulkLeader() int {
	topic := nodetest.Decode[core.TopicInfo](s.t, s.Want(200, "GET /v1/topics/"+bulkTopic, ""))
	view := nodetest.Decode[core.ClusterInfo](s.t, s.Want(200, "GET /v1/cluster", ""))
	i := slices.IndexFunc(view.Ranges, func(r topology.RangeStatus) bool { return r.Generation.Contains(topic.PartitionToken(0)) })
	return int(view.Ranges[i].Generation.Leader)
}

func (s site) bulkMirror() report.Partition {
	for _, t := range s.link().Topics {
		if t.Name == bulkTopic && len(t.Partitions) > 0 {
			return t.Partitions[0]
		}
	}
	return report.Partition{}
}

// awaitHole waits until the link reports lost records. No promotion may succeed meanwhile.
func (s site) awaitHole() {
	s.t.Helper()
	nodetest.AwaitWithin(s.t, 2*time.Minute, "a promotion to fail for good", func() bool {
		r := s.Do("POST /v1/links/main/promote", promoteBulk)
		if r.Status != 200 {
			return false
		}
		outcome := nodetest.Decode[[]report.Outcome](s.t, r)[0]
		if outcome.Problem == "" {
			s.t.Fatal("promoted a mirror that lacks records")
		}
		return outcome.Failed
	})
	s.cluster.AwaitSettled() // the new disks end all generations, before or after repair has given up
	nodetest.Await(s.t, "the status and the metric to show the hole", func() bool {
		p := s.bulkMirror()
		namesOffsets := strings.Contains(p.Problem, "this cluster has lost records between offsets ")
		isCounted := s.cluster.Broker(s.bulkLeader()).Metric(`skein_link_failed_partitions{link="main"}`) == 1
		return p.Failed && !p.HasStopped() && namesOffsets && strings.Contains(p.Problem, "delete the mirror") && isCounted
	})
	s.checkNoAlarm()
}

func TestLeaderThatCopiesHistoryIsPromoted(t *testing.T) {
	integration.Simulation(t)
	copyingStandby(t, func(_, standby site, _ int) {
		standby.open("promote", promoteBulk)
	})
}

func TestMirrorWithAHoleFollowsAndFailsOver(t *testing.T) {
	integration.Simulation(t)
	copyingStandby(t, func(primary, standby site, leader int) {
		standby.recoverFrom(leader)
		standby.awaitHole()
		primary.produce(bulkTopic, "later")
		standby.awaitCopy()
		standby.expect(200, fmt.Sprintf("GET /v1/topic/bulk/partitions/0/records?offset=%d", bulkRecords+1), "", "later")
		standby.expect(200, "GET /v1/links", "", "topic bulk: records that this cluster has lost")

		primary.kill()
		standby.expect(200, "POST /v1/links/main/failover", "{}", fmt.Sprintf(`"sourceEnd":%d`, bulkRecords+2))
		standby.produce(bulkTopic, "open")
	})
}

func TestHoleInAMirrorEnds(t *testing.T) {
	integration.Simulation(t)
	for name, remedy := range map[string]func(primary, standby site){
		"retention": func(primary, _ site) { primary.setBulkRetention(time.Second) },
		"deletion":  func(_, standby site) { standby.Want(204, "DELETE /v1/topics/"+bulkTopic, "") },
	} {
		t.Run(name, func(t *testing.T) {
			copyingStandby(t, func(primary, standby site, leader int) {
				standby.recoverFrom(leader)
				standby.awaitHole()
				remedy(primary, standby)
				nodetest.AwaitWithin(standby.t, 2*time.Minute, "the problem to end", func() bool {
					p := standby.bulkMirror()
					return p.Problem == "" && p.End == bulkRecords+1
				})
				standby.awaitCopy()
				standby.open("promote", promoteBulk)
			})
		})
	}
}
