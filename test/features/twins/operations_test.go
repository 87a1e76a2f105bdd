//go:build integration

package twins

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// feature is the objects that a program declares at its start, and its operations on them.
type feature struct {
	declarations []action
	operations   []action
	staysBehind  bool // the standby's link does not copy it
}

var (
	readerFeatures = []feature{groupFeature, queueFeature, kafkaGroupFeature}
	otherFeatures  = []feature{kafkaWriterFeature, sqsFeature, scheduleFeature, accountFeature, schemaFeature}
)

// stopClients precedes a move to another cluster, which has no members and no open transactions.
var stopClients = action{draw: func(g *generator) step {
	topics := slices.Clone(g.topics)
	g.serial += 2
	last := []record{{Key: kafkaKeyPrefix, Value: g.serial - 1}, {Key: kafkaKeyPrefix, Value: g.serial}}
	return does(func(w *twin) {
		for _, group := range slices.Sorted(maps.Keys(w.members)) {
			w.leave(group)
		}
		newKafkaMember("orders").commitPositions(w)
		w.deleteKafkaGroupWithoutOffsets()
		w.commitOpenTransaction()
		// A restore turns the markers at the end of a log into a margin, which is no lag.
		for _, t := range topics {
			w.produce(w.kafka(), *t, last)
		}
	}, "stop all consumers, commit the open transaction, and produce %v", last)
}}

// resumeReaders follows a failover. Each reader must get exactly what it would have got without one.
var resumeReaders = action{draw: func(g *generator) step {
	groups := slices.Clone(g.groups[:min(2, len(g.groups))]) // later entries repeat those
	queues := slices.Clone(g.queues)
	h := handler{fates: []fate{succeed}}
	return does(func(w *twin) {
		for _, group := range groups {
			w.consume(group, h)
		}
		for _, q := range queues {
			w.work(q, h)
		}
		if w.history[createSQS] {
			w.receiveMessages(standardQueue, h)
			w.receiveMessages(fifoQueue, h)
		}
		if w.hasKafkaOffsets() {
			w.consumeWithKafka("orders", h)
		}
	}, "resume all consumers and workers")
}}

// Topics

// The names of the operations that other steps depend on.
const (
	recreate    = "recreate a topic"
	compactOnce = "compact"
	expire      = "let records expire"
	deleteSome  = "delete records"
)

var topicFeature = feature{
	declarations: []action{{"create topics", 1, createTopics}},
	operations: []action{
		{"write", 4, write},
		{"write without keys", 1, writeWithoutKeys},
		{"write idempotently", 2, writeIdempotently},
		{"write in a transaction", 1, writeInTransaction},
		{growTopic, 2, addPartitions},
		{"configure a topic", 1, configureTopic},
		{expire, 1, expireRecords},
		{recreate, 1, recreateTopic},
	},
}

func (g *generator) topic() *topic { return pick(g, g.topics...) }

func createTopics(g *generator) step {
	var created []topic
	for _, name := range []string{"orders", "events"}[:pick(g, 1, 1, 2)] {
		t := topic{name, 2 + g.IntN(3), pick(g, "murmur2", "murmur2", "crc32", "ring"), !g.oneIn(3)}
		g.topics = append(g.topics, &t)
		created = append(created, t)
	}
	return does(func(w *twin) {
		for _, t := range created {
			w.createTopic(t)
		}
	}, "create the topics %+v", created)
}

// transactionSweep is how long a leader may still count the open transactions of a deleted topic.
const transactionSweep = 30 * time.Second

func recreateTopic(g *generator) step {
	t := *g.topic()
	return does(func(w *twin) {
		w.call("DELETE /v1/topics/"+t.name, "")
		w.createTopic(t)
		if w.transaction != nil {
			w.growTopics() // or the topic's last update would be later in one twin
			time.Sleep(transactionSweep)
		}
		w.startTimer() // its readers notice in the background
	}, "delete and create the topic %+v", t)
}

const growTopic = "add partitions"

