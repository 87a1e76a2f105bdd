//go:build integration

package standby

import (
	"encoding/hex"
	"encoding/json"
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

// bulkTopic has the records that fill a standby.
const bulkTopic = "bulk"

// fillFrom shrinks the disks of a standby, and writes to its primary until the link finds them full.
// The disks differ, so they become full one after another, in any order.
func (s site) fillFrom(primary site, random *rand.Rand) {
	s.t.Helper()
	const keptFree = 512 << 10 // half of nodetest's reserve
	for i := range s.cluster.Size() {
		s.cluster.Machine(i).SetFreeSpace(keptFree + 200<<10 + random.Int64N(3)*60<<10)
	}
	value := make([]byte, 30<<10)
	for began := time.Now(); !s.isFull(); time.Sleep(500 * time.Millisecond) { // nodetest measures once a second
		if time.Since(began) > time.Minute {
			s.t.Fatalf("the standby is not full: %+v", s.link())
		}
		for i := range value {
			value[i] = byte(random.Uint32())
		}
		primary.produce(bulkTopic, hex.EncodeToString(value))
	}
}

func (s site) isFull() bool {
	return slices.ContainsFunc(s.link().Topics, func(t report.Topic) bool {
		p := t.Problem()
		return t.Name == bulkTopic && p != nil && strings.Contains(p.Problem, topology.ErrDiskFull.Error())
	})
}

func (s site) enlargeDisks() {
	for i := range s.cluster.Size() {
		s.cluster.Machine(i).SetFreeSpace(1 << 40)
	}
}

// awaitSpace fails the test unless a full standby gets a new record of its primary.
func (s site) awaitSpace(primary site, topic string) {
	s.t.Helper()
	primary.produce(topic, "new")
	const sites = 2 // retention makes a pass at each site first
	for range sites {
		if s.catchesUp() {
			return
		}
	}
	s.t.Fatalf("the standby has freed no space: %+v", s.link())
}

func (s site) setBulkRetention(d time.Duration) {
	s.Want(200, "PATCH /v1/topics/"+bulkTopic, fmt.Sprintf(`{"config":{"retentionMs":%d}}`, d.Milliseconds()))
}

// recoverFrom loses all disks but one, and follows the manual's steps for the loss of a majority.
func (s site) recoverFrom(survivor int) {
	s.t.Helper()
	s.recoverWithMargin(survivor, 0)
}

func (s site) recoverWithMargin(survivor int, margin topology.Offset) {
	s.t.Helper()
	c := s.cluster
	api := s.At(c.URL(survivor))
	view := nodetest.Decode[core.ClusterInfo](s.t, api.Want(200, "GET /v1/cluster", ""))
	lost := slices.DeleteFunc(view.Ranges[0].Generation.Replicas, func(r topology.Replica) bool { return int(r.Ordinal) == survivor })
	for _, r := range lost {
		c.Kill(int(r.Ordinal))
	}
	c.Network.Heal()
	time.Sleep(10 * time.Second) // until the survivor has noticed
	body, _ := json.Marshal(map[string]any{"lost": lost, "margin": margin})
	api.Want(200, "POST /v1/cluster/recover", string(body))
	c.AwaitReady()
	for _, r := range lost {
		c.ReplaceDisk(int(r.Ordinal))
	}
	c.AwaitReady()
}

// fullStandby runs a test with one broker at each site and with three. The standby has copied two jobs.
func fullStandby(t *testing.T, test func(primary, standby site)) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				primary := startPrimary(t, size)
				primary.createTopic(bulkTopic, 1)
				primary.addJobs("a", "b")
				standby := primary.startStandby(true)
				standby.awaitCopy()
				standby.fillFrom(primary, rand.New(rand.NewPCG(1, 0)))
				test(primary, standby)
			})
		})
	}
}

func TestRetentionFreesAFullStandby(t *testing.T) {
	integration.Simulation(t)
	fullStandby(t, func(primary, standby site) {
		standby.restart() // a full mirror must also be able to compare its last record
		primary.setBulkRetention(time.Second)
		standby.awaitSpace(primary, "jobs")
	})
}

// Meanwhile, the link copies all that needs no records.
func TestFullStandbyFailsOver(t *testing.T) {
	integration.Simulation(t)
	fullStandby(t, func(primary, standby site) {
		primary.createTopic("deleted", 1)
		primary.produce("uncopied", "lost")
		primary.Want(201, "PUT /v1/queues/late", `{"topics":["uncopied"]}`)
		primary.Want(201, "PUT /v1/schedules/late", `{"topic":"uncopied","value":1,"cron":"0 12 * * *"}`)
		standby.Want(200, "POST /v1/links/main/sync", "")
		primary.Want(204, "DELETE /v1/topics/deleted", "")
		nodetest.Await(standby.t, "the deletion", func() bool { return len(standby.link().Retired) == 1 })
		primary.kill()

		standby.open("failover", "{}")
		standby.work("a", "b")
		standby.Want(200, "GET /v1/queues/late", "")
		standby.Want(200, "GET /v1/schedules/late", "")
	})
}

func TestFullStandbyPromotesItsCompleteMirrors(t *testing.T) {
	integration.Simulation(t)
	fullStandby(t, func(primary, standby site) {
		primary.Want(204, "DELETE /v1/schedules/s", "")
		time.Sleep(15 * time.Second) // full leaders hand their ranges over, and a promotion waits for that
		standby.open("promote", `{"topics":["jobs"],"quiet":"0s"}`)
		standby.work("a", "b")
		standby.expect(200, "POST /v1/links/main/promote", `{"quiet":"0s"}`, topology.ErrDiskFull.Error())
	})
}

// The survivor misses the last record, which the mirror must fetch again.
func TestMirrorsResumeAfterARecovery(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 3)
		primary.addJobs("a")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		standby.cluster.Isolate(0)
		primary.enqueue("b", "")
		time.Sleep(15 * time.Second)

		standby.recoverFrom(0)
		standby.cluster.AwaitSettled() // a promotion waits for leaders that have just changed
		primary.enqueue("c", "")
		primary.Want(204, "DELETE /v1/schedules/s", "")
		standby.awaitCopy()
		standby.checkNoAlarm()
		standby.open("promote", `{"quiet":"0s"}`)
		standby.work("a", "b", "c")
	})
}

// The leader has given the last batch its offsets when both followers reject it.
func TestFailoverAfterFollowersFillUp(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic(bulkTopic, 12)
		primary.addJobs("a")
		c := nodetest.StartStandby(t, primary.cluster, 3, primary.linksFlag(true))
		standby := site{c.API(t), c, t}
		standby.awaitCopy()
		c.Machine(1).SetFreeSpace(520 << 10)
		c.Machine(2).SetFreeSpace(520 << 10)
		value := make([]byte, 20<<10)
		_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
		for p := range 12 {
			primary.Want(200, fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", bulkTopic, p), `"`+hex.EncodeToString(value)+`"`)
		}
		nodetest.Await(t, "the link to report the full disks", standby.isFull)
		time.Sleep(10 * time.Second) // the leader's pauses between attempts reach their limit
		primary.kill()

		standby.open("failover", "{}")
		standby.work("a")
	})
}
