//go:build kafka

package kafkajvm

import (
	"context"
	"encoding/json"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const verifiedPartitions = 10

// offsets has one offset per partition.
type offsets [verifiedPartitions]int64

type position struct {
	Partition int
	Offset    int64
}

// event is an output line of VerifiableProducer or VerifiableConsumer.
type event struct {
	position
	Name    string
	Value   string
	Success bool
	Offsets []position
}

// verifier compares the tools' events with the cluster's state.
type verifier struct {
	t      *testing.T
	client *kgo.Client
	tools  []*jvm

	acked, consumed map[position]string
	end             offsets           // after the last acknowledged record
	committed       offsets           // highest offset that was acknowledged or fetched
	floor           map[*jvm]*offsets // each consumer's own last commits
}

func (v *verifier) readEvents() {
	for _, tool := range v.tools {
		for line := range strings.Lines(tool.newLines()) {
			if strings.HasPrefix(line, "{") {
				v.apply(tool, line)
			}
		}
	}
}

func (v *verifier) apply(tool *jvm, line string) {
	var e event
	must(v.t, json.Unmarshal([]byte(line), &e))
	switch e.Name {
	case "producer_send_error":
		v.t.Fatalf("a send failed: %s", line)
	case "producer_send_success":
		// After a leader change, a partition's batches are in flight on two connections, and the client
		// reports them in either order. checkStored checks the order of the offsets.
		if old, ok := v.acked[e.position]; ok {
			v.t.Fatalf("the offset was already acknowledged for the value %s: %s", old, line)
		}
		v.acked[e.position] = e.Value
		v.end[e.Partition] = max(v.end[e.Partition], e.Offset+1)
	case "record_data":
		if old, ok := v.consumed[e.position]; ok && old != e.Value {
			v.t.Fatalf("the record had the value %s before: %s", old, line)
		}
		if floor := v.floor[tool][e.Partition]; e.Offset < floor {
			v.t.Fatalf("delivered below the committed offset %d: %s", floor, line)
		}
		v.consumed[e.position] = e.Value
	case "offsets_committed":
		if !e.Success {
			return
		}
		for _, p := range e.Offsets {
			v.floor[tool][p.Partition] = p.Offset
			v.committed[p.Partition] = max(v.committed[p.Partition], p.Offset)
		}
	}
}

// checkCommitted fails if any broker reports less than an earlier commit or fetch, as a deposed
// coordinator might. It returns false if no broker reports offsets.
func (v *verifier) checkCommitted() (reported bool) {
	for _, b := range v.client.SeedBrokers() {
		ctx, cancel := context.WithTimeout(v.t.Context(), time.Second)
		req := kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: "verify", MemberEpoch: -1}}}
		resp, err := req.RequestWith(ctx, b)
		cancel()
		if err != nil || resp.Groups[0].ErrorCode != 0 {
			continue
		}
		var fetched offsets
		for _, topic := range resp.Groups[0].Topics {
			for _, p := range topic.Partitions {
				fetched[p.Partition] = p.Offset
			}
		}
		for p, before := range v.committed {
			if fetched[p] < before {
				v.t.Fatalf("the committed offset of partition %d went from %d back to %d", p, before, fetched[p])
			}
		}
		v.committed, reported = fetched, true
	}
	return reported
}

// awaitCommits waits until the group has committed, in every partition, all records acknowledged so
// far and extra more.
func (v *verifier) awaitCommits(step string, extra int64) {
	v.t.Helper()
	v.readEvents()
	target := v.end
	v.tools[len(v.tools)-1].Await("the group commits after "+step, func() bool {
		v.readEvents()
		done := v.checkCommitted()
		for p, end := range target {
			done = done && v.committed[p] >= end+extra
		}
		return done
	})
	v.t.Logf("%s: %d records acknowledged", step, len(v.acked))
}

func TestVerifiableThroughFaults(t *testing.T) {
	c := startCluster(t, harness.ClusterOptions{Most: 5})
	v := &verifier{
		t: t, client: c.client(),
		acked: map[position]string{}, consumed: map[position]string{}, floor: map[*jvm]*offsets{},
	}
	_, err := kadm.NewClient(v.client).CreateTopic(t.Context(), verifiedPartitions, 3, nil, "verified")
	must(t, err)

	// VerifiableProducer disables retries, and so idempotence: restore the client's defaults. The
	// short timeout makes clients abandon requests that a paused broker later reads.
	config := c.properties("enable.idempotence=true", "retries=2147483647", "request.timeout.ms=2000",
		"heartbeat.interval.ms=500", "linger.ms=50")
	start := func(class, args string) *jvm {
		tool := c.java(allJars, toolsPackage+class,
			append(strings.Fields(args), "--bootstrap-server", c.bootstrap, "--topic", "verified", "--command-config", config)...)
		v.tools, v.floor[tool] = append(v.tools, tool), new(offsets)
		return tool
	}
	const consumerArgs = "--group-id verify --group-protocol classic --verbose"
	producer := start("VerifiableProducer", "--throughput 200 --repeating-keys 100")
	first := start("VerifiableConsumer", consumerArgs)
	v.awaitCommits("the start", 5)

	var second *jvm
	var victim int
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"killing the coordinator", func() { victim = c.coordinator("verify"); c.Kill(victim) }},
		{"adding a consumer", func() { second = start("VerifiableConsumer", consumerArgs) }},
		{"a restart", func() { c.Start(t, victim); c.WaitWhole(t, timeout) }},
		{"pausing the coordinator", func() { victim = c.coordinator("verify"); c.Pause(victim) }},
		{"resuming it", func() { c.Resume(victim); c.WaitWhole(t, timeout) }},
		{"scaling to 5", func() { c.Resize(t, 5, timeout) }},
		{"killing all brokers", func() { c.Kill(0, 1, 2, 3, 4); c.StartAll(t) }},
		{"scaling to 3", func() { c.Resize(t, 3, timeout) }},
		{"removing a consumer", first.stop},
	} {
		step.do()
		v.awaitCommits(step.name, 5)
	}
	producer.stop()
	v.awaitCommits("the last record", 0)
	second.stop()
	v.readEvents()

	c.WaitAlike(t, "verified")
	for _, b := range c.Live() {
		v.checkStored(b)
	}
	if !maps.Equal(v.consumed, v.acked) {
		t.Errorf("the %d consumed records differ from the %d acknowledged ones", len(v.consumed), len(v.acked))
	}
}

// checkStored checks that a broker has exactly the acknowledged records, in the order of sending
// and without gaps.
func (v *verifier) checkStored(b *harness.Broker) {
	stored := map[position]string{}
	for p, records := range b.ReadAll(v.t, "verified", verifiedPartitions) {
		previous := -1
		for i, r := range records {
			if r.Offset != int64(i) {
				v.t.Fatalf("record %d of partition %d has the offset %d", i, p, r.Offset)
			}
			n := number(v.t, r.Value)
			if n <= previous {
				v.t.Fatalf("partition %d has %d after %d", p, n, previous)
			}
			stored[position{p, r.Offset}], previous = strconv.Itoa(n), n
		}
	}
	if !maps.Equal(stored, v.acked) {
		v.t.Errorf("the %d records on %s differ from the %d acknowledged ones", len(stored), b.Host, len(v.acked))
	}
}
