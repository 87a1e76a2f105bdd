//go:build integration

package client

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// startDev starts three brokers.
func startDev(t *testing.T, env ...string) *harness.Broker {
	t.Helper()
	host := harness.FreeHosts(t, 3)[0]
	all := map[string]string{"SKEIN_BIND": host}
	for _, e := range env {
		k, v, _ := strings.Cut(e, "=")
		all[k] = v
	}
	return harness.Start(t, harness.Options{Args: []string{"dev"}, Host: host, Env: all})
}

func producer(t *testing.T, b *harness.Broker, cfg client.ProducerConfig) *client.Producer {
	t.Helper()
	c, err := client.New(client.Config{Servers: []string{b.Host}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	p, err := c.Producer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func limit(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// TestTopicsComeAndGo: a producer goes on with a topic that is deleted and made again with other partitions.
func TestTopicsComeAndGo(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startDev(t)
	p := producer(t, b, client.ProducerConfig{})
	send := func(key string) (client.Receipt, error) {
		receipts, err := p.Send(limit(t), client.Record{Topic: "orders", Key: []byte(key), Value: []byte("a")})
		return receipts[0], err
	}
	r, err := send("x")
	if err != nil || r.Partition != 10 || r.Offset != 0 { // of the 12 that a topic has
		t.Fatalf("the first makes the topic: %+v %v", r, err)
	}
	b.Must(t, 204, "DELETE", harness.AdminPort, "/v1/topics/orders", "")
	b.CreateTopic(t, "orders", 3, "")
	// The producer learns of it when brokers refuse a partition that is gone; until then a key may come to another one.
	harness.Eventually(t, 20*time.Second, "the key is where it belongs now", func() bool {
		r, err = send("x")
		return err == nil && r.Partition == 1
	})
	for i := range 20 {
		next, err := send("x")
		if err != nil || next.Partition != 1 || next.Offset != r.Offset+1 {
			t.Fatalf("record %d: %+v after %+v, %v", i, next, r, err)
		}
		r = next
	}
}

// TestTopicsThatAreNotMade: where brokers make no topics on first use the producer says so at once.
func TestTopicsThatAreNotMade(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startDev(t, "SKEIN_TOPIC_AUTO_CREATE=false")
	p := producer(t, b, client.ProducerConfig{})
	if _, err := p.Send(limit(t), client.Record{Topic: "orders", Key: []byte("x")}); !errors.Is(err, client.ErrUnknownTopic) || !errors.Is(err, client.ErrNotWritten) {
		t.Errorf("%v", err)
	}
	b.CreateTopic(t, "orders", 3, `{"maxRecordBytes":100}`)
	if _, err := p.Send(limit(t), client.Record{Topic: "orders", Key: []byte("x")}); err != nil {
		t.Error(err)
	}
	if _, err := p.Send(limit(t), client.Record{Topic: "orders", Value: make([]byte, 101)}); !errors.Is(err, client.ErrTooLarge) {
		t.Errorf("too large: %v", err)
	}
}

// TestWhatIsSentIsWhatIsRead: records of all shapes through a real cluster, read as they were.
func TestWhatIsSentIsWhatIsRead(t *testing.T) {
	t.Parallel()
	b := startDev(t)
	p := producer(t, b, client.ProducerConfig{BatchBytes: 2000})
	b.CreateTopic(t, "shapes", 3, "")
	at := time.UnixMilli(1700000000123)
	var sent []client.Record
	for i := range 200 {
		r := client.Record{Topic: "shapes", Key: fmt.Append(nil, "k", i%7), Timestamp: at.Add(time.Duration(i) * time.Hour)}
		switch i % 4 {
		case 0:
			r.Value = []byte(strings.Repeat("again ", i))
		case 1:
			r.Value = []byte{0, 0xff, byte(i)}
		case 2:
			r.Value = []byte{}
		}
		if i%3 == 0 {
			r.Headers = []client.Header{{Name: "n", Value: nil}, {Name: "n", Value: []byte{}}, {Name: "é", Value: []byte{0xfe}}}
		}
		sent = append(sent, r)
	}
	receipts, err := p.Send(limit(t), sent...)
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(client.Config{Servers: []string{b.Host}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got := map[client.Receipt]*client.Record{}
	for partition := range int32(3) {
		for r, err := range c.Read(limit(t), "shapes", partition, client.FromEarliest().ToEnd()) {
			if err != nil {
				t.Fatal(err)
			}
			got[client.Receipt{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Generation: r.Generation}] = r
		}
	}
	if len(got) != len(sent) {
		t.Errorf("%d of %d records", len(got), len(sent))
	}
	for i, want := range sent {
		r := got[receipts[i]]
		if r == nil || !same(r.Key, want.Key) || !same(r.Value, want.Value) || !r.Timestamp.Equal(want.Timestamp) || len(r.Headers) != len(want.Headers) {
			t.Fatalf("record %d at %+v is %+v, want %+v", i, receipts[i], r, want)
		}
		for j, h := range want.Headers {
			if r.Headers[j].Name != h.Name || !same(r.Headers[j].Value, h.Value) {
				t.Errorf("record %d has header %+v, want %+v", i, r.Headers[j], h)
			}
		}
	}
}

// TestBenchWithTheLibrary: what `broker bench` produces with the library is whole, by its own check.
func TestBenchWithTheLibrary(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startDev(t)
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{
		"produce --protocol client -n 20000 --size 100 --keys 500 --run r1",
		"consume -n 20000 --check",
	} {
		cmd := exec.CommandContext(limit(t), binary, append([]string{"bench", "--broker", b.Host}, strings.Fields(args)...)...)
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), "20,000") || !strings.Contains(string(out), "errors       0") && strings.HasPrefix(args, "produce") {
			t.Errorf("bench %s: %v\n%s", args, err, out)
		}
	}
}
