//go:build integration

package twins

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// The names of the changes. The first three describe a twin's cluster.
const (
	threeBrokers   = "three brokers"
	withStore      = "an object store"
	removedSeveral = "several brokers removed at once"
	restoreBackup  = "restore a backup"
	useStandby     = "fail over to a standby"
	createSmaller  = "create topics smaller"
	createTwice    = "create objects twice"
	restartOne     = "restart a broker"
	restartAll     = "restart all brokers"
	failOver       = "fail over"
	replaceDisk    = "replace a disk"
	scale          = "scale"
	setSameValues  = "set settings to their values"
	busyNeighbor   = "keep a neighbor busy"
	otherEntrance  = "enter at another broker"
	otherFraming   = "frame bodies differently"
	otherBatchSize = "use other batch boundaries"
)

// earlyChanges come before the program declares its objects.
var earlyChanges = []action{
	{createSmaller, 1, func(*generator) step {
		return does(func(w *twin) { w.createsSmaller = true }, "create topics with one partition, and grow them before their first record")
	}},
	{createTwice, 1, func(*generator) step {
		return does(func(w *twin) { w.createsTwice = true }, "create and delete topics, queues and users before creating them")
	}},
}

var changes = []action{
	{restartOne, 2, restartBroker},
	{restartAll, 1, restartAllBrokers},
	{failOver, 1, killBroker},
	{replaceDisk, 1, replaceBrokersDisk},
	{scale, 1, scaleCluster},
	{shortenSettings, 1, shortenRetention},
	{setSameValues, 1, func(*generator) step { return does((*twin).setSameValues, setSameValues) }},
	{busyNeighbor, 1, func(*generator) step { return does((*twin).runNeighbor, busyNeighbor) }},
	{otherEntrance, 1, func(g *generator) step {
		n := g.IntN(12)
		return does(func(w *twin) { w.entrance = n }, "enter at broker %d", n)
	}},
	{otherFraming, 1, func(g *generator) step {
		framing := pick(g, "sequence", "gzip")
		return does(func(w *twin) { w.framing = framing }, "frame bodies as %s", framing)
	}},
	{otherBatchSize, 1, func(g *generator) step {
		n := 1 + g.IntN(3)
		return does(func(w *twin) { w.batchSize = n }, "write and read %d records at a time", n)
	}},
}

// Changes to the brokers

// changesBrokers returns a step that starts from a healthy cluster, and ends when all ranges have leaders.
func changesBrokers(do func(w *twin, broker int), broker int, text string) step {
	return does(func(w *twin) {
		w.heal()
		w.cluster.AwaitSettled()
		do(w, broker%w.cluster.Size())
		w.reconnect()
	}, "%s (broker %d, modulo the size)", text, broker)
}

func (w *twin) reconnect() {
	w.cluster.AwaitReady()
	if w.kafkaClient != nil {
		w.kafkaClient.Close()
		w.kafkaClient = nil
	}
	if w.transaction != nil { // it would learn of added brokers only after minutes
		w.must(w.transaction.Ping(w.t.Context()))
	}
}

// heal ends the changes that last: it starts the stopped brokers, and lets all agree on their settings.
func (w *twin) heal() {
	w.endDisagreement()
	for i := range w.cluster.Size() {
		if !w.cluster.Broker(i).Running() {
			w.cluster.Start(i)
			w.cluster.AwaitSettled()
			w.reconnect()
		}
	}
}

func (g *generator) broker() int { return g.IntN(g.brokersNow) }

func restartBroker(g *generator) step {
	return changesBrokers(func(w *twin, i int) { w.restart(i) }, g.broker(), restartOne)
}

// restart notes itself in the history, because other changes restart a broker too.
func (w *twin) restart(broker int, flags ...string) {
	w.history[restartOne] = true
	w.cluster.Start(broker, flags...)
	w.cluster.AwaitSettled()
}

func restartAllBrokers(*generator) step {
	return changesBrokers(func(w *twin, _ int) { w.restartAll() }, 0, "kill and start all brokers")
}

func (w *twin) restartAll() {
	for i := range w.cluster.Size() {
		w.cluster.Kill(i)
	}
	for i := range w.cluster.Size() {
		w.cluster.Start(i)
	}
	w.cluster.AwaitSettled()
}

// killBroker leaves the broker down until the next change or quiet point, unless it is the only one.
func killBroker(g *generator) step {
	return changesBrokers(func(w *twin, i int) {
		w.cluster.Kill(i)
		if w.cluster.Size() == 1 {
			w.cluster.Start(i)
		}
	}, g.broker(), "kill a broker")
}

func replaceBrokersDisk(g *generator) step {
	return changesBrokers(func(w *twin, i int) {
		if w.cluster.Size() > 1 {
			w.cluster.ReplaceDisk(i)
			w.cluster.AwaitSettled()
		}
	}, g.broker(), replaceDisk)
}

func scaleCluster(g *generator) step {
	size := 3
	if g.brokersNow == 3 {
		size = pick(g, 1, 4, 6)
	}
	g.brokersNow = size
	return scaleTo(size)
}

