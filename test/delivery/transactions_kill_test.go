//go:build faults

package delivery

import (
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestExactlyOnceAcrossBrokerKills(t *testing.T) {
	c := harness.StartCluster(t, harness.ClusterOptions{})
	p := startPipeline(t, c)
	for i := range *kills {
		p.awaitProgress()
		victim := i % c.Size()
		c.Kill(victim)
		if i%2 == 1 {
			p.awaitProgress()
		}
		c.Start(t, victim)
		c.WaitServing(t, 2*patience)
	}
	p.awaitProgress()
	p.finish()
}

func TestExactlyOnceAcrossOutagesAndScaling(t *testing.T) {
	if os.Getenv("SKEIN_SOAK") == "" {
		t.Skip("set SKEIN_SOAK=1")
	}
	c := harness.StartCluster(t, harness.ClusterOptions{Most: 5})
	p := startPipeline(t, c)
	pending := func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.statuses[http.StatusAccepted] > 0
	}

	// An output that needs all replicas is unavailable while one of them is paused.
	minInSync := func(n string) {
		c.Broker(0).Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/emails", `{"config":{"kafka":{"min.insync.replicas":"`+n+`"}}}`)
	}
	minInSync("3")
	for i := 0; i < 6 && !pending(); i++ {
		p.awaitProgress()
		victim := c.Broker(i % 3)
		if err := victim.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		time.Sleep(8 * time.Second) // longer than a request waits
		if err := victim.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
	if p.awaitProgress(); !pending() {
		t.Error("no transaction got 202")
	}
	minInSync("1")

	for _, size := range []int{5, 3} {
		c.Resize(t, size, 2*patience)
		p.awaitProgress()
	}
	p.finish()
}
