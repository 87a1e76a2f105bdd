//go:build cluster

package scale

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// BenchmarkIdleBrokers measures each broker's idle cost in clusters of different sizes.
func BenchmarkIdleBrokers(b *testing.B) {
	for _, size := range []int{3, 24} {
		b.Run(fmt.Sprintf("brokers=%d", size), func(b *testing.B) {
			c := harness.StartCluster(b, harness.ClusterOptions{Size: size})
			concurrently(b, partitions, func(p int) error { return produce(c.Broker(p%size), topicName(0), p, record) })
			time.Sleep(5 * time.Second) // digests converge
			reportIdleCPU(b, c.Live(), time.Duration(b.N)*24*time.Second)
			reportMemory(b, c.Live())
		})
	}
}
