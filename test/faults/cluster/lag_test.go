//go:build cluster

package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// judgedLag is the lag of a group as a broker tells it; -1 when it does not know the group now.
func judgedLag(t *testing.T, b *harness.Broker, group string) int {
	t.Helper()
	r, err := b.Do("GET", harness.AdminPort, "/v1/groups/"+group+"/lag", nil)
	if err != nil {
		t.Fatal(err)
	}
	if r.Status == http.StatusNotFound {
		return -1
	}
	var g struct {
		Lag        int
		Partitions []struct{ Lag int }
	}
	if err := json.Unmarshal([]byte(r.Body), &g); err != nil || r.Status != http.StatusOK {
		t.Fatalf("%d %s: %v", r.Status, r.Body, err)
	}
	for _, p := range g.Partitions {
		if p.Lag < 0 {
			t.Errorf("a negative lag: %s", r.Body)
		}
	}
	return g.Lag
}

// TestLagOverTheLossOfABroker: the lag of a group that has stopped only grows, whoever is asked and whoever is gone, and ends at 0.
func TestLagOverTheLossOfABroker(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_LAG_REFRESH": "200ms"}})
	c.Broker(0).CreateTopic(t, "t", 6, "")
	produced := 0
	produce := func(n int) {
		for range n {
			c.Live()[produced%len(c.Live())].MustProduce(t, "t", fmt.Sprint(produced), "v")
			produced++
		}
	}
	all := func(want int) {
		t.Helper()
		for _, b := range c.Live() {
			harness.Eventually(t, 15*time.Second, fmt.Sprintf("%s tells a lag of %d", b.Host, want), func() bool { return judgedLag(t, b, "g") == want })
		}
	}
	produce(30)
	c.Broker(0).Register(t, "c", "g", "t")
	drain := func() {
		t.Helper()
		harness.Eventually(t, 30*time.Second, "the group has read all", func() bool {
			b := c.Live()[0]
			if _, _, err := b.Poll("c", "wait=100ms"); err != nil {
				_ = b.TryRegister("c", "g", "t")
			}
			return judgedLag(t, b, "g") == 0
		})
	}
	drain()
	all(0)
	for n := 1; n <= 20; n++ {
		produce(1)
		if lag := judgedLag(t, c.Broker(n%3), "g"); lag != n {
			t.Errorf("%s tells a lag of %d right after %d records", c.Broker(n%3).Host, lag, n)
		}
	}
	for i := range 3 {
		c.Kill(i)
		c.WaitServing(t, 20*time.Second)
		all(20)
		seen := 20
		for range 20 {
			for _, b := range c.Live() {
				if lag := judgedLag(t, b, "g"); lag < seen {
					t.Errorf("without broker %d, %s tells a lag of %d after %d", i, b.Host, lag, seen)
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
		c.Start(t, i)
		c.WaitServing(t, 20*time.Second)
		c.WaitWhole(t, 30*time.Second)
		all(20)
	}
	drain()
	all(0)
}
