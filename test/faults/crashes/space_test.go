//go:build faults

package crashes

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
)

const (
	spaceDiskMiB = 160
	recordBytes  = 256 << 10
	// shortRetention stands for a retention that has passed.
	shortRetention = `{"retentionMs":1000}`
)

// spaceUser writes to a broker on a small disk.
type spaceUser struct {
	*harness.Broker
	t *testing.T
}

// smallReserve leaves about as much of a small disk to records as the default does of a large one.
func smallReserve() map[string]string { return map[string]string{"SKEIN_RESERVE_BYTES": "4MiB"} }

func startOnSmallDisk(t *testing.T) (_ spaceUser, disk string) {
	disk = smallDisk(t, spaceDiskMiB)
	return spaceUser{harness.Start(t, harness.Options{Dir: filepath.Join(disk, "broker"), Env: smallReserve()}), t}, disk
}

func (u spaceUser) call(request, body string) harness.Response {
	u.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := u.Do(method, harness.AdminPort, path, []byte(body))
	if err != nil || r.Status >= 300 {
		u.t.Fatalf("%s: status %d: %s %v", request, r.Status, r.Body, err)
	}
	return r
}

// write sends an incompressible record. Its pace keeps the small disk from filling faster than a real one.
func (u spaceUser) write(topic string) harness.Response {
	u.t.Helper()
	time.Sleep(10 * time.Millisecond)
	value := make([]byte, recordBytes)
	rand.Read(value)
	r, err := u.Do("POST", harness.ProducePort, "/v1/topic/"+topic+"/messages", value, "Content-Type", "application/octet-stream")
	must(u.t, err)
	return r
}

func (u spaceUser) mustWrite(topic string, records int) {
	u.t.Helper()
	for i := range records {
		if r := u.write(topic); r.Status != http.StatusOK {
			u.t.Fatalf("write %d of %d to %s: status %d: %s", i+1, records, topic, r.Status, r.Body)
		}
	}
}

// writeUntilRejected calls process after each accepted record, and returns the rejection.
func (u spaceUser) writeUntilRejected(topic string, process func()) harness.Response {
	u.t.Helper()
	for range 2 * spaceDiskMiB << 20 / recordBytes {
		r := u.write(topic)
		if r.Status == http.StatusInsufficientStorage {
			return r
		}
		if r.Status != http.StatusOK {
			u.t.Fatalf("write to %s: status %d: %s", topic, r.Status, r.Body)
		}
		process()
	}
	u.t.Fatalf("%s has taken twice the size of the disk", topic)
	return harness.Response{}
}

func (u spaceUser) createQueue(queue, topic string) {
	u.CreateTopic(u.t, topic, 1, shortRetention)
	u.call("PUT /v1/queues/"+queue, fmt.Sprintf(`{"topics":[%q],"from":"earliest"}`, topic))
}

// settle receives a job, and sends a request such as "ack?" for it.
func (u spaceUser) settle(queue, topic, request string) {
	var jobs []struct{ Receipt string }
	must(u.t, json.Unmarshal([]byte(u.call("POST /v1/queues/"+queue+"/receive?maxRecords=1&wait=20s&topic="+topic, "").Body), &jobs))
	u.call("POST /v1/queues/"+queue+"/"+request+"receipt="+jobs[0].Receipt, "")
}

func (u spaceUser) size(topic string) (bytes int64) {
	for _, log := range u.Topic(u.t, topic).Logs {
		bytes += log.Bytes
	}
	return bytes
}

// troubles returns the text of each broker's troubles.
func (u spaceUser) troubles() (byBroker []string) {
	var cluster core.ClusterInfo
	must(u.t, json.Unmarshal([]byte(u.call("GET /v1/cluster", "").Body), &cluster))
	for _, b := range cluster.Brokers {
		var text strings.Builder
		for _, trouble := range b.Troubles {
			fmt.Fprintln(&text, trouble.What, trouble.Do)
		}
		byBroker = append(byBroker, text.String())
	}
	return byBroker
}

