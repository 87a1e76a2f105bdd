//go:build faults

package delivery

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestExactlyOnceAcrossBrokerKills(t *testing.T) {
	c := harness.StartCluster(t, harness.ClusterOptions{})
	p := startPipeline(t, nodetest.ConnectAPI(t, c.URLs))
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
	c := harness.StartCluster(t, harness.ClusterOptions{Most: 5, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092"}})
	p := startPipeline(t, nodetest.ConnectAPI(t, c.URLs))
	pending := func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.statuses[http.StatusAccepted] > 0
	}

	// An output that needs all replicas is unavailable while one of them is paused.
	kafka, err := kgo.NewClient(kgo.SeedBrokers(c.Broker(0).Addr(harness.KafkaPort)))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	minInSync := func(n string) {
		results, err := kadm.NewClient(kafka).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "min.insync.replicas", Value: &n}}, "emails")
		if err != nil || results[0].Err != nil {
			t.Fatal(results, err)
		}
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

	c.Broker(0).CreateTopic(t, "wide", 1000, "")
	var largest strings.Builder
	for partition := range 1000 {
		random := make([]byte, 3000)
		_, _ = rand.Read(random)
		fmt.Fprintf(&largest, `{"topic":"wide","partition":%d,"value":{"$base64":%q}}`, partition, base64.StdEncoding.EncodeToString(random))
	}
	for _, size := range []int{5, 3} {
		p.transact("", largest.String(), "Idempotency-Key", fmt.Sprint("largest", size))
		c.Resize(t, size, 2*patience)
		p.awaitProgress()
	}
	for partition, records := range c.Broker(0).ReadAll(t, "wide", 1000) {
		if len(records) != 2 {
			t.Fatalf("wide/%d has %d records, want 2", partition, len(records))
		}
	}
	p.finish()
}
