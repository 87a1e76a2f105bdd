//go:build integration || faults

package delivery

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	pipelinePartitions = 6
	pipelineWorkers    = 3
	pipelineWindow     = 120 // inputs that may be unprocessed
)

var outputTopics = []string{"invoices", "emails"}

func TestExactlyOnce(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		p := startPipeline(t, nodetest.StartCluster(t, 3, "--lag-refresh=0").API(t))
		p.awaitProgress()
		p.finish()
	})
}

// pipeline is a consume-transform-produce loop over HTTP. Its consumers use a random broker for each
// request, join and leave, repeat transactions, and send some for records that they have lost.
type pipeline struct {
	t   *testing.T
	api *nodetest.API

	feeding, working         sync.WaitGroup
	stopFeeding, stopWorking atomic.Bool
	inputs, processed        atomic.Int64 // processed counts only known outcomes

	mu       sync.Mutex
	statuses map[int]int // of transactions; 0 for a lost response
}

func startPipeline(t *testing.T, api *nodetest.API) *pipeline {
	p := &pipeline{t: t, api: api, statuses: map[int]int{}}
	for _, name := range append([]string{"inputs"}, outputTopics...) {
		createTopic(api, name, pipelinePartitions)
	}
	t.Cleanup(p.stop)
	p.feeding.Go(p.feed)
	for i := range pipelineWorkers {
		p.working.Go(func() { p.work(fmt.Sprint("worker", i)) })
	}
	return p
}

func (p *pipeline) stop() {
	p.stopFeeding.Store(true)
	p.stopWorking.Store(true)
	p.feeding.Wait()
	p.working.Wait()
}

func (p *pipeline) broker() *nodetest.API {
	running := p.api.Servers()
	return p.api.At(running[rand.IntN(len(running))])
}

type keyValue struct{ Key, Value json.RawMessage }

// poll returns ok = false if the request failed.
func (p *pipeline) poll(id, query string) (records []keyValue, pollID string, ok bool) {
	r, _ := p.broker().Try("POST /v1/consumer/poll?consumerId="+id+"&ack=none&"+query, "", "Accept", recordsType)
	if r.Status != http.StatusOK {
		return nil, "", r.Status == http.StatusNoContent
	}
	for _, batch := range nodetest.Decode[[]struct{ Records []keyValue }](p.t, r) {
		records = append(records, batch.Records...)
	}
	return records, r.Header.Get("Skein-Poll-Id"), true
}

// read returns all records of a partition. It reads until a response is empty, because a follower asks
// the leader only at its own end.
func (p *pipeline) read(topic string, partition int) (records []keyValue) {
	type page struct {
		Records []keyValue
		Next    int
	}
	b := p.broker()
	for offset := 0; ; {
		request := fmt.Sprintf("GET /v1/topic/%s/partitions/%d/records?offset=%d", topic, partition, offset)
		got := nodetest.Decode[page](p.t, b.Want(http.StatusOK, request, ""))
		if got.Next == offset {
			return records
		}
		records = append(records, got.Records...)
		offset = got.Next
	}
}

// transact repeats a request until it is committed or gets 409, and reports which.
func (p *pipeline) transact(query, body string, header ...string) (committed bool) {
	for !p.stopWorking.Load() {
		r, _ := p.broker().Try("POST /v1/transactions"+query, body, header...)
		p.mu.Lock()
		p.statuses[r.Status]++
		p.mu.Unlock()
		switch r.Status {
		case http.StatusOK, http.StatusAccepted:
			return true
		case http.StatusConflict:
			return false
		case 0, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
			pause()
		default:
			p.t.Errorf("transaction%s: %d %s", query, r.Status, r.Body)
			return false
		}
	}
	return false
}

// feed writes the inputs 0, 1, 2 and so on. Those of one partition have the same key.
func (p *pipeline) feed() {
	for !p.stopFeeding.Load() {
		first := p.inputs.Load()
		if first-p.processed.Load() > pipelineWindow {
			pause()
			continue
		}
		var body strings.Builder
		for n := first; n < first+10; n++ {
			fmt.Fprintf(&body, `{"topic":"inputs","partition":%d,"key":"%[1]d","value":%d}`, n%pipelinePartitions, n)
		}
		if p.transact("", body.String(), "Idempotency-Key", fmt.Sprint(first)) {
			p.inputs.Add(10)
		}
	}
}

func (p *pipeline) work(id string) {
	post := func(path string) { _, _ = p.broker().Try("POST "+path+"consumerId="+id, "") }
	for !p.stopWorking.Load() {
		records, pollID, ok := p.poll(id, "wait=100ms&maxRecords=7")
		if !ok {
			post("/v1/consumer/register?group=billing&topic=inputs&")
		}
		if len(records) == 0 {
			pause()
			continue
		}
		var body strings.Builder
		for _, r := range records {
			for _, topic := range outputTopics {
				fmt.Fprintf(&body, `{"topic":%q,"key":%s,"value":%s}`, topic, r.Key, r.Value)
			}
		}
		query := "?consumerId=" + id + "&ack=" + pollID
		var racing sync.WaitGroup
		switch rand.IntN(8) {
		case 0:
			racing.Go(func() { post("/v1/consumer/goodbye?") })
		case 1:
			racing.Go(func() { p.poll(id, "wait=0s") })
		case 2:
			racing.Go(func() { p.transact(query, body.String()) })
		}
		if p.transact(query, body.String()) {
			p.processed.Add(int64(len(records)))
		}
		racing.Wait()
	}
}

func (p *pipeline) awaitProgress() {
	target := p.processed.Load() + 2*pipelineWindow
	nodetest.AwaitWithin(p.t, 2*patience, "inputs are processed", func() bool { return p.processed.Load() >= target || p.t.Failed() })
}

// finish checks that each input has exactly one output in each topic, in the order of its partition.
func (p *pipeline) finish() {
	t := p.t
	p.stopFeeding.Store(true)
	p.feeding.Wait()
	inputs := int(p.inputs.Load())
	nodetest.AwaitWithin(t, 2*patience, "all inputs are committed", func() bool {
		var group struct{ Partitions []struct{ Committed int } }
		r, err := p.broker().Try("GET /v1/groups/billing", "")
		committed := 0
		if err == nil && json.Unmarshal([]byte(r.Body), &group) == nil {
			for _, partition := range group.Partitions {
				committed += partition.Committed
			}
		}
		return committed >= inputs
	})
	p.stop()
	t.Logf("%d inputs; statuses of transactions: %v", inputs, p.statuses)
	if processed := int(p.processed.Load()); processed > inputs {
		t.Errorf("transactions for %d inputs succeeded, but there are %d", processed, inputs)
	}
	for _, topic := range outputTopics {
		outputs := map[int]int{} // by input partition
		total := 0
		for partition := range pipelinePartitions {
			for _, r := range p.read(topic, partition) {
				n, _ := strconv.Atoi(string(r.Value))
				source := n % pipelinePartitions
				if want := source + outputs[source]*pipelinePartitions; n != want {
					t.Fatalf("%s has the output of %d where that of %d belongs", topic, n, want)
				}
				outputs[source]++
				total++
			}
		}
		if total != inputs {
			t.Errorf("%s has %d outputs for %d inputs", topic, total, inputs)
		}
	}
}

// pause keeps a retry loop from taking the brokers' processors.
func pause() { time.Sleep(10 * time.Millisecond) }
