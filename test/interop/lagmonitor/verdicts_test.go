//go:build kafka

package lagmonitor

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

// protocols are the two ways in which Kafka runs groups; the second is that of KIP-848.
var protocols = []struct {
	name string
	new  bool
}{{"classic", false}, {"consumer", true}}

// Members of real groups behave well and badly, and both ways to watch them find the same.
func TestVerdicts(t *testing.T) {
	const topic = "verdicts"
	produce(t, topic)
	states := map[string]*lag.State{}
	for _, mode := range []string{"topic", "admin"} {
		states[mode], _ = monitor(t, mode)
	}
	dead := map[string]func(){}
	for _, p := range protocols {
		t.Cleanup(consumer(t, topic, p.name+"-good", p.new, func(_ int, end int64) int64 { return end }))
		t.Cleanup(consumer(t, topic, p.name+"-slow", p.new, func(round int, _ int64) int64 { return int64(2 * round) }))
		t.Cleanup(consumer(t, topic, p.name+"-stuck", p.new, func(int, int64) int64 { return 100 }))
		t.Cleanup(consumer(t, topic, p.name+"-back", p.new, func(round int, _ int64) int64 { return int64(100 + 5*(round%20)) }))
		dead[p.name] = consumer(t, topic, p.name+"-dead", p.new, func(_ int, end int64) int64 { return end - 5 })
	}
	for _, p := range protocols {
		for _, state := range states {
			expect(t, state, p.name+"-dead", lag.OK, lag.Warn)
		}
		// The consumer commits as soon as it has joined, which can be before it is assigned partitions.
		eventually(t, "the owner of "+p.name+"-dead", func() bool {
			got, _ := states["topic"].Group(p.name + "-dead")
			return len(got.Partitions) > 0 && got.Partitions[0].ClientID == "app-"+p.name+"-dead"
		})
		dead[p.name]()
	}
	for _, p := range protocols {
		for mode, state := range states {
			began := time.Now()
			expect(t, state, p.name+"-good", lag.OK)
			expect(t, state, p.name+"-slow", lag.Warn)
			expect(t, state, p.name+"-stuck", lag.Stall)
			expect(t, state, p.name+"-dead", lag.Stop)
			expect(t, state, p.name+"-back", lag.Rewind)
			t.Logf("%s groups in %s mode have all five verdicts after %v more", p.name, mode, time.Since(began).Round(time.Second))
		}
	}
}