func scaleTo(size int) step {
	return changesBrokers(func(w *twin, _ int) {
		removesSeveral := size < w.cluster.Size()-1
		w.cluster.Scale(size)
		w.cluster.AwaitSettled()
		if removesSeveral {
			w.history[removedSeveral] = true
			w.noteGroupsBehind()
		}
	}, 0, fmt.Sprint("scale to ", size))
}

// behindAtRemoval is in a twin's history if the group's offset was below a log's start when several brokers left.
func behindAtRemoval(group string) string { return removedSeveral + " during a loss of " + group }

func (w *twin) noteGroupsBehind() {
	for _, group := range w.get("/v1/groups").get("groups").each("name") {
		for _, p := range w.get("/v1/groups/" + group).get("partitions").list() {
			if p.get("committed").number() < p.get("start").number() {
				w.history[behindAtRemoval(group)] = true
			}
		}
	}
}

// Moves to another cluster

// target describes the cluster to which a program moves.
type target struct {
	brokers   int
	retention targetRetention
}

func (g *generator) target() target {
	t := target{pick(g, 1, 1, 3), sameAge}
	if g.keepsLong {
		t.retention = pick(g, sameAge, missingAge, shorterAge)
	}
	g.brokersNow = t.brokers
	return t
}

func (t target) String() string { return fmt.Sprintf("%d brokers and %s", t.brokers, t.retention) }

func restoreInto(t target) action {
	return action{restoreBackup, 1, func(*generator) step {
		return changesBrokers(func(w *twin, _ int) { w.restore(t) }, 0, fmt.Sprint(restoreBackup, " with ", t))
	}}
}

// failOverTo returns the move to a standby, whose link has the given keys beside those that it must have.
func failOverTo(t target, optionalKeys string) action {
	return action{useStandby, 1, func(*generator) step {
		text := fmt.Sprintf("%s with %v, and a link with the optional keys {%s}", useStandby, t, optionalKeys)
		return changesBrokers(func(w *twin, _ int) { w.failOverToStandby(t, optionalKeys) }, 0, text)
	}}
}

func (w *twin) restore(t target) {
	w.change("POST /v1/backups", "", w.asOperator()...)
	w.moveTo(nodetest.StartCluster(w.t, t.brokers, w.targetFlags(t.retention)...))
	w.history[shorterTarget] = t.retention != sameAge
	config := apiclient.Config{Brokers: w.cluster.URL(0), Transport: w.cluster.HTTP.Transport}
	if w.hasAuth {
		config.Credentials = apiclient.Credentials{User: "admin", Password: password}
	}
	client, err := apiclient.New(config)
	w.must(err)
	defer client.Close()
	inspected, err := restore.Inspect(w.t.Context(), client)
	w.must(err)
	plan, err := restore.NewPlan(w.t.Context(), w.store, restore.Request{}, inspected)
	w.must(err)
	run := restore.Run{Plan: plan, Store: w.store, Client: client, Patience: time.Minute, Warn: func(text string) { w.t.Log(text) }}
	w.must(run.Do(w.t.Context()))
	awaitRetention()
}

// margin is the number of offsets that a failover to the standby skips.
const margin = 1

func (w *twin) failOverToStandby(t target, optionalKeys string) {
	const link = "links: [{name: main, servers: '%s:9092', http-servers: %q, topics: ['*'], jobs: true, %s}]"
	links := "--links-file=" + writeFile(w.t, fmt.Sprintf(link, w.cluster.Host(0), w.cluster.URL(0), optionalKeys))
	standby := nodetest.StartStandby(w.t, w.cluster, t.brokers, append(w.targetFlags(t.retention), links)...)
	time.Sleep(15 * time.Second) // the link copies records at once, and offsets and jobs every five seconds
	w.moveTo(standby)
	w.change("POST /v1/links/main/failover", fmt.Sprintf(`{"margin":%d}`, margin))
	awaitRetention()
}

func (w *twin) moveTo(next *nodetest.Cluster) {
	for i := range w.cluster.Size() {
		w.cluster.Kill(i)
	}
	w.cluster = next
	w.history[threeBrokers] = w.history[threeBrokers] || next.Size() > 1
}

// Changes to other objects, and to nothing

func (w *twin) setSameValues() {
	for _, t := range w.get("/v1/topics").get("topics").list() {
		config := encode(t.get("config").v)
		w.change("PATCH /v1/topics/"+t.get("name").text(), fmt.Sprintf(`{"partitions":%d,"config":%s}`, t.get("partitions").number(), config))
	}
	for _, q := range w.get("/v1/queues").get("queues").list() {
		if q.get("sqs").v == nil {
			w.change("PATCH /v1/queues/"+q.get("name").text(), fmt.Sprintf(`{"lease":%s}`, encode(q.get("lease").v)))
		}
	}
}

// neighbor is the name of a topic and its group, which observations leave out.
const neighbor = "neighbor"

