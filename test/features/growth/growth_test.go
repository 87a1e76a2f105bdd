//go:build integration

package growth

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the test with faults")
	seeds     = flag.Uint64("seeds", 1, "how many seeds it runs")
)

const keepKeyOrder = `"keepKeyOrder":true`

// Without faults, no writer notices a growth, even the first, which turns the setting on.
func TestT7GrowthFailsNoWrite(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, "")
		w.slowAll(2 * time.Millisecond)
		l := w.startLoad()
		for _, body := range []string{partitionsBody(12), partitionsBody(17)} {
			time.Sleep(300 * time.Millisecond)
			w.Want(200, "PATCH /v1/topics/t", body)
		}
		time.Sleep(500 * time.Millisecond)
		l.finish()
		if len(l.failures) > 0 {
			t.Errorf("writes have failed: %q", l.failures)
		}
		w.check(l, 2)
	})
}

// A leader confirms a topic before its first write, while other topics are being written to the topic log.
func TestT8FirstWritesWhileTopicsAreCreated(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, "")
		w.slowAll(5 * time.Millisecond)
		var applications sync.WaitGroup
		for i := range 40 {
			time.Sleep(4 * time.Millisecond)
			applications.Go(func() {
				api := w.At(w.URL(i % 3))
				began := time.Now()
				created, _ := api.Try("POST /v1/topics", fmt.Sprintf(`{"name":"t%d","partitions":3,"config":{%s}}`, i, keepKeyOrder))
				written, _ := api.Try(fmt.Sprintf("POST /v1/topic/t%d/messages?partitionKey=k%d", i, i), "1")
				succeeded := created.Status == 201 && written.Status == 200
				if took := time.Since(began); !succeeded || took > 2*time.Second {
					t.Errorf("topic %d after %s: statuses %d and %d: %s", i, took, created.Status, written.Status, written.Body)
				}
			})
		}
		applications.Wait()
	})
}

func TestT7GrowthUnderFaults(t *testing.T) {
	integration.Simulation(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprintf("seed=%d,brokers=%d", seed, size), func(t *testing.T) {
				nodetest.Bubble(t, func(t *testing.T) { growUnderFaults(t, size, rand.New(rand.NewPCG(seed, uint64(size)))) })
			})
		}
	}
}

func growUnderFaults(t *testing.T, size int, rng *rand.Rand) {
	partitioners := topology.SettingKeywords("partitioner")
	partitions := 1 + rng.IntN(3)
	w := startWorld(t, size, partitions, fmt.Sprintf(`%s,"partitioner":%q`, keepKeyOrder, partitioners[rng.IntN(len(partitioners))]))
	w.interval = 200 * time.Millisecond
	l := w.startLoad()
	defer func() {
		if t.Failed() {
			t.Logf("failed attempts: %q", l.failures)
		}
	}()
	faults := rng.Perm(3)
	for _, fault := range faults {
		partitions += 1 + rng.IntN(partitions+2)
		driver, other := rng.IntN(size), rng.IntN(size)
		delay := time.Duration(rng.IntN(60)) * time.Millisecond // a growth takes about that long
		w.slowAll(3 * time.Millisecond)
		time.Sleep(time.Duration(rng.IntN(400)) * time.Millisecond)
		grow := func() { _, _ = w.At(w.URL(driver)).Try("PATCH /v1/topics/t", partitionsBody(partitions)) }

		switch {
		case fault == 0 || size == 1:
			t.Logf("to %d partitions: the driver, broker %d, dies after %s", partitions, driver, delay)
			interrupt(grow, delay, func() { w.Kill(driver) })
			w.Start(driver)
		case fault == 1:
			t.Logf("to %d partitions: broker %d drives, and %d is cut off after %s", partitions, driver, other, delay)
			interrupt(grow, delay, func() { w.Isolate(other) })
		default:
			t.Logf("to %d partitions: broker %d misses the growth, and then takes over", partitions, other)
			w.Isolate(other)
			w.growEventually(partitions)
			successor := (other + 1) % size
			w.Kill(successor)
			w.Network.Heal()
			time.Sleep(2 * time.Second)
			w.Start(successor)
		}
		w.Network.Heal()
		w.AwaitReady()
		w.growEventually(partitions)
	}
	w.AwaitSettled()
	time.Sleep(2 * time.Second)
	l.finish()
	w.check(l, len(faults))
}

// The first growth needs every broker, and so fails. One of a topic that was created with key order succeeds.
func TestT7GrowthWithABrokerDownFailsOrKeepsOrder(t *testing.T) {
	integration.Simulation(t)
	for down := range 3 {
		t.Run(fmt.Sprint("broker=", down), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) { growWithout(t, down) })
		})
	}
}

