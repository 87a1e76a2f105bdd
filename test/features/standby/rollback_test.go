//go:build integration

package standby

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

const rollbackAlarm = "went back in time"

// snapshot copies the data directories of the stopped cluster. restore can be called once.
func (s site) snapshot() (restore func()) {
	copies := s.t.TempDir()
	whileStopped := func(change func(dataDir, copyDir string) error) {
		s.kill()
		for i := range s.cluster.Size() {
			s.cluster.Stop(i)
			err := change(s.cluster.DataDir(i), filepath.Join(copies, fmt.Sprint(i)))
			if err != nil {
				s.t.Fatal(err)
			}
		}
		for i := range s.cluster.Size() {
			s.cluster.Start(i)
		}
		s.cluster.AwaitSettled()
	}
	whileStopped(func(dataDir, copyDir string) error { return os.CopyFS(copyDir, os.DirFS(dataDir)) })
	return func() {
		whileStopped(func(dataDir, copyDir string) error {
			if err := os.RemoveAll(dataDir); err != nil {
				return err
			}
			return os.Rename(copyDir, dataDir)
		})
	}
}

// isAlerting reports whether the status names a rollback, and the alert SkeinLinkFailed has its metric.
func (s site) isAlerting() bool {
	hasProblems := func(b *nodetest.Broker) bool { return b.Metric(`skein_link_sync_problems{link="main"}`) > 0 }
	isNamed := strings.Contains(fmt.Sprint(s.link().Sync.Problems), rollbackAlarm)
	return isNamed && slices.ContainsFunc(s.cluster.Running(), hasProblems)
}

func (s site) checkAlarm() {
	s.t.Helper()
	if !s.isAlerting() {
		s.t.Errorf("the standby has not noticed the rollback: %q", s.link().Sync.Problems)
	}
}

func (s site) checkNoAlarm() {
	s.t.Helper()
	for _, b := range s.cluster.Running() {
		if strings.Contains(b.Log(), rollbackAlarm) {
			s.t.Errorf("broker %d of the standby has raised a false alarm", b.Ordinal())
		}
	}
}

func (s site) produce(topic string, values ...string) {
	for _, value := range values {
		s.Want(200, "POST /v1/topic/"+topic+"/messages", `"`+value+`"`)
	}
}

// The topic "jobs" never shows the rollback itself, but must keep its records, progress and definitions.
// New records and topics still arrive.
func TestOneSignProtectsTheWholeLink(t *testing.T) {
	integration.Simulation(t)
	nothing := func(site) {}
	for name, c := range map[string]struct {
		afterSnapshot, afterRollback func(primary site)
	}{
		"one lost record": {func(s site) { s.produce("other", "lost") }, nothing},
		"replaced records": {func(s site) { s.produce("other", "lost", "lost") },
			func(s site) { s.produce("other", "new", "new", "new") }},
		"a later topic":                 {func(s site) { s.createTopic("late", 1) }, nothing},
		"a later topic is created anew": {func(s site) { s.produce("late", "lost") }, func(s site) { s.produce("late", "new") }},
		"a later partition":             {func(s site) { s.Want(200, "PATCH /v1/topics/other", `{"partitions":2}`) }, nothing},
		"a deleted topic is back": {func(s site) {
			s.Want(204, "DELETE /v1/topics/other", "")
			s.createTopic("other", 1)
		}, nothing},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				primary := startPrimary(t, 1)
				primary.createTopic("other", 1)
				primary.createTopic("kept", 1)
				primary.addJobs("finished")
				restore := primary.snapshot()
				primary.work("finished")
				primary.Want(201, "PUT /v1/schedules/later", `{"topic":"jobs","value":1,"cron":"0 12 * * *"}`)
				c.afterSnapshot(primary)
				standby := primary.startStandby(true)
				standby.awaitCopy()

				restore()
				c.afterRollback(primary)
				primary.enqueue("foreign", "")
				primary.createTopic("foreign", 1)
				primary.Want(204, "DELETE /v1/topics/kept", "")
				time.Sleep(12 * time.Second)
				standby.checkAlarm()
				standby.restart()
				time.Sleep(40 * time.Second)
				standby.checkAlarm()

				standby.open("failover", "{}")
				standby.work("foreign")
				standby.Want(200, "GET /v1/schedules/later", "")
				standby.Want(200, "GET /v1/topics/kept", "")
				standby.Want(200, "GET /v1/topics/foreign", "")
				if retired := standby.link().Retired; len(retired) > 0 {
					t.Errorf("the standby has retired %+v", retired)
				}
			})
		})
	}
}