func addPartitions(g *generator) step {
	t := g.topic()
	if t.partitions > 6 {
		return write(g)
	}
	t.partitions += 1 + g.IntN(2)
	request := "PATCH /v1/topics/" + t.name
	body := fmt.Sprintf(`{"partitions":%d}`, t.partitions)
	dryRun := fmt.Sprintf(`{"partitions":%d,"dryRun":true}`, t.partitions)
	return does(func(w *twin) {
		w.cancelLongWaits(request, dryRun)
		w.call(request, body)
	}, "%s %s", request, body)
}

var longWait = regexp.MustCompile(`would stop queue "([^"]+)".* job (\S+),`)

// cancelLongWaits cancels each job that the dry run of a growth names (Q18).
func (w *twin) cancelLongWaits(request, dryRun string) {
	canceled := map[string]bool{}
	for {
		detail := parse(w.send(request, dryRun).Body).get("detail").text()
		named := longWait.FindStringSubmatch(detail)
		if named == nil {
			return
		}
		cancel := fmt.Sprintf("POST /v1/queues/%s/jobs/%s/cancel", named[1], named[2])
		if canceled[cancel] {
			w.t.Fatalf("a canceled job prevents a growth: %s", detail)
		}
		canceled[cancel] = true
		w.change(cancel, "")
	}
}

func configureTopic(g *generator) step {
	config := pick(g,
		`"maxRecordBytes":5000`, `"maxRecordBytes":null`, `"segmentBytes":"1Mi"`, `"retainUnsettled":true`, `"retainUnsettled":false`,
		`"retentionBytes":"1Gi"`, `"retentionMs":"30d"`, `"deleteRetentionMs":"2d"`,
	)
	return calls(`PATCH /v1/topics/%s {"config":{%s}}`, g.topic().name, config)
}

// expireRecords lets retention delete all records of a topic. Where a partial deletion ends would
// depend on the segments.
func expireRecords(g *generator) step {
	if g.move != "" { // the warning about a loss stays with the cluster that had it
		return write(g)
	}
	name := g.topic().name
	return does(func(w *twin) {
		w.countGaps(name)
		w.configureBriefly(name, `{"retentionMs":1000,"retainUnsettled":false}`, `{"retentionMs":null}`)
		w.commitOpenTransaction()
	}, "let the records of %s expire", name)
}

// countGaps precedes a deletion. It adds up the offsets of a topic that hold no committed record.
func (w *twin) countGaps(topic string) {
	for _, log := range w.get("/v1/topics/" + topic).get("logs").list() {
		partition := log.get("partition").number()
		offset := log.get("start").number()
		end := parse(cmp.Or(log.get("stableOffset").text(), log.get("highWatermark").text())).number()
		gaps := end - offset
		for offset < end {
			page := w.get(fmt.Sprintf("/v1/topic/%s/partitions/%d/records?offset=%d", topic, partition, offset))
			gaps -= len(page.get("records").list())
			offset = max(offset+1, page.get("next").number())
		}
		w.gaps[fmt.Sprint(topic, " ", partition)] += gaps
	}
}

// compact runs one pass. The time of a later one would depend on the segments.
func compact(g *generator) step {
	if g.queues != nil { // the manual rules out jobs in a compacted topic
		return write(g)
	}
	if g.move == restoreBackup && g.restores == 0 { // a backup can have values that compaction has removed
		return write(g)
	}
	name := g.topic().name
	return does(func(w *twin) {
		const now = `{"cleanupPolicy":"compact,delete","segmentMs":1000,"minCompactionLagMs":0}`
		w.configureBriefly(name, now, `{"segmentMs":null,"minCompactionLagMs":"1d"}`)
	}, "compact %s", name)
}

// retentionPasses is how many passes a deletion can take: a new broker confirms its catalog, saves
// idempotency keys, and deletes.
const retentionPasses = 3

// configureBriefly gives a topic a config for long enough that all brokers have acted on it.
func (w *twin) configureBriefly(topic, config, reset string) {
	w.call("PATCH /v1/topics/"+topic, `{"config":`+config+"}")
	time.Sleep(retentionPasses*data.RetainInterval + 3*time.Second)
	w.call("PATCH /v1/topics/"+topic, `{"config":`+reset+"}")
}

// Writers

