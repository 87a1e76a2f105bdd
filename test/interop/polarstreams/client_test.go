package polarstreams

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	polar "github.com/polarstreams/go-client"
	"github.com/polarstreams/go-client/types"
)

// connectionLog signals each connection that a producer adds to its pool.
type connectionLog struct {
	types.Logger
	added chan struct{}
}

func (l connectionLog) Info(format string, _ ...any) {
	if !strings.HasPrefix(format, "Created connection") {
		return
	}
	select {
	case l.added <- struct{}{}:
	default:
	}
}

// newProducer returns a producer that can use its connections. The client's constructor can return
// between a handshake and adding that connection to the pool, and a send then fails at once.
func (c *cluster) newProducer(t *testing.T) polar.Producer {
	t.Helper()
	log := connectionLog{Logger: types.NoopLogger, added: make(chan struct{}, len(c.hosts))}
	p, err := polar.NewProducerWithOpts(c.service(), types.ProducerOptions{Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	for range c.hosts {
		select {
		case <-log.added:
		case <-time.After(time.Minute):
			t.Fatal("the producer did not connect to every broker")
		}
	}
	return p
}

func (c *cluster) newConsumer(t *testing.T, group, topic string) polar.Consumer {
	t.Helper()
	consumer, err := polar.NewConsumerWithOpts(c.service(), types.ConsumerOptions{Group: group, Topics: []string{topic}, MaxPollInterval: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(consumer.Close)
	return consumer
}

// pollFor polls until as many records came, or patience is over. Errors are passed over: after a broken connection the
// client reports some before it is back.
func pollFor(c polar.Consumer, n int, patience time.Duration) (bodies []string) {
	for deadline := time.Now().Add(patience); len(bodies) < n && time.Now().Before(deadline); {
		for _, tr := range c.Poll().TopicRecords {
			for _, r := range tr.Records {
				bodies = append(bodies, string(r.Body))
			}
		}
	}
	return bodies
}

// TestLargeRecords: answers above 4 KiB, which the client throws away when they come without a length, and whose topic
// names it misreads when they straddle frames (docs/internals/wire.md, 0.1 and 5.2.1).
func TestLargeRecords(t *testing.T) {
	onEach(t, func(t *testing.T, cl *cluster) {
		topic := "large-" + strings.Repeat("name", 40)
		c := cl.newConsumer(t, "large", topic)
		p := cl.newProducer(t)
		var sent []string
		for i, size := range []int{2_000, 6_000, 16_384, 70_000, 500_000, 6_000, 1_000_000} {
			m := fmt.Sprintf(`{"n":%d,"f":"%s"}`, i, strings.Repeat(fmt.Sprint(size+i), size/len(fmt.Sprint(size+i))))
			if err := p.Send(topic, strings.NewReader(m), "k"); err != nil {
				t.Fatal(err)
			}
			sent = append(sent, m)
		}
		got := pollFor(c, len(sent), time.Minute)
		if len(got) != len(sent) {
			t.Fatalf("%d of %d records came", len(got), len(sent))
		}
		for i := range sent {
			if got[i] != sent[i] {
				t.Errorf("record %d came as %.60s", i, got[i])
			}
		}
	})
}

// TestRefusedSends: what the broker refuses reaches the application as an error, and the connection stays usable.
func TestRefusedSends(t *testing.T) {
	onEach(t, func(t *testing.T, c *cluster) {
		p := c.newProducer(t)
		for name, send := range map[string][3]string{
			"topic":                 {"a/b", "x", "k"},
			"topic of 300 bytes":    {strings.Repeat("t", 300), "x", "k"},
			"key of 300 bytes":      {"t", "x", strings.Repeat("k", 300)},
			"record above the size": {"t", strings.Repeat("x", 1<<20+1), "k"},
		} {
			if err := p.Send(send[0], strings.NewReader(send[1]), send[2]); err == nil {
				t.Errorf("%s: no error", name)
			}
			if err := p.Send("fine", strings.NewReader("x"), "k"); err != nil {
				t.Errorf("after %s: %v", name, err)
			}
		}
	})
}

// keys are one for each broker of three (docs/internals/wire.md, 6.3).
var keys = []string{"123", "567", "234"}

// TestRestart: producer and consumer live on when each broker is stopped and started again, one after the other. On
// several brokers sends succeed all the time, and what was committed does not come again.
func TestRestart(t *testing.T) {
	onEach(t, func(t *testing.T, cl *cluster) {
		p := cl.newProducer(t)
		c := cl.newConsumer(t, "restart", "restart")
		for _, k := range keys {
			if err := p.Send("restart", strings.NewReader("before "+k), k); err != nil {
				t.Fatal(err)
			}
		}
		got := pollFor(c, len(keys), time.Minute)
		if slices.Sort(got); !slices.Equal(got, []string{"before 123", "before 234", "before 567"}) {
			t.Fatalf("before the restart: %q", got)
		}
		if r := c.ManualCommit(); r.SuccessCount != len(cl.hosts) || len(r.Errors) > 0 {
			t.Fatalf("commit: %+v", r)
		}
		for i := range cl.nodes {
			cl.nodes[i].stop(t, syscall.SIGTERM)
			if len(cl.nodes) > 1 {
				cl.sendEach(t, p, fmt.Sprintf("without %d ", i))
				cl.receiveEach(t, c, fmt.Sprintf("without %d ", i))
			}
			cl.start(t, i)
			cl.waitReady(t)
			cl.sendEach(t, p, fmt.Sprintf("after %d ", i))
			cl.receiveEach(t, c, fmt.Sprintf("after %d ", i))
		}
	})
}

// sendEach sends a record under each of keys until the client says that it succeeded.
func (c *cluster) sendEach(t *testing.T, p polar.Producer, text string) {
	t.Helper()
	for _, k := range keys {
		var err error
		for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
			if err = p.Send("restart", strings.NewReader(text+k), k); err == nil {
				break
			}
		}
		if err != nil {
			t.Fatalf("no send of %q succeeds: %v", text+k, err)
		}
	}
}

// receiveEach polls until the records of sendEach have come. Others that come must be repetitions: a send that failed may
// be stored, and what was not committed comes again.
func (c *cluster) receiveEach(t *testing.T, consumer polar.Consumer, text string) {
	t.Helper()
	missing := map[string]bool{}
	for _, k := range keys {
		missing[text+k] = true
	}
	for deadline := time.Now().Add(time.Minute); len(missing) > 0; {
		for _, body := range pollFor(consumer, 1, time.Until(deadline)) {
			delete(missing, body)
			if strings.HasPrefix(body, "before ") {
				t.Errorf("%q was committed and came again", body)
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("did not come within a minute: %v", missing)
		}
	}
}

// TestLeaving: when one of two consumers of a group closes its connections, the other one is given everything soon.
func TestLeaving(t *testing.T) {
	onEach(t, func(t *testing.T, cl *cluster) {
		p := cl.newProducer(t)
		leaving, stayer := cl.newConsumer(t, "leaving", "restart"), cl.newConsumer(t, "leaving", "restart")
		cl.sendEach(t, p, "both ")
		got := map[string]int{}
		for deadline := time.Now().Add(time.Minute); len(got) < len(keys) && time.Now().Before(deadline); {
			for _, c := range []polar.Consumer{leaving, stayer} {
				for _, body := range pollFor(c, 1, time.Second) {
					got[body]++
				}
			}
		}
		if len(got) != len(keys) {
			t.Fatalf("of three records came %v", got)
		}
		if r := leaving.ManualCommit(); len(r.Errors) > 0 {
			t.Fatalf("commit: %+v", r)
		}
		leaving.Close()
		cl.sendEach(t, p, "one ")
		cl.receiveEach(t, stayer, "one ")
	})
}
