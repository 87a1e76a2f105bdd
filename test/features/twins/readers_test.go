//go:build integration

package twins

import (
	"fmt"
	"hash/fnv"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// fate is what a handler does with a record.
type fate string

const (
	succeed    fate = "succeed"
	retrySoon  fate = "retry soon"
	retryLater fate = "retry later"
	postpone   fate = "postpone"
	die        fate = "die"
	hang       fate = "hang"     // a worker keeps the lease, and a consumer stops at the record
	crash      fate = "crash"    // the lease expires
	transact   fate = "transact" // succeed, and write a result in the same transaction
)

// handler decides by a record's value alone, so the order of deliveries does not affect it.
type handler struct {
	salt  int
	fates []fate
}

// handler draws one that mostly succeeds, and has up to two of the other fates.
func (g *generator) handler(others ...fate) handler {
	h := handler{salt: g.IntN(1000), fates: slices.Repeat([]fate{succeed}, 1+g.IntN(5))}
	for range pick(g, 0, 1, 1, 2) {
		h.fates = append(h.fates, pick(g, others...))
	}
	return h
}

func (h handler) fateOf(value string) fate {
	hash := fnv.New32a()
	fmt.Fprint(hash, h.salt, value, h.salt)
	return h.fates[int(hash.Sum32()>>8)%len(h.fates)]
}

// delivery is a record as a reader gets it.
type delivery struct {
	key, value        string
	partition, offset int
	count             int
}

func deliveryOf(record, batch value) delivery {
	return delivery{
		key: record.get("key").text(), value: record.get("value").text(), offset: record.get("offset").number(),
		partition: batch.get("partition").number(), count: batch.get("deliveries").number(),
	}
}

// noteDelivery notes that a reader got a record, and its place in the order if the manual promises one.
// An operator can redeliver a record before its first delivery, which then comes out of turn, as a retry.
func (w *twin) noteDelivery(r reader, d delivery) {
	w.facts.append(fmt.Sprintf("delivered [%d:%d]", d.partition, d.offset), fmt.Sprintf("%s=%s #%d", d.key, d.value, d.count))
	id := r.name + " " + d.value
	if d.key == tickKey {
		id += fmt.Sprintf(" at %d:%d", d.partition, d.offset)
	}
	isFirst := !w.delivered[id]
	w.delivered[id] = true
	isRetry := httpGroupNames.MatchString(r.name) && d.count > 0
	if !isFirst || isRetry || !r.isOrdered || d.key == "" {
		return
	}
	scope := fmt.Sprint(d.key, " in ", d.partition)
	if r.topic.keepsKeyOrder && !strings.HasPrefix(d.key, kafkaKeyPrefix) {
		scope = d.key
	}
	w.facts.append("order ["+scope+"]", d.value)
}

// member is the only consumer of a group. It stays in the group between operations, but reads nothing.
type member interface {
	heartbeat(*twin)
	leave(*twin)
}

func (w *twin) keepMembersAlive() {
	for _, group := range slices.Sorted(maps.Keys(w.members)) {
		w.members[group].heartbeat(w)
	}
}

func (w *twin) leave(group string) {
	if m, ok := w.members[group]; ok {
		m.leave(w)
		delete(w.members, group)
	}
}

type httpMember struct{ group, topic, from string }

func (m httpMember) id() string { return "consumerId=" + m.group + "-member" }

func (m httpMember) register(w *twin) {
	const format = "PUT /v1/consumer/register?%s&group=%s&topic=%s&from=%s&idleTimeout=1h"
	w.send(fmt.Sprintf(format, m.id(), m.group, m.topic, m.from), "")
}

func (m httpMember) heartbeat(w *twin) {
	if w.send("POST /v1/consumer/heartbeat?"+m.id(), "").Status == http.StatusConflict {
		m.register(w) // membership ends when all brokers restart
	}
}

func (m httpMember) leave(w *twin) { w.call("POST /v1/consumer/goodbye?"+m.id(), "") }

func (w *twin) join(group reader, from string) httpMember {
	m, isMember := w.members[group.name].(httpMember)
	if !isMember {
		m = httpMember{group.name, group.topic.name, from}
		m.register(w)
		w.members[group.name] = m
	}
	return m
}

// maxRounds ends a reader that a faulty broker feeds forever.
const maxRounds = 1000

// consume polls until the group gets nothing more.
func (w *twin) consume(group reader, h handler) {
	m := w.join(group, "earliest")
	var paused []string
	for range maxRounds {
		request := fmt.Sprintf("POST /v1/consumer/poll?%s&ack=none&wait=1s&maxRecords=%d", m.id(), w.batchSize)
		if paused != nil {
			request += "&pause=" + strings.Join(paused, ",")
		}
		r := w.send(request, "", "Accept", jsonRecords)
		for skipped := range strings.FieldsSeq(strings.ReplaceAll(r.Header.Get("Skein-Skipped"), ",", " ")) {
			w.noteSkipped(group.name, skipped)
		}
		if r.Status != http.StatusOK {
			w.facts.noteResponse("last poll", r)
			return
		}
		query := m.id() + "&ack=" + r.Header.Get("Skein-Poll-Id")
		for _, batch := range parse(r.Body).list() {
			partition := fmt.Sprint(m.topic, "/", batch.get("partition").text())
			if !slices.Contains(paused, partition) && !w.handleBatch(group, h, query, batch) {
				paused = append(paused, partition)
			}
		}
	}
}

// noteSkipped notes the end of a range such as "orders/0:3-7" once. A new leader reports it again until
// the group has committed beyond it.
func (w *twin) noteSkipped(group, skipped string) {
	partition, offsets, _ := strings.Cut(skipped, ":")
	_, end, _ := strings.Cut(offsets, "-")
	key := fmt.Sprintf("skipped [%s %s before %s]", group, partition, end)
	if !w.delivered[key] {
		w.delivered[key] = true
		w.facts.note(key, true)
	}
}

// handleBatch nacks and commits the records of a batch. It returns false if the handler hangs.
//
// A group's status counts its failures since its last success in any partition, which depends on the
// order in which the partitions are served. So no partition ends with a failure.
func (w *twin) handleBatch(group reader, h handler, query string, batch value) bool {
	for _, record := range batch.get("records").list() {
		d := deliveryOf(record, batch)
		w.noteDelivery(group, d)
		settle := func(route, list string, offset int, options string) {
			body := fmt.Sprintf(`{%q:[{"topic":%q,"partition":%d,"offset":%d}]%s}`, list, group.topic.name, d.partition, offset, options)
			r := w.send("POST /v1/consumer/"+route+"?"+query, body)
			w.facts.noteResponse(fmt.Sprintf("%s [%d:%d]", route, d.partition, d.offset), r)
		}
		isRetry := d.count > 0
		f := h.fateOf(d.value)
		if isRetry || (f != hang && w.isLast(group.topic.name, d)) {
			f = succeed
		}
		switch f {
		case retrySoon:
			settle("nack", "records", d.offset, fmt.Sprintf(`,"reason":"busy","delay":"%v"`, soon))
			w.startTimer()
		case retryLater:
			settle("nack", "records", d.offset, fmt.Sprintf(`,"reason":"down","delay":"%v"`, never))
		case die:
			settle("nack", "records", d.offset, `,"reason":"invalid","dead":true`)
		case hang:
			// A record that was redelivered before its turn is finished. Whether a poll has committed past it
			// depends on what else the response had, so the consumer says where it has stopped.
			if w.history[redeliverOne] {
				settle("commit", "positions", d.offset, "")
			}
			return false
		}
		if isRetry {
			settle("commit", "records", d.offset, "")
		} else {
			settle("commit", "positions", d.offset+1, "")
		}
	}
	return true
}

func (w *twin) isLast(topic string, d delivery) bool {
	return w.nextRecord(topic, d.partition, d.offset+1) == nil
}

// nextRecord returns the offset of the first committed record from an offset on, or nil if there is none.
func (w *twin) nextRecord(topic string, partition, offset int) []string {
	path := fmt.Sprintf("/v1/topic/%s/partitions/%d/records?maxRecords=1&offset=%d", topic, partition, offset)
	page := w.get(path)
	found := page.get("records").each("offset")
	if next := page.get("next").number(); found == nil && next > offset { // the page had only markers or aborted records
		return w.nextRecord(topic, partition, next)
	}
	return found
}

// resultsTopic gets the results of jobs, in the order in which they happen to run.
const resultsTopic = "results"

// mixedOutcomes is in a twin's history if jobs failed in the last step in which a job of the queue succeeded.
func mixedOutcomes(queue string) string { return "successes and failures in " + queue }

// receiveWait is how long a worker waits for a job, in seconds. A new leader hands out none until its
// predecessor's lease has expired, which takes up to 1.1 s (P8). The wait must also end before a short timer.
const receiveWait = 2

// work runs jobs until none is ready.
func (w *twin) work(q reader, h handler) {
	const receive = "POST /v1/queues/%s/receive?topic=%s&create=false&wait=%ds&maxRecords=%d"
	var hasSucceeded, hasFailed bool
	for range maxRounds {
		r := w.send(fmt.Sprintf(receive, q.name, q.topic.name, receiveWait, w.batchSize), "", "Skein-Worker", "worker")
		if r.Status != http.StatusOK {
			w.facts.noteResponse("last receive", r)
			w.lastReceive = time.Now()
			return
		}
		for _, job := range parse(r.Body).list() {
			d := deliveryOf(job, job)
			w.noteDelivery(q, d)
			w.receipts["/v1/queues/"+q.name+"/jobs/"+job.get("id").text()] = job.get("receipt").text()
			f := w.crashOnce(q, d, h.fateOf(d.value))
			w.settleJob(q.name, job.get("receipt").text(), d, f)
			hasSucceeded = hasSucceeded || f == succeed || f == transact
			hasFailed = hasFailed || slices.Contains([]fate{die, retrySoon, retryLater, crash}, f) // any attempt can be the last
		}
		if hasSucceeded {
			w.history[mixedOutcomes(q.name)] = hasFailed
		}
	}
}

// crashOnce turns a job's later crashes into failures. A lease that expires after a change of leader is no
// crash, so the twins could disagree on whether the job is a suspect.
func (w *twin) crashOnce(q reader, d delivery, f fate) fate {
	if f != crash {
		return f
	}
	hasCrashed := "a crash of " + d.value + " in " + q.name
	if w.history[hasCrashed] {
		return retrySoon
	}
	w.history[hasCrashed] = true
	return crash
}

func (w *twin) settleJob(queue, receipt string, d delivery, f fate) {
	path := "/v1/queues/" + queue
	var body string
	switch f {
	case hang:
		return
	case succeed:
		path += "/ack?"
	case retrySoon:
		path += "/nack?reason=busy&delay=" + soon.String()
		w.startTimer()
	case retryLater:
		path += "/nack?reason=down&delay=" + never.String()
	case postpone:
		path += "/nack?count=false&delay=" + soon.String()
		w.startTimer()
	case die:
		path += "/nack?reason=invalid&location=job.go:7&dead=true"
	case crash:
		path += "/extend?lease=" + soon.String()
		w.hasShortLeases = true
		w.startTimer()
	case transact:
		path = "/v1/transactions?queue=" + queue
		body = fmt.Sprintf(`{"topic":%q,"value":%s}`, resultsTopic, d.value)
	}
	r := w.send("POST "+path+"&receipt="+receipt, body)
	w.facts.note(fmt.Sprintf("%s [%d:%d]", f, d.partition, d.offset), r.Status)
}

// receiveMessages takes one message at a time, because a batch can have several of a FIFO group.
func (w *twin) receiveMessages(queue string, h handler) {
	for range maxRounds {
		request := sqstest.Request{"QueueUrl": queue, "WaitTimeSeconds": receiveWait, "AttributeNames": []string{"All"}}
		messages := w.callSQS("ReceiveMessage", request).Messages
		if len(messages) == 0 {
			w.lastReceive = time.Now()
			return
		}
		m := messages[0]
		w.facts.append("received ["+m.Body+"]", m.Attributes["ApproximateReceiveCount"])
		if queue == fifoQueue {
			w.facts.append("order ["+m.Attributes["MessageGroupId"]+"]", m.Body)
		}
		request = sqstest.Request{"QueueUrl": queue, "ReceiptHandle": m.ReceiptHandle}
		switch h.fateOf(m.Body) {
		case succeed:
			w.callSQS("DeleteMessage", request)
		case retrySoon:
			request["VisibilityTimeout"] = int(soon / time.Second)
			w.callSQS("ChangeMessageVisibility", request)
			w.hasShortLeases = true
			w.startTimer()
		}
	}
}