// record is a JSON record. Its value is unique in the program.
type record struct {
	Topic   string            `json:"topic,omitempty"`
	Key     string            `json:"key,omitempty"`
	Value   int               `json:"value"`
	Headers map[string]string `json:"headers,omitempty"`
}

// records draws a few records. An empty prefix leaves them without keys.
func (g *generator) records(keyPrefix string) []record {
	records := make([]record, 1+g.IntN(10))
	for i := range records {
		g.serial++
		records[i].Value = g.serial
		records[i].Headers = map[string]string{"type": pick(g, "a", "a", "a", "b")}
		if keyPrefix != "" {
			records[i].Key = fmt.Sprint(keyPrefix, g.IntN(12))
		}
	}
	return records
}

func (r record) String() string { return fmt.Sprintf("%s=%d", r.Key, r.Value) }

func write(g *generator) step {
	return g.writeTo(g.topic().name+"/messages?", g.records("k"))
}

// writeWithoutKeys names the partition, because the broker is free to choose any.
func writeWithoutKeys(g *generator) step {
	t := g.topic()
	return g.writeTo(fmt.Sprintf("%s/messages?partition=%d", t.name, g.IntN(t.partitions)), g.records(""))
}

func (g *generator) writeTo(target string, records []record) step {
	return does(func(w *twin) { w.write("POST /v1/topic/"+target, records) }, "write to %s %v", target, records)
}

// write notes where each record is stored.
func (w *twin) write(request string, records []record) {
	if strings.Contains(request, "delay="+soon.String()) {
		defer w.startTimer()
	}
	for batch := range slices.Chunk(records, w.batchSize) {
		body, header := w.frame(batch)
		r := w.send(request, body, append(header, "Accept", "application/json")...)
		for i, stored := range parse(r.Body).list() {
			w.facts.noteJSON(fmt.Sprintf("written [%v]", batch[i]), stored.v)
		}
		w.facts.note("written HTTP-status", r.Status)
	}
}

// writeIdempotently writes new records, or repeats an earlier request. The repetition can have other records.
func writeIdempotently(g *generator) step {
	if len(g.repeatable) > 0 && g.oneIn(2) {
		return pick(g, g.repeatable...)
	}
	records := g.records("k")
	key := fmt.Sprint("request-", g.serial)
	header := []string{"Idempotency-Key", key, "Content-Type", jsonRecords, "Accept", "application/json"}
	name := g.topic().name
	hasKeyInBody := g.oneIn(2)
	request := func() step {
		if hasKeyInBody {
			return calls(`POST /v1/topic/%s/writes [{"idempotencyKey":%q,"record":%s}]`, name, key, encode(records[0]))
		}
		return callsWith(header, "POST /v1/topic/%s/messages %s", name, encode(records))
	}
	s := request()
	g.serial++
	records[0].Value = g.serial
	g.repeatable = append(g.repeatable, s, s, request())
	return s
}

func writeInTransaction(g *generator) step {
	records := g.records("k")
	for i := range records {
		records[i].Topic = g.topic().name
	}
	header := []string{"Idempotency-Key", fmt.Sprint("transaction-", g.serial)}
	s := callsWith(header, "POST /v1/transactions %s", encode(records))
	g.repeatable = append(g.repeatable, s)
	return s
}

// Consumer groups

var groupFeature = feature{
	declarations: []action{{"start a group", 1, startGroup}},
	operations: []action{
		{"consume", 4, consume},
		{"stop a group", 1, stopGroup},
		{"start another group", 1, startGroup},
		{"seek a group", 1, seekGroup},
		{"configure a group", 1, configureGroup},
		{redeliverOne, 1, redeliver},
		{"delete a group", 1, deleteGroup},
		{compactOnce, 1, compact},
	},
}

func (g *generator) group() reader { return pick(g, g.groups...) }

