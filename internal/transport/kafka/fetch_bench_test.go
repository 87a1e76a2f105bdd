//go:build integration

package kafka_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// BenchmarkFetchBacklog measures full responses from the page cache, to a client that discards them.
func BenchmarkFetchBacklog(b *testing.B) {
	for _, size := range []int{16_000, 300_000} {
		b.Run(fmt.Sprintf("batch=%d", size), func(b *testing.B) {
			const partitions, partitionBytes = 3, 8 << 20
			broker := nodetest.Start(b)
			broker.Create("t", partitions)
			for p := range partitions {
				broker.Add("t", p, slices.Repeat(noiseRecords(size), partitionBytes/size)...)
			}
			nc, err := net.Dial("tcp", broker.KafkaAddr)
			if err != nil {
				b.Fatal(err)
			}
			defer nc.Close()
			format, buf := kmsg.NewRequestFormatter(kmsg.FormatterClientID("kgo")), make([]byte, 4<<20)
			total, step := 0, int64(1<<20/size)
			b.ReportAllocs()
			for at := int64(0); b.Loop(); at = (at + step) % (7 * step) {
				req := fetchFrom("t", at, at, at)
				req.Version = 12
				if _, err := nc.Write(format.AppendRequest(buf[:0], req, 0)); err != nil {
					b.Fatal(err)
				}
				n, err := io.ReadFull(nc, buf[:4])
				if err == nil {
					n, err = io.ReadFull(nc, buf[:binary.BigEndian.Uint32(buf)])
				}
				if total += n; err != nil || n < size {
					b.Fatalf("got %d bytes: %v", n, err)
				}
			}
			b.SetBytes(int64(total / b.N))
		})
	}
}
