//go:build cluster

package tenants

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const kafkaRequestBytes = 100 << 20

// startPlain starts three brokers with default settings and no memory limit.
func startPlain(t *testing.T) *harness.Cluster {
	return harness.StartCluster(t, harness.ClusterOptions{Size: 3, Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}})
}

func plainClient(t *testing.T, c *harness.Cluster) *kgo.Client {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Broker(0).Addr(harness.KafkaPort)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func requireSmallBrokers(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for i, b := range c.Live() {
		peak := b.PeakRSS(t) >> 20
		if t.Logf("broker %d: peak RSS %d MiB", i, peak); peak >= 512 {
			t.Errorf("broker %d exceeded 512 MiB", i)
		}
	}
}

// sendConcurrently sends req, which must not be flexible, on n connections and returns the responses.
func sendConcurrently(t *testing.T, b *harness.Broker, n int, req kmsg.Request) []kmsg.Response {
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)
	if size := len(frame) - 4; size > kafkaRequestBytes || size < kafkaRequestBytes*99/100 {
		t.Fatalf("the request has %d bytes", size)
	}
	exchange := func(resp kmsg.Response) error {
		nc, err := net.Dial("tcp", b.Addr(harness.KafkaPort))
		if err != nil {
			return err
		}
		defer nc.Close()
		_ = nc.SetDeadline(time.Now().Add(5 * time.Minute))
		if _, err := nc.Write(frame); err != nil {
			return err
		}
		var head struct{ Size, CorrelationID uint32 }
		if err := binary.Read(nc, binary.BigEndian, &head); err != nil {
			return err
		}
		body := make([]byte, head.Size-4)
		if _, err := io.ReadFull(nc, body); err != nil {
			return err
		}
		return resp.ReadFrom(body)
	}
	responses := make([]kmsg.Response, n)
	var wg sync.WaitGroup
	for i := range responses {
		responses[i] = req.ResponseKind()
		wg.Go(func() {
			if err := exchange(responses[i]); err != nil {
				t.Errorf("%s %d: %v", kmsg.NameForKey(req.Key()), i, err)
			}
		})
	}
	wg.Wait()
	return responses
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// All requests go to one broker, for partitions that it leads.
func TestTwentyProduceRequestsOf100MiB(t *testing.T) {
	const requests, batches = 20, 104
	c := startPlain(t)
	c.Broker(0).CreateTopic(t, "wide", 384, "")
	var b recordbatch.Builder
	b.Reset(time.Now().UnixMilli())
	b.Append(&recordbatch.Record{Value: randomBytes(kafkaRequestBytes/batches - 200)})
	batch := b.Seal(nil)
	recordbatch.SetProducer(batch, -1, -1, -1)

	cl, topic := plainClient(t, c), kmsg.ProduceRequestTopic{Topic: "wide"}
	harness.Eventually(t, patience, "broker 0 leads a third of the partitions", func() bool {
		topic.Partitions = nil
		resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic.Topic}}}).RequestWith(t.Context(), cl)
		if err != nil {
			return false
		}
		for _, p := range resp.Topics[0].Partitions {
			if p.Leader == 0 && len(topic.Partitions) < batches {
				topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: batch})
			}
		}
		return len(topic.Partitions) == batches
	})

	began, outcomes := time.Now(), map[error]int{}
	for _, resp := range sendConcurrently(t, c.Broker(0), requests, &kmsg.ProduceRequest{Version: 8, Acks: -1, Topics: []kmsg.ProduceRequestTopic{topic}}) {
		for _, topic := range resp.(*kmsg.ProduceResponse).Topics {
			for _, p := range topic.Partitions {
				outcomes[kerr.ErrorForCode(p.ErrorCode)]++
			}
		}
	}
	t.Logf("outcomes of the batches after %s: %v", time.Since(began).Round(time.Second), outcomes)
	total := 0
	for err, n := range outcomes {
		if total += n; err != nil && !kerr.IsRetriable(err) { // a slow disk may cause timeouts
			t.Errorf("%d batches: %v", n, err)
		}
	}
	if total != requests*batches || outcomes[nil] == 0 {
		t.Errorf("%d of %d batches have an outcome, and %d are stored", total, requests*batches, outcomes[nil])
	}
	requireSmallBrokers(t, c)
}

// These requests are held in memory at once. Metadata repeats its names in the response.
func TestOtherRequestsOf100MiB(t *testing.T) {
	c := startPlain(t)
	join := joinRequest("g", kafkaRequestBytes-1000)
	sendConcurrently(t, c.Broker(0), 6, join)
	metadata := &kmsg.MetadataRequest{Version: 4}
	for i := range kafkaRequestBytes / 32_010 {
		metadata.Topics = append(metadata.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint(i, strings.Repeat("t", 32_000)))})
	}
	sendConcurrently(t, c.Broker(0), 4, metadata)
	requireSmallBrokers(t, c)
}

// franz-go puts a batch for each partition of a broker into one request, here of about 30 MB.
func TestDefaultFranzGoOnAWideTopic(t *testing.T) {
	c := startPlain(t)
	c.Broker(0).CreateTopic(t, "wide", 96, "")
	records := make([]*kgo.Record, 9000)
	for i := range records {
		records[i] = &kgo.Record{Topic: "wide", Key: fmt.Append(nil, i), Value: randomBytes(10_000)}
	}
	cl, began := plainClient(t, c), time.Now()
	defer time.AfterFunc(2*time.Minute, cl.Close).Stop() // a context does not end idempotent retries
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d records acknowledged in %s", len(records), time.Since(began).Round(100*time.Millisecond))
	requireSmallBrokers(t, c)
}

// Tenant a declares requests of 100 MiB and stops within their first batch or field.
func TestStalledLargeRequests(t *testing.T) {
	c := start(t, 1, nil)
	produce := &kmsg.ProduceRequest{Version: 8, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "a.t"}}}
	produce.Topics[0].Partitions = []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, 20_000)}}
	for _, req := range []kmsg.Request{produce, joinRequest("a.g", 20_000)} {
		frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)
		binary.BigEndian.PutUint32(frame, kafkaRequestBytes)
		for range 20 {
			if _, err := c.a.connect(t, 0).Write(frame[:10_000]); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.awaitPool(t, "produce_body_bytes")
	c.awaitPool(t, "request_body_bytes")
	c.requireService(t)
	requireSmallBrokers(t, c.Cluster)
}
