//go:build integration

package standby

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// The primary is the model: after random housekeeping and a failover, both sites must show the same
// objects, and deliver the same jobs. If the primary returns from a snapshot first, the standby must
// alert, and keep the state that the primary had before. It may add later records and topics.
// The standby's disks also fill up, and it may lose two of three.
func TestFailoverGivesThePrimarysState(t *testing.T) {
	integration.Simulation(t)
	sizes := [][2]int{{3, 3}, {1, 1}, {1, 3}, {1, 1}, {3, 1}, {1, 1}} // of the primary and the standby
	for _, seed := range seeds.Range(1, 1) {
		size := sizes[seed%uint64(len(sizes))]
		t.Run(fmt.Sprintf("seed=%d,brokers=%d+%d", seed, size[0], size[1]), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) { startWorld(t, seed, size[0], size[1]).run() })
		})
	}
}

// Few names make recreations frequent.
var (
	modelTopics    = []string{"t0", "t1", "t2"}
	modelQueues    = []string{"q0", "q1", "q2"}
	modelSchedules = []string{"s0", "s1"}
	modelSQSQueues = []string{"plain", "ordered.fifo"}
)

// world is a primary with its standby.
type world struct {
	t                *testing.T
	random           *rand.Rand
	primary, standby site
	groups           *kadm.Client // of the primary
	isCut            bool
	isRolledBack     bool
	serial           int // of the last value
	changes          []func()
}

func startWorld(t *testing.T, seed uint64, primarySize, standbySize int) *world {
	// The link connects from nodetest.ClientHost, so the test needs an address that no cut affects.
	c := nodetest.StartCluster(t, primarySize, "--default-partitions=1")
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		return c.Network.Dial(ctx, "127.0.2.1", addr)
	}
	c.HTTP = &http.Client{Transport: &http.Transport{DialContext: dial}}
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), primary: site{c.API(t), c, t}}
	w.groups = kadm.NewClient(c.Kafka(kgo.Dialer(dial)))
	w.primary.createTopic("permanent", 1) // a link without topics has nothing to fail over
	w.primary.createTopic(bulkTopic, 1+w.random.IntN(2))
	standby := nodetest.StartStandby(t, c, standbySize, w.primary.linksFlag(true))
	w.standby = site{standby.API(t), standby, t}
	return w
}

func (w *world) run() {
	const rounds, changesPerRound = 8, 12
	w.changes = []func(){
		w.createTopic, w.changeTopic, w.deleteTopic, w.recreateTopic,
		w.putQueue, w.putQueue, w.deleteQueue, w.putSchedule, w.deleteSchedule,
		w.createSQSQueue, w.changeSQSQueue, w.deleteSQSQueue, w.recreateSQSQueue,
		w.produce, w.produce, w.produce, w.work, w.work, w.commit, w.sendMessages, w.deleteMessage,
	}
	for range 3 {
		w.createTopic()
		w.putQueue()
		w.putSchedule()
		w.createSQSQueue()
		w.produce()
		w.sendMessages()
	}
	w.standby.Want(200, "POST /v1/links/main/sync", "")
	snapshotRound := pick(w, []int{-1, w.random.IntN(rounds), rounds - 1}) // the last leaves few signs
	diskRound := w.random.IntN(rounds)
	var restore func()
	for round := range rounds {
		w.change(changesPerRound)
		pick(w, []func(){w.cut, w.heal, w.heal, w.heal, w.restartStandby, w.restartPrimary})()
		if round == diskRound {
			pick(w, []func(){w.freeStandby, w.recoverStandby})()
		}
		if round == snapshotRound {
			w.t.Log("take a snapshot")
			w.heal()
			restore = w.primary.snapshot()
			w.leaveSign()
		}
		w.pause()
	}
	w.heal()
	if !w.standby.catchesUp() {
		w.t.Errorf("the link has not caught up: %s", w.standby.Want(200, "GET /v1/links", "").Body)
	}
	if w.random.IntN(2) == 0 {
		w.fillStandby()
	}
	w.standby.checkNoAlarm()
	w.primary.cluster.Network.Down(nodetest.ClientHost)
	w.isCut = true
	want := w.primary.state(w.groups)
	if restore != nil {
		w.rollBack(restore)
	}
	w.standby.open("failover", "{}")

	got := w.standby.state(kadm.NewClient(w.standby.cluster.Kafka()))
	w.t.Log("the primary has", want)
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, object := range slices.Sorted(maps.Keys(all)) {
		isNewTopic := w.isRolledBack && want[object] == "" && strings.HasPrefix(object, "topic ")
		if got[object] != want[object] && !isNewTopic {
			w.t.Errorf("%s:\nstandby: %s\nprimary: %s", object, got[object], want[object])
		}
	}
}