// runNeighbor writes to a topic whose group fails on a part of it, and is then stuck.
func (w *twin) runNeighbor() {
	w.change("POST /v1/topic/neighbor/messages?split=lines", strings.Repeat("1\n", 500))
	const member = "?consumerId=neighbor"
	w.change("PUT /v1/consumer/register"+member+"&group=neighbor&topic=neighbor&idleTimeout=1h", "")
	r := w.send("POST /v1/consumer/poll"+member+"&ack=none&maxRecords=20&wait=1s", "", "Accept", jsonRecords)
	w.send("POST /v1/consumer/nack"+member+"&ack="+r.Header.Get("Skein-Poll-Id"), `{"delay":"1h"}`)
}

// change makes a request that only this twin gets, and that must succeed.
func (w *twin) change(request, body string, header ...string) {
	if r := w.send(request, body, header...); r.Status >= 300 {
		w.t.Fatalf("%s %.200s: %d %s", request, body, r.Status, r.Body)
	}
}

// Changes to the clients

// habits are the ways in which the clients of a twin carry out operations.
type habits struct {
	entrance  int    // modulo the number of running brokers
	framing   string // of written records; empty for a JSON array
	batchSize int

	createsTwice   bool
	createsSmaller bool
	ungrown        map[string]int // the partitions that topics will get before their first record
}

const jsonRecords = "application/vnd.skein.records+json"

func (h habits) frame(records []record) (body string, header []string) {
	header = []string{"Content-Type", jsonRecords}
	switch h.framing {
	case "sequence":
		for _, r := range records {
			body += encode(r) + "\n"
		}
		return body, header
	case "gzip":
		var compressed bytes.Buffer
		writer := gzip.NewWriter(&compressed)
		fmt.Fprint(writer, encode(records))
		writer.Close()
		return compressed.String(), append(header, "Content-Encoding", "gzip")
	}
	return encode(records), header
}

func (h habits) kafkaCodec() kgo.CompressionCodec {
	if h.framing == "gzip" {
		return kgo.GzipCompression()
	}
	return kgo.NoCompression()
}

func (w *twin) createTopic(t topic) {
	const format = `{"name":%q,"partitions":%d,"config":{"partitioner":%q,"keepKeyOrder":%s}}`
	keepsKeyOrder := map[bool]string{true: "true", false: "false"}
	commitsOffsets := w.createsTwice && !w.history[recreate] // later, both twins have the groups
	if w.createsTwice {
		w.change("POST /v1/topics", fmt.Sprintf(format, t.name, t.partitions+1, "fnv1a", keepsKeyOrder[!t.keepsKeyOrder]))
		w.change("POST /v1/topic/"+t.name+"/messages?partitionKey=k1", "0")
		if commitsOffsets {
			w.change("POST /v1/groups/group-0/seek", fmt.Sprintf(`{"topic":%q,"to":"latest"}`, t.name))
			w.commitEnds(t.name)
		}
		w.change("DELETE /v1/topics/"+t.name, "")
	}
	partitions := t.partitions
	if w.createsSmaller && t.partitioner != "ring" { // which maps keys by the history of the topic's size
		w.ungrown[t.name] = partitions
		partitions = 1
	}
	w.change("POST /v1/topics", fmt.Sprintf(format, t.name, partitions, t.partitioner, keepsKeyOrder[t.keepsKeyOrder]))
	if commitsOffsets && !w.hasKafkaOffsets() { // a Kafka group outlasts its offsets
		w.change("DELETE /v1/groups/"+kafkaGroup, "")
	}
}

// growTopics gives the topics that were created smaller their size, after the lag monitor has seen them.
func (w *twin) growTopics() {
	if len(w.ungrown) == 0 {
		return
	}
	time.Sleep(w.lagRefresh)
	for _, name := range slices.Sorted(maps.Keys(w.ungrown)) {
		w.change("PATCH /v1/topics/"+name, fmt.Sprintf(`{"partitions":%d}`, w.ungrown[name]))
	}
	clear(w.ungrown)
}

func (w *twin) createQueue(name, settings string) {
	path := "/v1/queues/" + name
	if w.createsTwice && w.send("GET "+path, "").Status == 404 {
		w.send("PUT "+path, `{"topics":["orders"],"from":"latest","paused":true}`)
		w.send("DELETE "+path, "")
	}
	w.facts.note("created", w.send("PUT "+path, settings).Status)
}

func (w *twin) createUser() {
	const create = "PUT /v1/users/ann"
	body := fmt.Sprintf(`{"password":%q}`, password)
	if w.createsTwice && !w.history["manage a user"] {
		w.change(create, body, as("admin")...)
		w.change("PUT /v1/quotas", `{"principal":"User:ann","produceBytesPerSecond":1000000}`, as("admin")...)
		w.change("DELETE /v1/users/ann", "", as("admin")...)
	}
	w.call(create, body, as("admin")...)
}

func (w *twin) createSQSQueue(name string, attributes map[string]string) {
	create := sqstest.Request{"QueueName": name, "Attributes": attributes}
	if w.createsTwice {
		w.callSQS("CreateQueue", create)
		w.callSQS("DeleteQueue", sqstest.Request{"QueueUrl": name})
	}
	w.callSQS("CreateQueue", create)
}
