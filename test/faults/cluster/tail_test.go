//go:build cluster

package cluster

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// tail is how long records take from the request that stores them to a member of a group that polls at the end, each
// member through a broker of its own, while 100 of them a second are stored through all brokers in turn.
type tail struct {
	t     *testing.T
	c     *harness.Cluster
	mu    sync.Mutex
	took  []time.Duration
	acked int
	seen  map[string]int
	stop  chan struct{}
	wg    sync.WaitGroup
}

const tailTopic = "tail"

// startTail begins with a group of one member for each broker.
func startTail(t *testing.T, c *harness.Cluster) *tail {
	t.Helper()
	c.Broker(0).CreateTopic(t, tailTopic, partitions, "")
	f := &tail{t: t, c: c, seen: map[string]int{}, stop: make(chan struct{})}
	for i := range c.Size() {
		c.Broker(i).Register(t, fmt.Sprint("tail", i), "tail", tailTopic)
	}
	for i := range c.Size() {
		f.wg.Go(func() { f.poll(i) })
	}
	return f
}

func (f *tail) poll(i int) {
	ack := "none"
	for {
		select {
		case <-f.stop:
			return
		default:
		}
		records, id, err := f.c.Broker(i).Poll(fmt.Sprint("tail", i), "wait=1s&ack="+ack)
		now := time.Now()
		if err != nil {
			f.t.Errorf("poll through broker %d: %v", i, err)
			return
		}
		if ack = "none"; id != "" {
			ack = id
		}
		f.mu.Lock()
		for _, r := range records {
			sent, err := strconv.ParseInt(string(r.Value), 10, 64)
			if err != nil {
				f.t.Errorf("value %s", r.Value)
			}
			f.took = append(f.took, now.Sub(time.Unix(0, sent)))
			f.seen[fmt.Sprintf("%d@%d", r.Partition, r.Offset)]++
		}
		f.mu.Unlock()
	}
}

// measure stores records for d, waits until they have come, and tells how long they took.
func (f *tail) measure(what string, d time.Duration) (median time.Duration) {
	f.t.Helper()
	f.mu.Lock()
	f.took = nil
	f.mu.Unlock()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	sent := 0
	for end := time.Now().Add(d); time.Now().Before(end); sent++ {
		<-tick.C
		b := f.c.Broker(sent % f.c.Size())
		if status, err := b.Produce(tailTopic, fmt.Sprint("k", sent%97), strconv.FormatInt(time.Now().UnixNano(), 10)); err != nil || status != 200 {
			f.t.Fatalf("produce: %d %v", status, err)
		}
	}
	f.acked += sent
	harness.Eventually(f.t, 30*time.Second, fmt.Sprintf("all %d records come", f.acked), func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.seen) >= f.acked
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	took := slices.Clone(f.took)
	slices.Sort(took)
	p := func(percent int) time.Duration { return took[len(took)*percent/100].Round(10 * time.Microsecond) }
	f.t.Logf("%-28s %5d records: p50 %v, p90 %v, p99 %v, max %v", what, sent, p(50), p(90), p(99), took[len(took)-1].Round(10*time.Microsecond))
	return p(50)
}

// end stops the members.
func (f *tail) end() {
	close(f.stop)
	f.wg.Wait()
}

// alike fails the test when the median is of another order of magnitude: clocks of test machines tell no more.
func (f *tail) alike(what string, alone, beside time.Duration) {
	f.t.Helper()
	if most := 10*alone + 150*time.Millisecond; beside > most {
		f.t.Errorf("half of the records take more than %v beside %s, %v without", beside, what, alone)
	}
}

// memory is what each broker takes, and a check that it takes no more than that and some.
func memory(t *testing.T, c *harness.Cluster) (check func(what string, more int64)) {
	t.Helper()
	var before []int64
	for i := range c.Size() {
		before = append(before, c.Broker(i).RSS(t))
	}
	return func(what string, more int64) {
		t.Helper()
		for i := range c.Size() {
			now := c.Broker(i).RSS(t)
			t.Logf("%s: broker %d takes %d MiB, %d before", what, i, now>>20, before[i]>>20)
			if now > before[i]+more {
				t.Errorf("%s: broker %d takes %d MiB more; at most %d are allowed", what, i, (now-before[i])>>20, more>>20)
			}
		}
	}
}

// fillTopic stores n records of about a KiB in a topic.
func fillTopic(t *testing.T, c *harness.Cluster, name string, n int64) {
	t.Helper()
	c.Broker(0).CreateTopic(t, name, partitions, "")
	load := harness.StartLoad(c.Broker(0), harness.NewLedger(t), harness.LoadOptions{Topic: name, Name: name, Binary: 2, Keys: 500, Seed: random(t).Uint64(), MinSize: 900, MaxSize: 1100})
	harness.Eventually(t, 2*time.Minute, fmt.Sprintf("%d records are acknowledged", n), func() bool { return load.Acked() >= n })
	load.Stop()
	load.CheckErrors(t)
}

// held is the number of records of a topic.
func held(t *testing.T, b *harness.Broker, name string) (n int64) {
	t.Helper()
	for _, l := range b.Topic(t, name).Logs {
		n += l.End
	}
	return n
}