// The link pauses for its rate limit while the primary is down, so no fetch fails.
func TestRollbackBetweenTwoFetches(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic(bulkTopic, 1)
		primary.addJobs("finished")
		restore := primary.snapshot()
		primary.work("finished")
		primary.enqueue("lost", "")
		flag := editLinks(t, primary.linksFlag(true), "jobs: true", "jobs: true, rate-limit: 1KiB")
		c := nodetest.StartStandby(t, primary.cluster, 1, flag)
		standby := site{c.API(t), c, t}
		standby.awaitCopy()

		value := make([]byte, 30<<10)
		_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
		primary.produce(bulkTopic, hex.EncodeToString(value))
		time.Sleep(time.Second)
		primary.kill()
		time.Sleep(time.Second)
		restore()
		nodetest.AwaitWithin(t, 2*time.Minute, "the alarm", standby.isAlerting)

		standby.open("failover", "{}")
		standby.work("lost")
	})
}

// editLinks replaces text in the file of a flag from linksFlag, and returns that flag.
func editLinks(t *testing.T, flag, from, to string) string {
	file := strings.TrimPrefix(flag, "--links-file=")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	err = os.WriteFile(file, []byte(strings.Replace(string(text), from, to, 1)), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	return flag
}

func TestRollbackKeepsARecreatedSQSQueue(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		call := func(s site, operation string, request sqstest.Request) *sqstest.Response {
			t.Helper()
			response, err := s.SQS(operation, request)
			if err != nil {
				t.Fatalf("%s: %v", operation, err)
			}
			return response
		}
		fill := func(body string) {
			call(primary, "CreateQueue", sqstest.Request{"QueueName": "orders"})
			call(primary, "SendMessage", sqstest.Request{"QueueUrl": "orders", "MessageBody": body})
		}
		fill("deleted")
		standby := primary.startStandby(true)
		restore := primary.snapshot()
		call(primary, "DeleteQueue", sqstest.Request{"QueueUrl": "orders"})
		fill("current")
		standby.awaitCopy()

		restore()
		time.Sleep(15 * time.Second)
		standby.checkAlarm()
		standby.open("failover", "{}")
		got := call(standby, "ReceiveMessage", sqstest.Request{"QueueUrl": "orders", "MaxNumberOfMessages": 10}).Messages
		if len(got) != 1 || got[0].Body != "current" {
			t.Errorf("received %+v", got)
		}
	})
}

func TestLinkResumesWithoutTheMirrorsThatAreAhead(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.createTopic("opened", 1)
		primary.addJobs("old")
		restore := primary.snapshot()
		primary.produce("other", "lost")
		primary.produce("late", "lost")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		standby.open("failover", `{"topics":["opened"]}`) // before the rollback, so it hides no sign
		restore()
		primary.enqueue("new", "")

		for _, topic := range []string{"other", "late"} {
			time.Sleep(12 * time.Second)
			standby.checkAlarm()
			standby.Want(204, "DELETE /v1/topics/"+topic, "")
		}
		standby.awaitCopy()
		standby.open("failover", "{}")
		standby.work("new", "old")
	})
}