func startGroup(g *generator) step {
	group := reader{fmt.Sprint("group-", len(g.groups)%2), g.topics[len(g.groups)%2%len(g.topics)], true}
	g.groups = append(g.groups, group)
	from := pick(g, "earliest", "earliest", "latest")
	stops := g.oneIn(2)
	isFirstStart := len(g.groups) <= 2
	return does(func(w *twin) {
		m := w.join(group, from)
		// A poll would pass the expired or aborted records of whichever partition it reads first.
		if isFirstStart && !w.history[abortedTransaction] {
			w.send("POST /v1/consumer/poll?ack=none&maxRecords=1&wait=100ms&"+m.id(), "")
		}
		if stops {
			w.leave(group.name)
		}
	}, "start %s on %s from %s, and stop it: %t", group.name, group.topic.name, from, stops)
}

func consume(g *generator) step {
	group := g.group()
	h := pick(g, g.handler(retrySoon, retryLater, die), g.handler(hang))
	return does(func(w *twin) { w.consume(group, h) }, "consume as %s with %v", group.name, h)
}

func stopGroup(g *generator) step {
	name := g.group().name
	return does(func(w *twin) { w.leave(name) }, "stop %s", name)
}

func seekGroup(g *generator) step { return g.seek(g.group()) }

func (g *generator) seek(r reader) step {
	to := pick(g, `"earliest"`, `"latest"`, `"offset","offset":1`)
	return seek(r, to)
}

// seek notes the first record that each partition would have delivered, in place of its offset. A
// poll may or may not have passed the aborted records before it.
func seek(r reader, to string) step {
	request := "POST /v1/groups/" + r.name + "/seek"
	body := fmt.Sprintf(`{"topic":%q,"force":true,"to":%s}`, r.topic.name, to)
	return does(func(w *twin) {
		for _, p := range w.call(request, body).get("positions").list() {
			partition := p.get("partition").number()
			key := fmt.Sprintf("%s .positions[%s %d].from", request, r.topic.name, partition)
			if from := p.get("from"); from.v != nil {
				w.facts.note(key, fmt.Sprint("before ", w.nextRecord(r.topic.name, partition, from.number())))
			}
		}
	}, "%s %s", request, body)
}

func configureGroup(g *generator) step {
	config := pick(g, `"maxDeliveries":1`, `"maxDeliveries":null`, `"retryDelayMax":"3h"`, `"deadLetterTopic":"dlq.shared"`)
	return calls("PATCH /v1/groups/%s/config {%s}", g.group().name, config)
}

const redeliverOne = "redeliver"

func redeliver(g *generator) step {
	group := g.group()
	return redeliverFirst(group, g.IntN(group.topic.partitions))
}

func redeliverFirst(group reader, partition int) step {
	const format = `POST /v1/groups/%s/redeliver {"topic":%q,"partition":%d,"offset":0}`
	return calls(format, group.name, group.topic.name, partition)
}

func deleteGroup(g *generator) step {
	group := g.group()
	path := "/v1/groups/" + group.name + pick(g, "", "/topics/"+group.topic.name)
	return does(func(w *twin) {
		w.leave(group.name)
		w.call("DELETE "+path, "")
		if len(w.cluster.Running()) < w.cluster.Size() {
			w.history[missedDeletion(group.name)] = true
		}
		time.Sleep(w.timeToForget())
	}, "stop %s, and DELETE %s", group.name, path)
}

// missedDeletion is in a twin's history if a broker was down while the group's offsets were deleted.
func missedDeletion(group string) string { return "a broker has missed the deletion of " + group }

// Queues

var queueFeature = feature{
	declarations: []action{{"create a queue", 1, createQueue}},
	operations: []action{
		{"work", 5, work},
		{"retry a job", 2, retryJob},
		{"cancel a job", 1, cancelJob},
		{"write delayed jobs", 1, writeDelayed},
		{"create another queue", 1, createQueue},
		{"configure a queue", 1, configureQueue},
		{"close dead letters", 1, closeDeadLetters},
		{"drop or repeat jobs", 1, dropOrRepeatJobs},
	},
}

func (g *generator) queue() reader { return pick(g, g.queues...) }

func createQueue(g *generator) step {
	if len(g.queues) == 2 {
		return g.putQueue(g.queue())
	}
	q := reader{fmt.Sprint("queue-", len(g.queues)), g.topic(), !g.oneIn(3)}
	g.queues = append(g.queues, q)
	return g.putQueue(q)
}