// readSlowly sends a request over a socket with a tiny window and reads the answer at a byte a second.
func readSlowly(t *testing.T, b *harness.Broker, request string) (stop func()) {
	t.Helper()
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 2048) })
	}}
	conn, err := dialer.DialContext(t.Context(), "tcp", b.Addr(harness.ConsumePort))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	// The answer has begun: whatever comes from now on is between a broker that has more and a client that takes little.
	in := bufio.NewReaderSize(conn, 16)
	if line, err := in.ReadString('\n'); err != nil || !strings.Contains(line, "200") {
		t.Fatalf("%q: %v", line, err)
	}
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			if _, err := in.ReadByte(); err != nil {
				return
			}
			select {
			case <-tick.C:
			case <-quit:
				return
			}
		}
	}()
	return func() {
		close(quit)
		_ = conn.Close()
		<-done
	}
}

// Members and streams that read at a byte a second, and a member that never commits, through any broker, slow nobody else
// and cost the brokers no memory to speak of; what they were sent is for the member that is left.
//
//ci:soak
func TestSlowReadersSlowNobody(t *testing.T) {
	c := start(t, harness.ClusterOptions{})
	fillTopic(t, c, "slow", 30_000)
	f := startTail(t, c)
	alone := f.measure("alone", 4*time.Second)
	check := memory(t, c)

	var stops []func()
	for i := range c.Size() {
		b := c.Broker(i)
		id := fmt.Sprint("slow", i)
		b.Register(t, id, "g", "slow")
		stops = append(stops,
			readSlowly(t, b, fmt.Sprintf("POST /v1/consumer/poll?consumerId=%s&ack=none&wait=5s HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nAccept: application/json\r\n\r\n", id)),
			readSlowly(t, b, "GET /v1/topic/slow/stream?from=earliest HTTP/1.1\r\nHost: x\r\n\r\n"),
			readSlowly(t, b, fmt.Sprintf("GET /v1/topic/slow/stream?group=s%d&consumerId=s%[1]d HTTP/1.1\r\nHost: x\r\n\r\n", i)))
	}
	c.Broker(1).Register(t, "hoarder", "g", "slow")
	quit := make(chan struct{})
	var hoarding sync.WaitGroup
	hoarding.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-quit:
				return
			case <-time.After(50 * time.Millisecond):
				if _, _, err := c.Broker(i%3).Poll("hoarder", "ack=none&maxBytes=65536"); err != nil {
					t.Errorf("the member that never commits: %v", err)
					return
				}
			}
		}
	})
	f.alike("slow readers", alone, f.measure("beside slow readers", 8*time.Second))
	check("beside slow readers", 96<<20)
	close(quit)
	hoarding.Wait()
	f.end()
	for _, stop := range stops {
		stop()
	}
	for _, id := range []string{"slow0", "slow1", "slow2", "hoarder"} {
		c.Broker(2).Must(t, 200, "POST", harness.ConsumePort, "/v1/consumer/goodbye?commit=false&consumerId="+id, "")
	}
	c.Broker(2).Register(t, "left", "g", "slow")
	drain(t, c.Broker(0), "left", held(t, c.Broker(0), "slow"))
}

// drain polls until the member has got n different records.
func drain(t *testing.T, b *harness.Broker, id string, n int64) {
	t.Helper()
	ack, got := "none", map[string]struct{}{}
	harness.Eventually(t, 2*time.Minute, fmt.Sprintf("%s is given all %d records", id, n), func() bool {
		records, poll, err := b.Poll(id, "wait=500ms&ack="+ack)
		if err != nil {
			t.Errorf("%s: %v", id, err)
			return true
		}
		if ack = "none"; poll != "" {
			ack = poll
		}
		for _, r := range records {
			got[fmt.Sprintf("%d@%d", r.Partition, r.Offset)] = struct{}{}
		}
		return int64(len(got)) >= n
	})
}

// Groups that drain what is long stored, part of it from other replicas because the leader does not hold it, disturb neither
// those at the end nor producers, and take no more memory than their answers.
//
//ci:soak
func TestDrainsBesideTheTail(t *testing.T) {
	c := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_REPAIR_RATE": "4KiB", "SKEIN_RETURN_DELAY": "500ms"}})
	c.Stop(t, 2)
	fillTopic(t, c, "cold", 60_000) // broker 2 lacks it, and fetches it too slowly to hold it in this test
	c.Start(t, 2)
	c.WaitServing(t, time.Minute)
	f := startTail(t, c)
	alone := f.measure("alone", 4*time.Second)
	check := memory(t, c)
	n := held(t, c.Broker(0), "cold")

	var drains sync.WaitGroup
	for i := range c.Size() {
		id := fmt.Sprint("cold", i)
		c.Broker(i).Register(t, id, id, "cold")
		drains.Go(func() { drain(t, c.Broker(i), id, n) })
	}
	f.alike("drains", alone, f.measure("beside drains", 6*time.Second))
	drains.Wait()
	check("after drains", 128<<20)
	f.end()
}
