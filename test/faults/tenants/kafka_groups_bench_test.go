//go:build cluster

package tenants

import "testing"

// BenchmarkOffsetMetadata fills every shard with offsets that have 4 KiB of metadata. It then kills
// a broker, so that the others load its shards.
func BenchmarkOffsetMetadata(b *testing.B) {
	c := start(b, 3, nil)
	l, _ := loadKafkaGroups(b, c, 4096)
	c.Kill(2)
	l.expectService(b, "second")
	c.reportMemory(b)
}