func (u spaceUser) awaitTrouble(broker int, parts ...string) {
	u.t.Helper()
	harness.Eventually(u.t, 20*time.Second, fmt.Sprintf("the status of broker %d has %q", broker, parts), func() bool {
		text := u.troubles()[broker]
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return false
			}
		}
		return true
	})
	u.t.Log(u.troubles()[broker])
}

func (u spaceUser) awaitWrites(topic string) {
	u.t.Helper()
	harness.Eventually(u.t, time.Minute, topic+" takes writes", func() bool { return u.write(topic).Status == http.StatusOK })
}

func (u spaceUser) awaitRetaining(queue string) {
	harness.Eventually(u.t, time.Minute, "retention waits for "+queue, func() bool {
		return strings.Contains(u.call("GET /v1/queues/"+queue, "").Body, `"retaining":true`)
	})
}

func TestOneShortDiskOfThreeStopsNoWrite(t *testing.T) {
	t.Parallel()
	const short = 1
	disks := []string{smallDisk(t, spaceDiskMiB), smallDisk(t, spaceDiskMiB), smallDisk(t, spaceDiskMiB)}
	c := harness.StartCluster(t, harness.ClusterOptions{Env: smallReserve(), Prepare: func(i int, o *harness.Options) {
		o.Dir = filepath.Join(disks[i], "broker")
	}})
	u := spaceUser{c.Broker(0), t}
	u.createQueue("mailer", "reminders")
	for range 3 {
		u.call("POST /v1/topic/reminders/messages?delay=365d", "1")
	}
	u.awaitRetaining("mailer")

	const fourPercent = spaceDiskMiB << 20 / 25
	must(t, os.WriteFile(filepath.Join(disks[short], "foreign"), make([]byte, free(t, disks[short])-fourPercent), 0o644))
	u.awaitTrouble(short, "disk space is short")
	u.mustWrite("reminders", 60) // which fills the short disk
	for broker, text := range u.troubles() {
		if broker != short && strings.Contains(text, "disk space") {
			t.Errorf("broker %d has room, but reports: %s", broker, text)
		}
	}
}

func TestDistantJobLeavesRoomForANeighborsBurst(t *testing.T) {
	t.Parallel()
	u, _ := startOnSmallDisk(t)
	u.createQueue("mailer", "reminders")
	u.CreateTopic(t, "events", 1, "")
	u.call("POST /v1/topic/reminders/messages?delay=365d", "1")
	u.awaitRetaining("mailer")

	// A real disk takes far longer to fill than records take to expire, so let those expire on the way.
	for range spaceDiskMiB << 20 * 55 / 100 / recordBytes {
		if u.write("reminders").Status == http.StatusOK {
			u.settle("mailer", "reminders", "ack?")
		}
	}
	harness.Eventually(t, 30*time.Second, "the queue's backlog is full", func() bool {
		return strings.Contains(u.call("GET /v1/queues/mailer", "").Body, `"backlogFull":true`)
	})
	rejection := u.writeUntilRejected("reminders", func() { u.settle("mailer", "reminders", "ack?") })
	if rejection.Header.Get("Skein-Reason") != "backlog-full" || strings.Contains(rejection.Body, "mailer") {
		t.Errorf("the rejection has the reason %q: %s", rejection.Header.Get("Skein-Reason"), rejection.Body)
	}

	u.mustWrite("events", spaceDiskMiB<<20/4/recordBytes)
	u.awaitTrouble(0, "reminders (", `queue "mailer"`, "broker topics retention reminders")
	u.call("POST /v1/queues/mailer/jobs/reminders:0:0/cancel", "")
	u.awaitWrites("reminders")
}