// After a failover of the one topic with the sign, the others must keep their progress and get new records.
func TestPartialFailoverKeepsTheAlarm(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.addJobs("finished")
		restore := primary.snapshot()
		primary.work("finished")
		primary.produce("other", "lost")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		restore()
		time.Sleep(12 * time.Second)

		standby.open("failover", `{"topics":["other"]}`)
		primary.enqueue("new", "")
		time.Sleep(12 * time.Second)
		standby.open("failover", "{}")
		standby.work("new")
	})
}

func TestRollbackDoesNotReviveARetiredTopic(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.produce("deleted", "old")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		restore := primary.snapshot()
		primary.produce("late", "lost")
		primary.Want(204, "DELETE /v1/topics/deleted", "")
		standby.awaitCopy()

		restore()
		time.Sleep(15 * time.Second)
		standby.checkAlarm()
		standby.Want(404, "GET /v1/topics/deleted", "")
	})
}

// Without http-servers, the standby cannot tell why the topic "other" is missing.
func TestUncomparedMirrorHoldsUpNoRecordsOrTopics(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.createTopic("live", 1)
		standby := primary.startStandby(true)
		standby.awaitCopy()
		standby.kill()
		primary.Want(204, "DELETE /v1/topics/other", "")
		primary.createTopic("fresh", 1)
		primary.produce("live", "arrived")

		closedPort := "http://" + primary.cluster.Host(0) + ":9259"
		standby.restart(editLinks(t, primary.linksFlag(true), primary.cluster.URL(0), closedPort))
		time.Sleep(3 * time.Second)
		standby.expect(200, "GET /v1/topic/live/partitions/0/records?offset=0", "", "arrived")
		time.Sleep(15 * time.Second)
		standby.Want(200, "GET /v1/topics/fresh", "")
	})
}

// The standby restarts after these changes, so that it must judge them all at once.
func TestHousekeepingIsNoRollback(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.addJobs("before")
		primary.Want(201, "POST /v1/topics", `{"name":"expiring","partitions":1,"config":{"retentionMs":10000}}`)
		primary.Want(201, "POST /v1/topics", `{"name":"compacted","partitions":1,"config":{"cleanupPolicy":"compact","segmentMs":10000}}`)
		write := func() {
			primary.produce("expiring", "value")
			primary.Want(200, "POST /v1/topic/compacted/messages?partitionKey=k", "1")
		}
		write()
		primary.produce("restored", "a", "b", "c")
		primary.produce("churned", "a")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		standby.kill()

		primary.Want(204, "DELETE /v1/topics/restored", "")
		primary.restoreEmpty("restored")
		for range 100 { // enough for a snapshot of the topic log, which drops tombstones
			primary.Want(204, "DELETE /v1/topics/churned", "")
			primary.createTopic("churned", 1)
		}
		primary.restart()
		for range 4 {
			write()
			time.Sleep(30 * time.Second)
		}
		primary.cluster.Scale(3)
		primary.cluster.AwaitSettled()
		primary.enqueue("after", "")

		standby.restart()
		standby.awaitCopy()
		standby.checkNoAlarm()
		if retired := standby.link().Retired; len(retired) != 2 {
			t.Errorf("the standby has retired %+v", retired)
		}
		standby.open("failover", "{}")
		standby.work("after", "before")
	})
}

// restoreEmpty restores a topic as "broker restore" does, from a backup that has none of its records.
func (s site) restoreEmpty(topic string) {
	const document = `{"source":"cuts/a","document":{"topics":[{"name":%q,"id":%q,"partitions":1,"config":{}}]}}`
	s.Want(200, "POST /v1/restore/metadata", fmt.Sprintf(document, topic, uuid.New()), "Content-Type", "application/json")
	id := nodetest.Decode[topology.Topic](s.t, s.Want(200, "GET /v1/topics/"+topic, "")).ID
	s.Want(204, "POST /v1/restore/topics/"+topic+"/finish", fmt.Sprintf(`{"topicId":%q,"ends":[0]}`, id), "Content-Type", "application/json")
}