func growWithout(t *testing.T, down int) {
	w := startWorld(t, 3, 3, keepKeyOrder)
	w.Want(201, "POST /v1/topics", `{"name":"first","partitions":3}`)
	w.interval = 500 * time.Millisecond
	l := w.startLoad()
	time.Sleep(time.Second)
	w.Kill(down)
	w.AwaitReady()

	w.Want(503, "PATCH /v1/topics/first", partitionsBody(4))
	if w.growAsKafka("first", 4) == nil {
		t.Error("CreatePartitions has succeeded without a broker that it needs")
	}
	w.Want(200, "PATCH /v1/topics/t", partitionsBody(4))
	time.Sleep(time.Second)
	w.must(w.growAsKafka("t", 7))
	time.Sleep(time.Second)

	w.Start(down)
	w.AwaitSettled()
	time.Sleep(time.Second)
	l.finish()
	w.check(l, 2)
	first := nodetest.Decode[topology.Topic](t, w.Want(200, "GET /v1/topics/first", ""))
	if first.Partitions != 3 {
		t.Errorf("the failed growths have left %d partitions", first.Partitions)
	}
}

// interrupt calls fault while request runs, or after it if that is faster, and waits for both.
func interrupt(request func(), after time.Duration, fault func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		request()
	}()
	time.Sleep(after)
	fault()
	<-done
}

func TestT7WritesResumeWhenTheDriverDies(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, keepKeyOrder)
		w.slowAll(20 * time.Millisecond)
		driver, survivor := w.At(w.URL(0)), w.At(w.URL(1))
		began := time.Now()
		interrupt(func() { _, _ = driver.Try("PATCH /v1/topics/t", partitionsBody(6)) }, 0, func() {
			for topic := w.topicAt(1); !topic.IsGrowing(); topic = w.topicAt(1) {
				time.Sleep(time.Millisecond)
			}
			w.Kill(0)
		})
		survivor.Want(200, "POST /v1/topic/t/messages?partitionKey=k", "1")
		if paused := time.Since(began); paused > 5*time.Second {
			t.Errorf("the write has waited for %s", paused)
		}
		if topic := w.topicAt(1); topic.Partitions != 3 || topic.IsGrowing() {
			t.Errorf("the topic has %d partitions and the state %+v", topic.Partitions, topic.KeyOrder)
		}

		// With the setting on since creation, a growth needs only a majority. A new setting needs every broker.
		w.growEventually(6)
		survivor.Want(201, "POST /v1/topics", `{"name":"later","partitions":1}`)
		r := survivor.Want(503, "PATCH /v1/topics/later", partitionsBody(2))
		if !strings.Contains(r.Body, "broker 0 is down") {
			t.Error(r.Body)
		}
	})
}

// Clients that choose partitions for their own reasons are neither rejected nor moved.
func TestT8ChosenPartitionsStay(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 1, 1, "")
		ctx := t.Context()
		kafka := w.Kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		manual, err := w.Client(client.Config{}).Producer(client.ProducerConfig{Manual: true})
		w.must(err)
		keys := keysOf("chosen")
		write := func() {
			for _, key := range keys {
				w.must(kafka.ProduceSync(ctx, &kgo.Record{Topic: "t", Key: []byte(key)}).FirstErr())
				_, err := manual.Send(ctx, client.Record{Topic: "t", Key: []byte(key)})
				w.must(err)
				w.Want(200, "POST /v1/topic/t/messages?partition=0&partitionKey="+key, "1")
			}
		}
		write()

		admin := kadm.NewClient(kafka)
		altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: topology.KeepKeyOrderConfig, Value: new("true")}}, "t")
		w.must(err)
		w.must(altered[0].Err)
		replaced, err := admin.AlterTopicConfigsState(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("86400000")}}, "t")
		w.must(err)
		w.must(replaced[0].Err)
		grown, err := admin.UpdatePartitions(ctx, 4, "t")
		w.must(err)
		w.must(grown.Error())
		write()

		topic, perCall := w.topicAt(0), 3*len(keys)
		if b := topic.Boundaries(); len(b) != 1 || b[0].Ends[0] != topology.Offset(perCall) {
			t.Errorf("the boundaries are %v, want one at %d", b, perCall)
		}
		if got := len(w.Broker(0).Stored("t", 0)); got != 2*perCall {
			t.Errorf("partition 0 has %d records, want %d", got, 2*perCall)
		}
	})
}

func TestT7BoundariesAreBoundedAndEndWithTheSetting(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 1, 1, keepKeyOrder)
		for i := range topology.MaxBoundaries {
			w.Want(200, "PATCH /v1/topics/t", partitionsBody(2+i))
		}
		if r := w.Want(409, "PATCH /v1/topics/t", partitionsBody(100)); !strings.Contains(r.Body, "the limit is 64 growths") {
			t.Error(r.Body)
		}
		w.Want(200, "PATCH /v1/topics/t", `{"partitions":100,"config":{"keepKeyOrder":false}}`)
		if topic := w.topicAt(0); topic.Partitions != 100 || len(topic.Boundaries()) > 0 {
			t.Errorf("%d partitions and %d boundaries", topic.Partitions, len(topic.Boundaries()))
		}
	})
}
