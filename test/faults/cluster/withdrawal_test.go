//go:build cluster

package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startWithFaultyDisk starts a cluster with the topic "orders". delaySyncs sets how many seconds each
// sync of broker 0 takes.
func startWithFaultyDisk(t *testing.T, size int) (_ *harness.Cluster, delaySyncs func(seconds string)) {
	harness.Need(t, "python3")
	control := filepath.Join(t.TempDir(), "sync-delay")
	c := harness.StartCluster(t, harness.ClusterOptions{
		Size: size,
		Env:  map[string]string{"SKEIN_KAFKA_PORT": "9092", "SKEIN_SHUTDOWN_TIMEOUT": "1s"},
		Prepare: func(i int, o *harness.Options) {
			if i == 0 {
				o.Wrapper = []string{"python3", filepath.Join(harness.Root(), "test/faults/nemesis/slowdisk.py"), control}
			}
		},
	})
	c.WaitWhole(t, time.Minute)
	c.Broker(0).CreateTopic(t, "orders", 3, "")
	return c, func(seconds string) {
		if err := os.WriteFile(control, []byte(seconds), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitStallReport waits until the status and the metrics of b name the disk of broker 0.
func awaitStallReport(t *testing.T, b *harness.Broker) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the status and metrics name the stalled broker", func() bool {
		b.Must(t, http.StatusOK, "GET", harness.AdminPort, "/healthz/live", "")
		metrics := b.Must(t, http.StatusOK, "GET", harness.MetricsPort, "/metrics", "").Body
		if !strings.Contains(metrics, `skein_broker_impaired{cause="disk-stalled",ordinal="0"} 1`) {
			return false
		}
		out, err := newCommand(t, b, "cluster", "status").CombinedOutput()
		return err != nil && strings.Contains(string(out), "broker 0 is impaired (disk-stalled)")
	})
}

func TestWithdrawnBrokerSendsClientsElsewhere(t *testing.T) {
	t.Parallel()
	c, delaySyncs := startWithFaultyDisk(t, 3)
	sick := c.Broker(0)
	dial := func(port int) net.Conn {
		nc, err := net.Dial("tcp", sick.Addr(port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { nc.Close() })
		_ = nc.SetDeadline(time.Now().Add(time.Minute))
		return nc
	}
	kafka := dial(harness.KafkaPort)
	binary := dial(harness.BinaryPort)
	if err := harness.Handshake(binary, binary); err != nil {
		t.Fatal(err)
	}
	stream, err := (&http.Client{Timeout: time.Minute}).Get(sick.URL(harness.AdminPort, "/v1/topic/orders/stream"))
	if err != nil || stream.StatusCode != http.StatusOK {
		t.Fatalf("open a stream: %v, %v", stream, err)
	}
	defer stream.Body.Close()
	writeAll := writerSeededWith(t, sick)
	writeAll()

	delaySyncs("inf")
	for name, conn := range map[string]io.Reader{"Kafka": kafka, "binary": binary, "stream": stream.Body} {
		if _, err := io.Copy(io.Discard, conn); os.IsTimeout(err) {
			t.Fatalf("the %s connection stays open", name)
		}
	}
	awaitStallReport(t, sick)
	awaitStallReport(t, c.Broker(1))
	ready := sick.Must(t, http.StatusServiceUnavailable, "GET", harness.AdminPort, "/healthz/ready", "")
	if !strings.Contains(ready.Body, "disk-stalled") {
		t.Errorf("readiness does not name the cause: %s", ready.Body)
	}
	rejected, err := http.Post(sick.URL(harness.ProducePort, "/v1/topic/orders/messages"), "application/json", strings.NewReader("1"))
	if err != nil {
		t.Fatal(err)
	}
	rejected.Body.Close()
	if rejected.Header.Get("Skein-Reason") != "withdrawn" || !rejected.Close {
		t.Errorf("got %+v, want a rejection that closes the connection", rejected)
	}
	if late := dial(harness.BinaryPort); harness.Handshake(late, late) == nil {
		t.Error("a new binary connection was served")
	}
	writeAll()

	delaySyncs("0")
	harness.Eventually(t, time.Minute, "the broker accepts writes again", func() bool {
		status, _ := sick.Produce("orders", "key", "1")
		return status == http.StatusOK
	})
}

func TestSlowBrokerDisconnectsKafkaClientsOnce(t *testing.T) {
	t.Parallel()
	c, delaySyncs := startWithFaultyDisk(t, 3)
	slow := c.Broker(0)
	writeAll := writerSeededWith(t, slow)
	writeAll()
	kafka, err := net.Dial("tcp", slow.Addr(harness.KafkaPort))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	_ = kafka.SetDeadline(time.Now().Add(time.Minute))

	delaySyncs("0.3")
	if _, err := io.Copy(io.Discard, kafka); os.IsTimeout(err) {
		t.Fatal("the Kafka connection stays open")
	}
	writeAll()
	writerSeededWith(t, slow)() // a new client can still find the cluster through this broker
	delaySyncs("0")
}

// writerSeededWith returns a function that writes to each partition, with a native and a Kafka
// client that were configured with b alone.
func writerSeededWith(t *testing.T, b *harness.Broker) func() {
	cl, err := client.New(client.Config{Servers: []string{b.Host}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	producer, err := cl.Producer(client.ProducerConfig{Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	kafka, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(kafka.Close)
	return func() {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for p := range int32(3) {
			if err := kafka.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: p}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			if _, err := producer.Send(ctx, client.Record{Topic: "orders", Partition: p, Value: []byte("1")}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestStalledSingleBrokerRespondsAndStops(t *testing.T) {
	t.Parallel()
	c, delaySyncs := startWithFaultyDisk(t, 1)
	b := c.Broker(0)
	delaySyncs("inf")
	written := make(chan int, 1)
	go func() {
		status, _ := b.Produce("orders", "key", "1") // holds the commit lock
		written <- status
	}()
	awaitStallReport(t, b)
	b.Must(t, http.StatusOK, "GET", harness.AdminPort, "/healthz/ready", "")

	_, err := b.Stop(time.Minute)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		t.Errorf("stop: got %v, want exit status 1", err)
	}
	if <-written == http.StatusOK {
		t.Error("a write was acknowledged without a sync")
	}
}
