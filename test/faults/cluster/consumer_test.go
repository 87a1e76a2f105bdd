//go:build cluster

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// progress is what the members of a group were given, in the order of each partition.
type progress struct {
	t     *testing.T
	mu    sync.Mutex
	next  map[client.TopicPartition]int64 // all below was delivered
	again int
	keys  map[string]int64 // the last number of each key
}

func newProgress(t *testing.T) *progress {
	return &progress{t: t, next: map[client.TopicPartition]int64{}, keys: map[string]int64{}}
}

// take notes a record: one that comes before those below it is a gap, and numbers of a key ascend but for what comes again.
func (p *progress) take(who string, r *client.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := client.TopicPartition{Topic: r.Topic, Partition: r.Partition}
	switch next := p.next[at]; {
	case r.Offset > next:
		p.t.Errorf("%s was given %d/%d, and nobody what is from %d on", who, r.Partition, r.Offset, next)
	case r.Offset < next:
		p.again++
		return
	}
	p.next[at] = r.Offset + 1
	var n int64
	if _, err := fmt.Sscan(strings.TrimSpace(headerOf(r, "n")), &n); err != nil {
		p.t.Errorf("%d/%d: %v", r.Partition, r.Offset, err)
	}
	if last, ok := p.keys[string(r.Key)]; ok && n <= last {
		p.t.Errorf("key %s: %d comes after %d", r.Key, n, last)
	}
	p.keys[string(r.Key)] = n
}

func headerOf(r *client.Record, name string) string {
	v, _ := r.Header(name)
	return string(v)
}

func (p *progress) count() (n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, next := range p.next {
		n += next
	}
	return n
}

// life is one life of a member: it takes records for a while, and then closes the consumer or just ends, as in a crash.
func life(t *testing.T, who string, servers []string, via client.Via, p *progress, style int, ctx context.Context, crash bool) {
	c, err := client.New(client.Config{Servers: servers, Via: via})
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	cfg := client.ConsumerConfig{Group: "g", Topics: []string{topic}, StartAt: client.Earliest, MaxWait: 2 * time.Second}
	if style == 1 {
		cfg.Commit = client.ManualCommit
	}
	k, err := c.Consumer(cfg)
	if err != nil {
		t.Error(err)
		return
	}
	switch style {
	case 2:
		for list, err := k.Poll(ctx, 200); err == nil; list, err = k.Poll(ctx, 200) {
			for _, r := range list {
				p.take(who, r)
			}
		}
	default:
		taken := 0
		for r, err := range k.Records(ctx) {
			if err != nil {
				if ctx.Err() == nil {
					t.Errorf("%s: %v", who, err)
				}
				break
			}
			p.take(who, r)
			if taken++; style == 1 && taken%500 == 0 {
				if err := k.Commit(ctx); err != nil && ctx.Err() == nil {
					t.Logf("%s: %v", who, err)
				}
			}
		}
	}
	if !crash {
		end, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := k.Close(end); err != nil {
			t.Logf("%s: %v", who, err)
		}
	}
}