func pick[T any](w *world, list []T) T { return list[w.random.IntN(len(list))] }

func (w *world) change(times int) {
	for range times {
		pick(w, w.changes)()
	}
}

func (w *world) pause() { time.Sleep(time.Duration(w.random.IntN(6000)) * time.Millisecond) }

// leaveSign makes one change by which a standby can tell a rollback, and some that may show nothing.
func (w *world) leaveSign() {
	pick(w, []func(){
		func() { w.produceTo("permanent") },
		func() { w.createNamedTopic("late") },
		w.recreateSQSQueue,
	})()
	pick(w, []func(){w.work, w.putQueue, w.putSchedule, w.deleteMessage})()
}

// rollBack lets the primary return from its snapshot, and go on from there. The standby may first see
// it when it has passed the mirrors' offsets.
func (w *world) rollBack(restore func()) {
	w.t.Log("roll the primary back")
	w.isRolledBack = true
	isAway := w.random.IntN(2) == 0
	if isAway {
		w.standby.kill()
	}
	w.heal()
	restore()
	w.change(6)
	w.produceTo("permanent")
	w.produceTo(pick(w, []string{"permanent", "late"}))
	if isAway {
		w.standby.restart()
	}
	pick(w, []func(){w.cut, w.pause, w.restartStandby})()
	w.change(4)
	w.heal()
	for began := time.Now(); !w.standby.isAlerting() && time.Since(began) < 30*time.Second; {
		time.Sleep(time.Second)
	}
	w.standby.checkAlarm()
	pick(w, []func(){w.pause, w.restartStandby})()
	time.Sleep(6 * time.Second) // for one more sync, and one more copy of progress
}

func (w *world) cut() {
	w.isCut = true
	c := w.primary.cluster
	if w.random.IntN(2) == 0 {
		w.t.Log("reset the link")
		c.Network.Down(nodetest.ClientHost)
		return
	}
	w.t.Log("silence the link")
	for i := range c.Size() {
		c.Network.Cut(nodetest.ClientHost, c.Host(i))
	}
}

func (w *world) heal() {
	if w.isCut {
		w.t.Log("heal the link")
		w.primary.cluster.Network.Heal()
		w.primary.cluster.Network.Up(nodetest.ClientHost)
	}
	w.isCut = false
}

// restartStandby kills one broker. The others go on for a while without it.
func (w *world) restartStandby() {
	c := w.standby.cluster
	i := w.random.IntN(c.Size())
	w.t.Log("restart broker", i, "of the standby")
	if !w.isRolledBack {
		w.standby.checkNoAlarm() // the log ends with the broker
	}
	c.Kill(i)
	pick(w, []func(){w.recreateTopic, w.recreateSQSQueue})()
	time.Sleep(time.Duration(w.random.IntN(4*c.Size())) * time.Second)
	c.Start(i)
	c.AwaitReady()
}

func (w *world) fillStandby() {
	w.t.Log("fill the standby")
	w.heal()
	w.standby.awaitCopy() // nodetest would measure a backlog too late, and let it overrun the reserve
	w.standby.fillFrom(w.primary, w.random)
}