func TestDeadLettersAreStoppedAndNamed(t *testing.T) {
	readers := map[string]func(u spaceUser) (reject func()){
		"queue": func(u spaceUser) func() {
			u.createQueue("w", "orders")
			return func() { u.settle("w", "orders", "nack?dead=true&") }
		},
		"group": func(u spaceUser) func() {
			u.CreateTopic(u.t, "orders", 1, shortRetention)
			u.call("PUT /v1/consumer/register?consumerId=c&group=w&topic=orders&onNewGroup=startFromEarliest", "")
			u.call("PATCH /v1/groups/w/config", `{"maxDeliveries":1}`)
			ack := "none"
			return func() {
				poll := u.call("POST /v1/consumer/poll?consumerId=c&wait=20s&ack="+ack, "")
				ack = poll.Header.Get("Skein-Poll-Id")
				u.call("POST /v1/consumer/nack?consumerId=c", fmt.Sprintf(`{"ack":%q,"dead":true}`, ack))
			}
		},
	}
	for name, startReader := range readers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u, disk := startOnSmallDisk(t)
			u.CreateTopic(t, "payments", 1, "")
			reject := startReader(u)
			describe := "GET /v1/" + name + "s/w"
			isStuck := func() bool { return strings.Contains(u.call(describe, "").Body, "disk is full") }
			// A real disk takes far longer to fill than records take to expire, so let those expire on the way.
			for written := 0; !isStuck(); written++ {
				if written == spaceDiskMiB<<20/recordBytes {
					t.Fatal("no dead letter was rejected")
				}
				const nearlyShortBytes = spaceDiskMiB << 20 / 8
				if free(t, disk) < nearlyShortBytes {
					harness.Eventually(t, time.Minute, "the records of orders expire", func() bool {
						return u.size("orders") < 16*recordBytes || isStuck()
					})
				}
				u.mustWrite("orders", 1)
				reject()
			}
			// The disk must stay short when the rest of orders expires.
			must(t, os.WriteFile(filepath.Join(disk, "foreign"), make([]byte, 24*recordBytes), 0o644))
			u.mustWrite("orders", 4)
			u.mustWrite("payments", 8)
			u.call("POST /v1/"+name+"s/w/dead-letters/discard?all=true", "") // which frees nothing
			u.awaitTrouble(0, "largest topics are dlq.w (", "no retention limit", "Producers of dlq.w get 507", "broker topics config dlq.w --retention")

			fill(t, filepath.Join(disk, "foreign"))
			u.awaitTrouble(0, "its disk is full", "largest topics are dlq.w (")
			u.call("PATCH /v1/topics/dlq.w", `{"config":`+shortRetention+`}`)
			u.awaitWrites("orders")
			harness.Eventually(t, time.Minute, "no letter is stuck", func() bool { return !isStuck() })
		})
	}
}

func TestLoadTestStopsOnlyItself(t *testing.T) {
	t.Parallel()
	u, disk := startOnSmallDisk(t)
	u.CreateTopic(t, "production", 1, "")
	u.CreateTopic(t, "staging", 3, "")
	u.mustWrite("production", 40)

	rejection := u.writeUntilRejected("staging", func() {})
	if strings.Contains(rejection.Body, "production") {
		t.Errorf("the producer learns of another topic: %s", rejection.Body)
	}
	const tenthAndReserve = spaceDiskMiB<<20/10 + 1<<20
	if left := free(t, disk); left > tenthAndReserve {
		t.Errorf("records within their retention were rejected with %d MiB free", left>>20)
	}
	for range 16 {
		u.write("staging") // the load test keeps trying
		u.mustWrite("production", 1)
	}

	u.awaitTrouble(0, "largest topics are staging (", "retention 7d", "Producers of staging get 507")
	if size := u.Metric(t, "skein_topic_stored_bytes"); int64(size) != u.size("staging")+u.size("production") {
		t.Errorf("the metric has %v bytes for both topics", size)
	}
	u.call("DELETE /v1/topics/staging", "")
	harness.Eventually(t, time.Minute, "the status is clear", func() bool { return u.troubles()[0] == "" })
}
