//go:build integration

package truth

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// ends are the end offsets of each topic. Partitions differ, so that a mix-up shows. The topic audit
// lies in a single range, so a failure can hide its groups altogether.
var ends = map[string][]int{
	"orders": {20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31},
	"audit":  {17},
	"jobs":   {3, 4, 5, 6, 7, 8},
}

// group is a consumer group without members, which has committed the same offset on every partition.
type group struct {
	name, topic string
	offset      int // or atEnd
	isKafka     bool
}

const atEnd = -1

var (
	billing  = group{name: "billing", topic: "orders", offset: 7}
	shipping = group{name: "shipping", topic: "orders", offset: atEnd}
	archiver = group{name: "archiver", topic: "audit", offset: 5}
	reports  = group{name: "reports", topic: "orders", offset: 9, isKafka: true}
	exporter = group{name: "exporter", topic: "audit", offset: 3, isKafka: true}
	// work is a queue without workers. Its first job on partition 0 is dead, and all others are ready.
	work = group{name: "work", topic: "jobs"}

	groups  = []group{billing, shipping, archiver, reports, exporter}
	readers = append(slices.Clone(groups), work)
	topics  = []string{"orders", "audit", "jobs", "dlq.work"}
)

func groupNamed(name string) group {
	return readers[slices.IndexFunc(readers, func(g group) bool { return g.name == name })]
}

// readersOf returns the groups and queues that read a topic, or all of them if topic is empty.
func readersOf(topic string) (names []string) {
	for _, g := range readers {
		if topic == "" || g.topic == topic {
			names = append(names, g.name)
		}
	}
	return names
}

func (g group) committed(partition int) int {
	switch {
	case g.offset == atEnd:
		return ends[g.topic][partition]
	case g == work && partition == 0:
		return 1
	}
	return g.offset
}

func (g group) lagOn(partition int) int { return ends[g.topic][partition] - g.committed(partition) }

func (g group) lag() (sum int) {
	for p := range ends[g.topic] {
		sum += g.lagOn(p)
	}
	return sum
}

// status is the verdict on a group that nobody reads for.
func (g group) status() string {
	if g.lag() == 0 {
		return "OK"
	}
	return "ERR"
}

// world has the names and sizes that the cluster chose. They are read once, while three healthy brokers
// each store everything.
type world struct {
	deadJob    string
	orderBytes []string // by partition
	heldBytes  string   // of the topic jobs
}

// buildWorld creates the state that the test holds still, and waits until the verdicts are final.
func buildWorld(t *testing.T, c *nodetest.Cluster) world {
	api := c.API(t)
	do := func(request, body string) nodetest.Response {
		t.Helper()
		r := api.Do(request, body, "Content-Type", "application/json")
		if r.Status/100 != 2 {
			t.Fatalf("%s: %d %s", request, r.Status, r.Body)
		}
		return r
	}
	produce := func(topic string, partition, n int) {
		t.Helper()
		request := fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, partition)
		api.Want(200, request, strings.Repeat("1\n", n), "Content-Type", "application/x-ndjson")
	}
	for _, topic := range topics {
		do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, max(1, len(ends[topic]))))
	}
	do("PATCH /v1/topics/jobs", `{"config":{"retainUnsettled":true}}`)
	do("PUT /v1/queues/work", `{"topics":["jobs"]}`)
	produce("jobs", 0, 1)
	job := parse(do("POST /v1/queues/work/receive?topic=jobs&wait=5s", "").Body)
	w := world{deadJob: job.find("id").text()}
	do("POST /v1/queues/work/nack?dead=true&reason=broken&receipt="+job.find("receipt").text(), "")
	for topic, list := range ends {
		for p, end := range list {
			if topic == "jobs" && p == 0 {
				end--
			}
			produce(topic, p, end)
		}
	}

	kafka := c.Kafka()
	defer kafka.Close()
	for _, g := range groups {
		switch {
		case g.isKafka:
			var offsets kadm.Offsets
			for p := range ends[g.topic] {
				offsets.AddOffset(g.topic, int32(p), int64(g.committed(p)), -1)
			}
			must(t, kadm.NewClient(kafka).CommitAllOffsets(t.Context(), g.name, offsets))
		case g.offset == atEnd:
			do("POST /v1/groups/"+g.name+"/seek", fmt.Sprintf(`{"topic":%q,"to":"latest"}`, g.topic))
		default:
			do("POST /v1/groups/"+g.name+"/seek", fmt.Sprintf(`{"topic":%q,"to":"offset","offset":%d}`, g.topic, g.offset))
		}
	}
	do("PATCH /v1/groups/archiver/config", `{"maxDeliveries":9}`)
	openTransaction(t, kafka)
	do("PUT /v1/schedules/nightly", `{"topic":"audit","value":1,"every":"24h","paused":true}`)
	do("POST /registry/subjects/order/versions", `{"schema":"\"int\""}`)
	time.Sleep(time.Minute) // until groups and queues count as stopped

	for _, log := range parse(do("GET /v1/topics/orders", "").Body).get("logs").list() {
		w.orderBytes = append(w.orderBytes, log.get("bytes").text())
	}
	w.heldBytes = parse(do("GET /v1/topics/jobs/retention", "").Body).get("heldBytes").text()
	return w
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openTransaction begins the Kafka transaction tx, and writes nothing. It outlasts the test.
func openTransaction(t *testing.T, kafka *kgo.Client) {
	start := kmsg.NewPtrInitProducerIDRequest()
	start.TransactionalID = new("tx")
	start.TransactionTimeoutMillis = int32((15 * time.Minute).Milliseconds())
	producer, err := start.RequestWith(t.Context(), kafka)
	must(t, err)
	add := kmsg.AddOffsetsToTxnRequest{TransactionalID: "tx", ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Group: "unused"}
	added, err := add.RequestWith(t.Context(), kafka)
	must(t, err)
	must(t, kerr.ErrorForCode(added.ErrorCode))
}