func (g *generator) putQueue(q reader) step {
	settings := map[string]any{"topics": []string{q.topic.name}, "lease": never.String(), "retryDelayMax": "1s"}
	settings["from"] = pick(g, "earliest", "earliest", "latest")
	settings["maxDeliveries"] = pick(g, 2, 5)
	if q.isOrdered {
		settings["ordering"] = g.ordering
	}
	if g.oneIn(5) {
		settings["filter"] = []string{"type=a"}
	}
	body := encode(settings)
	return does(func(w *twin) { w.createQueue(q.name, body) }, "create the queue %s %s", q.name, body)
}

func work(g *generator) step {
	q := g.queue()
	h := g.handler(die, die, retrySoon, retryLater, postpone, g.keepLease(), crash, transact)
	return does(func(w *twin) { w.work(q, h) }, "work on %s with %v", q.name, h)
}

// keepLease returns hang, unless the program moves to another cluster, where leased jobs run again.
func (g *generator) keepLease() fate {
	if g.move != "" {
		return retrySoon
	}
	return hang
}

func retryJob(g *generator) step {
	return g.actOnJob(pick(g, "retry", "retry?delay="+never.String()), pick(g, "dead", "dead", "retrying"))
}

func cancelJob(g *generator) step {
	return g.actOnJob("cancel?force=true", pick(g, "all", "retrying", "leased"))
}

// actOnJob posts to one of the jobs that are in a state.
func (g *generator) actOnJob(action, state string) step {
	path := "/v1/queues/" + g.queue().name
	n := g.IntN(100)
	return does(func(w *twin) {
		ids := w.get(path + "/jobs?state=" + state).get("jobs").each("id")
		if state == "dead" {
			ids = w.get(path + "/dead-letters").get("letters").each("id")
		}
		slices.Sort(ids)
		if len(ids) == 0 {
			return
		}
		job := path + "/jobs/" + ids[n%len(ids)]
		result := w.call("POST "+job+"/"+action, "")
		// The worker obeys a cancel. Until it does, a key waits only in the partition that it had.
		if receipt := w.receipts[job]; receipt != "" && result.get("state").text() == "canceled" {
			w.send("POST "+path+"/ack?receipt="+receipt, "")
		}
	}, "%s a %s job of %s", action, state, path)
}

func writeDelayed(g *generator) step {
	return g.writeTo(fmt.Sprintf("%s/messages?delay=%v", g.queue().topic.name, pick(g, soon, never)), g.records("k"))
}

func configureQueue(g *generator) step {
	config := pick(g, `"paused":true`, `"paused":false`, `"paused":false`, `"maxDeliveries":3`, `"lease":"3h"`, `"deadLetterTopic":"dlq.shared"`)
	return calls("PATCH /v1/queues/%s {%s}", g.queue().name, config)
}

func closeDeadLetters(g *generator) step {
	return calls("POST /v1/queues/%s/dead-letters/%s?all=true", g.queue().name, pick(g, "retry", "retry", "discard"))
}

func dropOrRepeatJobs(g *generator) step {
	q := g.queue()
	purge := purgeQueue(q.name, g.oneIn(2))
	return pick(g, purge, purge, g.seek(q), g.seek(q), calls("DELETE /v1/queues/%s", q.name))
}

func purgeQueue(name string, scheduled bool) step {
	return calls("POST /v1/queues/%s/purge?scheduled=%t", name, scheduled)
}

// SQS

var sqsFeature = feature{
	declarations: []action{{createSQS, 1, createSQSQueues}},
	operations: []action{
		{"send messages", 2, sendMessages},
		{"receive messages", 2, receiveMessages},
		{"manage an SQS queue", 1, manageSQSQueue},
	},
}

const (
	standardQueue = "standard"
	fifoQueue     = "ordered.fifo"
)

const createSQS = "create SQS queues"

func createSQSQueues(*generator) step {
	return does(func(w *twin) {
		w.createSQSQueue(standardQueue, map[string]string{"VisibilityTimeout": "7200"})
		w.createSQSQueue(fifoQueue, map[string]string{"VisibilityTimeout": "7200", "FifoQueue": "true"})
	}, "create the SQS queues")
}