// TestClientConsumers: members of the client library that join, leave and crash get all that is stored, at least once and in
// order, while brokers are killed, hang and stop; straight, and through a proxy that takes the brokers in turn.
func TestClientConsumers(t *testing.T) {
	t.Parallel()
	rng := random(t)
	c := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_CONSUMER_IDLE_TIMEOUT": "4s"}})
	proxy := harness.StartRoundRobin(t, c.Hosts...).Host
	p := newProgress(t)

	pc, err := client.New(client.Config{Servers: c.Hosts})
	if err != nil {
		t.Fatal(err)
	}
	defer pc.Close()
	producer, err := pc.Producer(client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	producing, stopProducing := context.WithCancel(t.Context())
	var sent int64
	var load sync.WaitGroup
	load.Go(func() {
		for ; producing.Err() == nil; sent++ {
			err := producer.SendAsync(t.Context(), client.Record{
				Topic: topic, Key: fmt.Append(nil, "k", sent%100), Value: make([]byte, 200), Headers: []client.Header{{Name: "n", Value: fmt.Append(nil, sent)}},
			}, func(_ client.Receipt, err error) {
				if err != nil {
					t.Errorf("produce: %v", err)
				}
			})
			if err != nil {
				t.Errorf("produce: %v", err)
			}
			if sent%10 == 0 {
				time.Sleep(2 * time.Millisecond) // the pace of the load
			}
		}
	})

	living, end := context.WithCancel(t.Context())
	var members sync.WaitGroup
	for i := range 4 {
		seed := rng.Uint64()
		members.Go(func() {
			rng := rand.New(rand.NewPCG(seed, 0))
			for n := 0; living.Err() == nil; n++ {
				ctx, cancel := context.WithTimeout(living, time.Duration(2+rng.IntN(6))*time.Second)
				servers, via := c.Hosts, client.Direct
				if rng.IntN(3) == 0 {
					servers, via = []string{proxy}, client.Through
				}
				life(t, fmt.Sprintf("member %d, life %d", i, n), servers, via, p, rng.IntN(3), ctx, rng.IntN(2) == 0)
				cancel()
			}
		})
	}
	goesOn := func() {
		t.Helper()
		before := p.count()
		harness.Eventually(t, 30*time.Second, "records are delivered", func() bool { return p.count() > before+100 })
	}
	for range long(1, 5) {
		for i := range c.Size() {
			goesOn()
			switch what := rng.IntN(3); what {
			case 0:
				c.Kill(i)
				goesOn()
				c.Start(t, i)
			case 1:
				c.Pause(i)
				goesOn()
				time.Sleep(3 * time.Second) // longer than the others wait for it
				c.Resume(i)
			case 2:
				c.Stop(t, i)
				goesOn()
				c.Start(t, i)
			}
			c.WaitServing(t, 30*time.Second)
		}
	}
	goesOn()
	stopProducing()
	load.Wait()
	if err := producer.Close(t.Context()); err != nil {
		t.Error(err)
	}
	end()
	members.Wait()
	last, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		life(t, "the last member", c.Hosts, client.Direct, p, 0, last, false)
	}()
	harness.Eventually(t, 50*time.Second, "all is delivered", func() bool { return p.count() >= sent })
	harness.Eventually(t, 20*time.Second, "all is committed", func() bool { return lagOf(t, c, "g") == 0 })
	cancel()
	<-done
	if n := p.count(); n != sent {
		t.Errorf("%d records are delivered, and %d were sent", n, sent)
	}
	t.Logf("%d records, %d of them again", sent, p.again)
}

// lagOf is how many records a group has not committed.
func lagOf(t *testing.T, c *harness.Cluster, group string) (lag int64) {
	var d struct {
		Partitions []struct {
			Topic string
			Lag   int64
		}
	}
	c.Live()[0].MustJSON(t, &d, "GET", harness.AdminPort, "/v1/groups/"+group, "")
	for _, p := range d.Partitions {
		lag += p.Lag
	}
	return lag
}

