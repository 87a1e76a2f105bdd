//go:build cluster

package kafkaproto

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// BenchmarkRelayCPU compares the CPU time of three brokers with direct and with relayed clients,
// which take turns on one cluster. The relayed clients connect only to broker 0, so two thirds of
// their requests are relayed, as behind a load balancer. An iteration of "single" waits for
// 8,000 flushes in a row, so it takes long on a busy disk.
func BenchmarkRelayCPU(b *testing.B) {
	for _, workload := range []struct {
		name              string
		secure            bool
		records, inFlight int // of 1 KiB, per turn
	}{{"batched", false, 100_000, 8000}, {"batched-TLS", true, 100_000, 8000}, {"single", false, 2000, 1}} {
		b.Run(workload.name, func(b *testing.B) {
			o := harness.ClusterOptions{Prepare: func(_ int, o *harness.Options) { o.Env["SKEIN_AUTH"], o.Env["SKEIN_ADMIN_PASSWORD_FILE"] = "off", "" }}
			if workload.secure {
				o.Security = harness.NewSecurity(b)
			}
			r := startRelayed(b, o)
			value := make([]byte, 1024)
			_, _ = rand.NewChaCha8([32]byte{}).Read(value)
			var produce, consume [2]time.Duration // direct and relayed
			turn := 0
			for b.Loop() {
				for _, mode := range []int{0, 1, 1, 0} {
					turn++
					topic := fmt.Sprint("turn-", turn)
					r.Broker(0).CreateTopic(b, topic, relayedPartitions, "")
					produce[mode] += r.cpuOf(mode == 1, func(cl *kgo.Client) {
						var failed atomic.Int32
						ctx := r.context() // -timeout does not apply to benchmarks
						for i := range workload.records {
							cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: int32(i % relayedPartitions), Value: value}, func(_ *kgo.Record, err error) {
								if err != nil {
									failed.Add(1)
								}
							})
						}
						if err := cl.Flush(ctx); err != nil || failed.Load() > 0 {
							b.Fatalf("%s, relayed %t: %d records failed: %v", topic, mode == 1, failed.Load(), err)
						}
					}, kgo.MaxBufferedRecords(workload.inFlight), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
					consume[mode] += r.cpuOf(mode == 1, func(cl *kgo.Client) {
						for left, ctx := workload.records, r.context(); left > 0; {
							fetches := cl.PollFetches(ctx)
							must(0, fetches.Err())(b)
							left -= fetches.NumRecords()
						}
					}, kgo.ConsumeTopics(topic))
				}
			}
			records := float64(turn / 2 * workload.records)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(produce[0])/records, "direct-produce-ns/record")
			b.ReportMetric(float64(consume[0])/records, "direct-consume-ns/record")
			b.ReportMetric(float64(produce[1])/float64(produce[0]), "produce-ratio")
			b.ReportMetric(float64(consume[1])/float64(consume[0]), "consume-ratio")
			b.ReportMetric(float64(produce[1]+consume[1])/float64(produce[0]+consume[0]), "ratio")
		})
	}
}

// cpuOf returns the CPU time that the brokers use while a new client works.
func (r *relayed) cpuOf(relay bool, work func(*kgo.Client), opts ...kgo.Opt) (used time.Duration) {
	if !relay {
		opts = append(opts, kgo.SeedBrokers(r.Broker(0).Addr(harness.KafkaPort)),
			kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) { return r.dial(ctx, addr, addr) }))
	}
	cl := r.client([]int{0}, opts...)
	defer cl.Close()
	for _, b := range r.Live() {
		used -= b.CPU(r.t)
	}
	work(cl)
	for _, b := range r.Live() {
		used += b.CPU(r.t)
	}
	return used
}