// freeStandby fills the standby, and lowers the retention at the primary.
func (w *world) freeStandby() {
	w.fillStandby()
	w.change(4)
	pick(w, []func(){w.pause, w.restartStandby})()
	w.primary.setBulkRetention(time.Second)
	w.standby.awaitSpace(w.primary, "permanent")
	w.primary.setBulkRetention(24 * time.Hour)
	w.standby.enlargeDisks()
}

// recoverStandby loses a majority of the standby's disks. The survivor may have missed the last changes.
func (w *world) recoverStandby() {
	c := w.standby.cluster
	if c.Size() == 1 {
		w.freeStandby()
		return
	}
	survivor := w.random.IntN(c.Size())
	w.t.Log("recover the standby from broker", survivor)
	c.AwaitSettled() // a mirror does not fetch the records again that are missing below its end
	if w.random.IntN(2) == 0 {
		c.Isolate(survivor)
	}
	w.change(4)
	w.pause()
	w.standby.checkNoAlarm()
	w.standby.recoverFrom(survivor)
}

// restartPrimary kills one broker, whose ranges fail over if there are others.
func (w *world) restartPrimary() {
	c := w.primary.cluster
	i := w.random.IntN(c.Size())
	w.t.Log("restart broker", i, "of the primary")
	w.heal() // the cluster checks its brokers from the link's address
	c.Kill(i)
	w.pause()
	c.Start(i)
	c.AwaitSettled()
}

// request sends a change to the primary, which may reject it because of the objects that exist.
func (w *world) request(request, body string) nodetest.Response {
	w.t.Helper()
	r := w.primary.Do(request, body)
	w.t.Log(request, body, r.Status)
	if r.Status >= 300 && r.Status != 404 && r.Status != 409 {
		w.t.Fatal(r.Body)
	}
	return r
}

// callSQS is like request. It returns an empty response after a rejection.
func (w *world) callSQS(operation string, request sqstest.Request) *sqstest.Response {
	w.t.Helper()
	response, err := w.primary.SQS(operation, request)
	w.t.Log(operation, request, err)
	if err != nil && sqstest.CodeOf(err) == "" {
		w.t.Fatal(err)
	}
	if err != nil {
		return new(sqstest.Response)
	}
	return response
}

func (w *world) nextValue() string {
	w.serial++
	if w.isRolledBack {
		return fmt.Sprintf("later-%d", w.serial) // which valuePattern ignores
	}
	return fmt.Sprintf("value-%d", w.serial)
}

func (w *world) createTopic() { w.createNamedTopic(pick(w, modelTopics)) }