// TestClientConsumerOutcomes: what members may do besides reading: refuse records, move the group, join a topic before it exists,
// and hear of partitions that change hands.
func TestClientConsumerOutcomes(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl, err := client.New(client.Config{Servers: c.Hosts[:1]})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	producer, err := cl.Producer(client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close(ctx)
	const records = 200
	produce := func(topic string) {
		t.Helper()
		list := make([]client.Record, records)
		for i := range list {
			list[i] = client.Record{Topic: topic, Key: fmt.Append(nil, "k", i%20), Value: fmt.Append(nil, i)}
		}
		if _, err := producer.Send(ctx, list...); err != nil {
			t.Fatal(err)
		}
	}
	produce(topic)
	for name, mode := range map[string]client.CommitMode{"automatic": client.AutoCommit, "manual": client.ManualCommit} {
		t.Run(name, func(t *testing.T) {
			assigned := make(chan int, 10)
			late := "late-" + name
			k, err := cl.Consumer(client.ConsumerConfig{
				Group: name, Topics: []string{topic, late}, StartAt: client.Earliest, Commit: mode, MaxWait: time.Second,
				OnAssigned: func(list []client.TopicPartition) { assigned <- len(list) },
				OnLost:     func(list []client.TopicPartition) { assigned <- -len(list) },
			})
			if err != nil {
				t.Fatal(err)
			}
			defer k.Close(ctx)
			if n := <-assigned; n != partitions {
				t.Errorf("%d partitions are assigned at first, want the %d of the topic that exists", n, partitions)
			}
			seen, moved := map[string]int{}, false // moved: by a seek
			take := func(until func() bool) {
				t.Helper()
				for !until() {
					list, err := k.Poll(ctx, 30)
					if err != nil {
						t.Fatalf("%v, with %d records", err, len(seen))
					}
					for _, r := range list {
						seen[string(r.Value)]++
						switch string(r.Value) {
						case "7", "77":
							if r.Deliveries != seen[string(r.Value)] {
								t.Errorf("delivery %d of %s says %d", seen[string(r.Value)], r.Value, r.Deliveries)
							}
							if r.Deliveries < 3 {
								if err := k.Nack(ctx, r, client.NackOptions{Delay: 200 * time.Millisecond, Reason: "not now"}); err != nil {
									t.Error(err)
								}
							}
						default:
							if r.Deliveries != 1 {
								t.Errorf("%s is delivery %d", r.Value, r.Deliveries)
							}
						}
					}
					if mode == client.ManualCommit {
						err := k.Commit(ctx, list...)
						if err != nil && len(list) > 0 && !(moved && (errors.Is(err, client.ErrNotWritten) || errors.Is(err, client.ErrOutcomeUnknown))) { // then they may come again
							t.Error(err)
						}
					}
				}
			}
			take(func() bool { return len(seen) == records && seen["7"] == 3 && seen["77"] == 3 })
			for v, n := range seen {
				if n != 1 && v != "7" && v != "77" {
					t.Errorf("%s came %d times", v, n)
				}
			}
			harness.Eventually(t, 20*time.Second, "all is committed, and nothing waits to be delivered again", func() bool {
				_, err := k.Poll(ctx, 1)
				return err == nil && lagOf(t, c, name) == 0 && retriesOf(t, c, name) == 0
			})

			produce(late)
			if n := <-assigned; n < 1 {
				t.Errorf("%d partitions of the topic that came late are assigned", n)
			}
			clear(seen)
			take(func() bool { return len(seen) == records && seen["7"] == 3 && seen["77"] == 3 })

			if err := k.Seek(ctx, topic, client.ToEarliest()); err != nil {
				t.Fatal(err)
			}
			moved = true
			clear(seen)
			take(func() bool { return len(seen) == records && seen["7"] == 3 && seen["77"] == 3 })

			other, err := cl.Consumer(client.ConsumerConfig{Group: name, Topics: []string{topic}})
			if err != nil {
				t.Fatal(err)
			}
			if n := <-assigned; n != -partitions/2 {
				t.Errorf("with another member %d partitions change hands, want %d", n, -partitions/2)
			}
			if err := other.Close(ctx); err != nil {
				t.Error(err)
			}
			if n := <-assigned; n != partitions/2 {
				t.Errorf("%d partitions come back, want %d", n, partitions/2)
			}
		})
	}
}

// retriesOf is how many records of a group wait to be delivered again.
func retriesOf(t *testing.T, c *harness.Cluster, group string) (n int) {
	var d struct {
		Partitions []struct{ Retries int }
	}
	c.Live()[0].MustJSON(t, &d, "GET", harness.AdminPort, "/v1/groups/"+group, "")
	for _, p := range d.Partitions {
		n += p.Retries
	}
	return n
}