func sendMessages(g *generator) step {
	queue := pick(g, standardQueue, fifoQueue)
	var entries []sqstest.Request
	for i, r := range g.records("k") {
		entry := sqstest.Request{"Id": fmt.Sprint(i), "MessageBody": fmt.Sprint(r.Value)}
		if queue == fifoQueue {
			entry["MessageGroupId"] = r.Key
			entry["MessageDeduplicationId"] = fmt.Sprint(r.Key, pick(g, "a", "b"), g.restores) // so some are duplicates
		}
		entries = append(entries, entry)
	}
	return does(func(w *twin) {
		for batch := range slices.Chunk(entries, w.batchSize) {
			w.callSQS("SendMessageBatch", sqstest.Request{"QueueUrl": queue, "Entries": batch})
		}
	}, "send to %s %s", queue, encode(entries))
}

func receiveMessages(g *generator) step {
	queue := pick(g, standardQueue, fifoQueue)
	h := g.handler(retrySoon, g.keepLease())
	return does(func(w *twin) { w.receiveMessages(queue, h) }, "receive from %s with %v", queue, h)
}

func manageSQSQueue(g *generator) step {
	operation := pick(g, "TagQueue", "SetQueueAttributes", "PurgeQueue")
	request := sqstest.Request{"QueueUrl": pick(g, standardQueue, fifoQueue)}
	switch operation {
	case "TagQueue":
		request["Tags"] = map[string]string{pick(g, "team", "tier"): fmt.Sprint(g.IntN(9))}
	case "SetQueueAttributes":
		request["Attributes"] = map[string]string{"VisibilityTimeout": fmt.Sprint(7200 + g.IntN(9))}
	}
	return does(func(w *twin) { w.callSQS(operation, request) }, "%s %s", operation, encode(request))
}

// callSQS notes the error code. It returns an empty response after an error.
func (w *twin) callSQS(operation string, request sqstest.Request) *sqstest.Response {
	response, err := w.cluster.API(w.t).At(w.entranceBroker().URL).SQS(operation, request)
	if err != nil {
		w.facts.note("SQS "+operation+" error", err)
		return new(sqstest.Response)
	}
	for _, failed := range response.Failed {
		w.facts.note(fmt.Sprintf("SQS %s [%s]", operation, failed.ID), failed.Code)
	}
	return response
}

// Schedules

var scheduleFeature = feature{
	declarations: []action{{"set a schedule", 1, setSchedule}},
	operations: []action{
		{"await a tick", 2, awaitTick},
		{"set another schedule", 1, setSchedule},
		{"manage a schedule", 1, manageSchedule},
	},
}

// tickKey is the key of all ticks. Unlike other records, the ticks of a schedule share one value.
const tickKey = "tick"

// setSchedule sets one that is not due within the program, or a frequent one that is paused.
func setSchedule(g *generator) step {
	name, timing := "frequent", `"every":"2s","paused":true`
	if g.serial > 0 && g.oneIn(2) {
		name, timing = "nightly", pick(g, `"cron":"0 3 * * *","timeZone":"Europe/Berlin"`, `"every":"24h"`)
	}
	g.serial++
	const format = `PUT /v1/schedules/%s {"topic":%q,"key":%q,"value":%d,"skipIfUnfinished":%t,%s}`
	return calls(format, name, g.topic().name, tickKey, g.serial, g.oneIn(3), timing)
}

func awaitTick(*generator) step {
	const request = "PATCH /v1/schedules/frequent"
	const period = 2 * time.Second
	return does(func(w *twin) {
		// Resume just after a tick, so that a twin that responds later does not miss the next one.
		time.Sleep(time.Until(time.Now().Truncate(period).Add(period + time.Millisecond)))
		next, err := time.Parse(time.RFC3339, w.call(request, `{"paused":false}`).get("nextRun").text())
		if err == nil {
			time.Sleep(time.Until(next) + time.Second)
		}
		w.call(request, `{"paused":true}`)
	}, "resume the schedule frequent for one tick")
}