func (w *world) createNamedTopic(name string) {
	w.request("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, name, 1+w.random.IntN(2)))
}

func (w *world) changeTopic() {
	retention := fmt.Sprintf(`{"config":{"retentionMs":%d}}`, (1+w.random.IntN(9))*86_400_000)
	w.request("PATCH /v1/topics/"+pick(w, modelTopics), pick(w, []string{retention, `{"partitions":3}`}))
}

func (w *world) deleteTopic() {
	names := append([]string{"dlq." + pick(w, modelQueues)}, modelTopics...)
	w.request("DELETE /v1/topics/"+pick(w, names), "")
}

func (w *world) recreateTopic() {
	name := pick(w, modelTopics)
	w.request("DELETE /v1/topics/"+name, "")
	w.createNamedTopic(name)
	w.produceTo(name)
}

// putQueue creates a queue, or changes its settings and topics.
func (w *world) putQueue() {
	topics := slices.Compact([]string{pick(w, modelTopics), pick(w, modelTopics)})
	body := fmt.Sprintf(`{"topics":["%s"],"lease":"1h","from":%q,"maxDeliveries":%d}`,
		strings.Join(topics, `","`), pick(w, []string{"earliest", "earliest", "latest"}), 5+w.random.IntN(5))
	path := "/v1/queues/" + pick(w, modelQueues)
	if w.request("PUT "+path, body).Status == 409 {
		// A repeated "latest" would not count for a new topic (Q16), so name a time that is new.
		time.Sleep(time.Millisecond)
		now := strconv.Quote(time.Now().Format(time.RFC3339Nano))
		w.request("PATCH "+path, strings.Replace(body, `"latest"`, now, 1))
	}
}

func (w *world) deleteQueue() { w.request("DELETE /v1/queues/"+pick(w, modelQueues), "") }

// putSchedule creates or replaces a schedule, which does not fire within the test.
func (w *world) putSchedule() {
	body := fmt.Sprintf(`{"topic":%q,"value":%q,"cron":"0 12 * * *"}`, pick(w, modelTopics), w.nextValue())
	w.request("PUT /v1/schedules/"+pick(w, modelSchedules), body)
}

func (w *world) deleteSchedule() { w.request("DELETE /v1/schedules/"+pick(w, modelSchedules), "") }

func (w *world) createSQSQueue() { w.createNamedSQSQueue(pick(w, modelSQSQueues)) }

func (w *world) createNamedSQSQueue(name string) {
	attributes := map[string]string{}
	if strings.HasSuffix(name, ".fifo") {
		attributes["FifoQueue"] = "true"
	}
	w.callSQS("CreateQueue", sqstest.Request{"QueueName": name, "Attributes": attributes})
}

func (w *world) changeSQSQueue() {
	name := pick(w, modelSQSQueues)
	if w.random.IntN(3) == 0 {
		w.callSQS("PurgeQueue", sqstest.Request{"QueueUrl": name})
		return
	}
	attributes := map[string]string{"VisibilityTimeout": fmt.Sprint(600 + w.random.IntN(600))}
	w.callSQS("SetQueueAttributes", sqstest.Request{"QueueUrl": name, "Attributes": attributes})
}

func (w *world) deleteSQSQueue() {
	w.callSQS("DeleteQueue", sqstest.Request{"QueueUrl": pick(w, modelSQSQueues)})
}

func (w *world) recreateSQSQueue() {
	name := pick(w, modelSQSQueues)
	w.callSQS("DeleteQueue", sqstest.Request{"QueueUrl": name})
	w.createNamedSQSQueue(name)
	w.sendMessagesTo(name)
}

func (w *world) sendMessages() { w.sendMessagesTo(pick(w, modelSQSQueues)) }

func (w *world) sendMessagesTo(queue string) {
	for range 1 + w.random.IntN(3) {
		value := w.nextValue()
		request := sqstest.Request{"QueueUrl": queue, "MessageBody": value}
		if strings.HasSuffix(queue, ".fifo") {
			request["MessageGroupId"] = value
			request["MessageDeduplicationId"] = value
		}
		w.callSQS("SendMessage", request)
	}
}

func (w *world) deleteMessage() {
	name := pick(w, modelSQSQueues)
	for _, m := range w.callSQS("ReceiveMessage", sqstest.Request{"QueueUrl": name}).Messages {
		w.callSQS("DeleteMessage", sqstest.Request{"QueueUrl": name, "ReceiptHandle": m.ReceiptHandle})
	}
}

func (w *world) produce() { w.produceTo(pick(w, modelTopics)) }

// produceTo also creates a missing topic.
func (w *world) produceTo(topic string) {
	for range 1 + w.random.IntN(4) {
		value := w.nextValue()
		delay := pick(w, []string{"", "", "", "&delay=1h"})
		if w.isRolledBack {
			delay = "" // the counts cannot tell later jobs apart
		}
		w.request("POST /v1/topic/"+topic+"/messages?partitionKey="+value+delay, `"`+value+`"`)
	}
}

// work leaves no job leased, because a failover would run that again.
func (w *world) work() {
	queue := "POST /v1/queues/" + pick(w, modelQueues)
	r := w.request(queue+"/receive?maxRecords=3&wait=100ms&create=false&topic="+pick(w, modelTopics), "")
	if r.Status != 200 {
		return
	}
	for _, j := range nodetest.Decode[[]job](w.t, r) {
		actions := []string{"/ack?", "/ack?", "/nack?delay=1h&", "/nack?dead=true&"}
		if w.isRolledBack {
			actions = actions[:3] // a dead letter would be a later record with an earlier value
		}
		w.request(queue+pick(w, actions)+"receipt="+j.Receipt, "")
	}
}

// commit moves a Kafka group to the last record of a partition. At the end, it would skip the margin.
func (w *world) commit() {
	r := w.request("GET /v1/topics/"+pick(w, modelTopics), "")
	if r.Status != 200 {
		return
	}
	topic := nodetest.Decode[core.TopicInfo](w.t, r)
	end := int64(topic.Logs[0].HighWatermark)
	if end == 0 {
		return
	}
	var offsets kadm.Offsets
	offsets.AddOffset(topic.Name, 0, end-1, -1)
	err := w.groups.CommitAllOffsets(w.t.Context(), "app", offsets)
	if err != nil {
		w.t.Fatal(err)
	}
}

var valuePattern = regexp.MustCompile(`value-\d+`)

// state describes each object of a site, and leases all its ready jobs. It omits the queues and schedules
// that have no topic, which a link does not copy.
func (s site) state(groups *kadm.Client) map[string]string {
	state := map[string]string{}
	exists := func(topic string) bool { return state["topic "+topic] != "" }
	list := nodetest.Decode[struct{ Topics []core.TopicInfo }](s.t, s.Want(200, "GET /v1/topics", ""))
	for _, t := range list.Topics {
		if strings.HasPrefix(t.Name, "__deleted.") {
			continue
		}
		var values [][]string
		for p := range t.Partitions {
			records := s.Do(fmt.Sprintf("GET /v1/topic/%s/partitions/%d/records?offset=0", t.Name, p), "").Body
			values = append(values, valuePattern.FindAllString(records, -1))
		}
		state["topic "+t.Name] = fmt.Sprint("retention ", *t.EffectiveConfig.RetentionMS, ", records ", values)
	}
	for _, schedule := range nodetest.Decode[topology.ScheduleList](s.t, s.Want(200, "GET /v1/schedules", "")).Schedules {
		if exists(schedule.Topic) || s.isStandby() {
			state["schedule "+schedule.Name] = fmt.Sprintf("%s to %s at %s", schedule.Value, schedule.Topic, schedule.NextRun)
		}
	}
	for _, name := range slices.Concat(modelQueues, modelSQSQueues) {
		if s.Do("GET /v1/queues/"+name, "").Status == 404 {
			continue
		}
		q := s.queue(name)
		topics := slices.DeleteFunc(slices.Clone(q.Topics), func(topic string) bool { return !exists(topic) })
		if len(topics) == 0 && !s.isStandby() {
			continue
		}
		state["queue "+name] = fmt.Sprintf("%s on %v, %+v", q.ID, q.Topics, q.QueueSettings)
		state["ready jobs of "+name] = fmt.Sprint(s.leaseAll(name, topics))
		q = s.queue(name)
		state["counts of "+name] = fmt.Sprintf("%d delayed, %d acked, %d dead, %d canceled", q.Delayed, q.Acked, q.Dead, q.Canceled)
	}
	offsets, err := groups.FetchOffsets(s.t.Context(), "app")
	if err != nil {
		s.t.Fatal(err)
	}
	offsets.Each(func(o kadm.OffsetResponse) { state["offset in "+o.Topic] = fmt.Sprint(o.At) })
	return state
}

func (s site) isStandby() bool { return s.cluster.Broker(0).Settings.LinksFile != "" }

// leaseAll returns the values of a queue's ready jobs.
func (s site) leaseAll(queue string, topics []string) (values []string) {
	for _, topic := range topics {
		request := fmt.Sprintf("POST /v1/queues/%s/receive?topic=%s&maxRecords=100&wait=300ms&create=false", queue, topic)
		for r := s.Do(request, ""); r.Status != 204; r = s.Do(request, "") {
			if r.Status != 200 {
				s.t.Fatalf("%s: %s", request, r.Body)
			}
			values = append(values, valuePattern.FindAllString(r.Body, -1)...)
		}
	}
	slices.Sort(values)
	return values
}
