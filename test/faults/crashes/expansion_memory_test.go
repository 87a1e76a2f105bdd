//go:build faults

package crashes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// precompressed is a kgo.Compressor that returns the same bytes for every batch.
type precompressed []byte

func (p precompressed) Compress(*bytes.Buffer, []byte, ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	return p, kgo.CodecGzip
}

// BenchmarkExpansionMemory sends gzip batches that expand a thousandfold to three brokers with default
// settings, from 20 clients at once, and then reads and compacts those that are accepted. It reports
// the highest peak RSS after each step.
//
//	go test -tags faults -run '^$' -bench ExpansionMemory -benchtime 1x ./test/faults/crashes
func BenchmarkExpansionMemory(b *testing.B) {
	c := harness.StartCluster(b, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}})
	first := c.Broker(0)
	first.CreateTopic(b, "t", 1, `{"cleanupPolicy":"compact","segmentMs":1000,"minCompactionLagMs":3600000}`)
	ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
	defer cancel()
	kafka := func(opts ...kgo.Opt) *kgo.Client {
		cl, _ := kgo.NewClient(append(opts, kgo.SeedBrokers(first.Addr(harness.KafkaPort)), kgo.DefaultProduceTopic("t"))...)
		return cl
	}
	step := func(name string, clients int, fn func(i int) error) {
		var wg sync.WaitGroup
		for i := range clients {
			wg.Go(func() {
				if err := fn(i); err != nil {
					b.Errorf("%s: %v", name, err)
				}
			})
		}
		wg.Wait()
		peak := 0.0
		for _, broker := range c.Live() {
			peak = max(peak, float64(broker.PeakRSS(b))/mib)
		}
		b.ReportMetric(peak, "MiB-"+name)
	}

	zeros := make([]byte, 15_000_000)
	gzip, _ := kgo.DefaultCompressor(kgo.GzipCompression())
	member, _ := gzip.Compress(new(bytes.Buffer), zeros)
	step("1-rejected", 20, func(int) error {
		cl := kafka(kgo.WithCompressor(precompressed(bytes.Repeat(member, 900_000/len(member)))))
		defer cl.Close()
		if err := cl.ProduceSync(ctx, &kgo.Record{Value: zeros[:990_000]}).FirstErr(); err == nil {
			return errors.New("accepted")
		} else if !errors.Is(err, kerr.MessageTooLarge) {
			return err
		}
		return nil
	})
	step("2-accepted", 20, func(i int) error {
		cl := kafka(kgo.WithCompressor(gzip), kgo.ProducerBatchMaxBytes(64<<20), kgo.ManualFlushing(), kgo.ProduceRequestTimeout(time.Minute))
		defer cl.Close()
		var result kgo.FirstErrPromise
		for _, key := range []int{-1, 3 * i, 3*i + 1, 3*i + 2} {
			cl.Produce(ctx, &kgo.Record{Key: fmt.Append(nil, key), Value: zeros}, result.Promise())
		}
		return errors.Join(cl.Flush(ctx), result.Err())
	})
	step("3-go-client", 8, func(int) error {
		cl, _ := client.New(client.Config{Servers: []string{first.URL(harness.AdminPort, "")}})
		defer cl.Close()
		for _, err := range cl.Read(ctx, "t", 0, client.FromEarliest().ToEnd()) {
			return err
		}
		return errors.New("no records")
	})
	step("4-json", 8, func(int) error {
		for {
			resp, err := http.Get(first.URL(harness.AdminPort, "/v1/topic/t/partitions/0/records?offset=0"))
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, resp.Body)
			if resp.Body.Close(); resp.StatusCode == http.StatusOK {
				return err
			} else if resp.StatusCode != http.StatusTooManyRequests {
				return errors.New(resp.Status)
			}
		}
	})
	step("5-compacted", 1, func(int) error {
		first.Must(b, 200, "PATCH", harness.AdminPort, "/v1/topics/t", `{"config":{"minCompactionLagMs":0}}`)
		for ctx.Err() == nil {
			cl := kafka(kgo.ConsumeTopics("t"), kgo.FetchMaxBytes(1))
			records := cl.PollRecords(ctx, 1).Records()
			if cl.Close(); len(records) > 0 && records[0].Offset > 0 {
				break
			}
			time.Sleep(time.Second)
		}
		return ctx.Err()
	})
}