func manageSchedule(g *generator) step {
	return pick(g,
		calls("POST /v1/schedules/%s/run", pick(g, "frequent", "nightly")),
		calls(`PATCH /v1/schedules/nightly {"paused":%t}`, g.oneIn(2)),
		calls("DELETE /v1/schedules/nightly"),
	)
}

// Accounts

var accountFeature = feature{
	staysBehind:  true,
	declarations: []action{{"create a user", 1, createUser}},
	operations: []action{
		{"change an ACL", 2, changeACL},
		{"act as a user", 2, actAsUser},
		{"manage tokens", 1, manageTokens},
		{"manage a user", 1, manageUser},
	},
}

func createUser(g *generator) step {
	g.hasAuth = true
	return does((*twin).createUser, "create the user ann")
}

func changeACL(g *generator) step {
	acl := map[string]any{"principal": "User:ann", "resource": "topic", "operation": pick(g, "read", "write"), "name": g.topic().name}
	switch g.IntN(5) {
	case 0:
		acl["deny"] = true
	case 1:
		acl["name"] = "ord"
		acl["prefix"] = true
	}
	return callsWith(as("admin"), `POST /v1/acls%s {"acls":[%s]}`, pick(g, "", "", "/remove"), encode(acl))
}

// actAsUser writes and reads with the user's password, and tries every token that it has had.
func actAsUser(g *generator) step {
	name := g.topic().name
	r := g.records("k")[0]
	return does(func(w *twin) {
		w.call(fmt.Sprintf("POST /v1/topic/%s/messages?partitionKey=%s", name, r.Key), fmt.Sprint(r.Value), as("ann")...)
		w.call(fmt.Sprintf("GET /v1/topic/%s/partitions/0/records?last=1", name), "", as("ann")...)
		for i, secret := range w.tokens {
			w.facts.noteResponse(fmt.Sprintf("login [%d]", i), w.send("GET /v1/whoami", "", "Authorization", "Bearer "+secret))
		}
	}, "write %v to %s and read it, as ann", r, name)
}

func manageTokens(g *generator) step {
	create := does(func(w *twin) {
		token := w.call("POST /v1/tokens", fmt.Sprintf(`{"user":"ann","description":"%d"}`, len(w.tokens)), as("admin")...)
		w.tokens = append(w.tokens, token.get("secret").text())
	}, "create a token")
	revoke := does(func(w *twin) {
		for _, token := range parse(w.send("GET /v1/tokens", "", as("admin")...).Body).get("tokens").list() {
			if token.get("description").number()%2 == 0 {
				w.facts.noteResponse("revoke", w.send("DELETE /v1/tokens/"+token.get("id").text(), "", as("admin")...))
			}
		}
	}, "revoke every other token")
	return pick(g, create, create, revoke)
}

func manageUser(g *generator) step {
	quota := callsWith(as("admin"), `PUT /v1/quotas {"principal":"User:ann","produceBytesPerSecond":%d}`, 1e6+g.IntN(9))
	return pick(g, quota, createUser(g), callsWith(as("admin"), "DELETE /v1/users/ann"))
}

// Schemas

var schemaFeature = feature{
	staysBehind: true,
	operations: []action{
		{"register a schema", 2, registerSchema},
		{"manage a subject", 1, manageSubject},
	},
}

func (g *generator) subject() string { return pick(g, "order", "event") }

func registerSchema(g *generator) step {
	field := fmt.Sprintf(`{"name":"f%d","type":"int"%s}`, g.IntN(4), pick(g, `,"default":0`, `,"default":0`, ""))
	schema := `{"type":"record","name":"R","fields":[` + field + "]}"
	return calls(`POST /registry/subjects/%s/versions {"schema":%q}`, g.subject(), schema)
}

func manageSubject(g *generator) step {
	return pick(g,
		calls(`PUT /registry/config%s {"compatibility":%q}`, pick(g, "", "/"+g.subject()), pick(g, "NONE", "FULL")),
		calls(`PUT /registry/mode/%s {"mode":%q}`, g.subject(), pick(g, "READONLY", "READWRITE")),
		calls("DELETE /registry/subjects/%s%s", g.subject(), pick(g, "", "/versions/1", "?permanent=true")),
	)
}
