//go:build faults

package crashes

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const mib = 1 << 20

// TestManyTopics: 5,000 topics of 24 partitions, records in two of them and committed positions, open in under 10 s,
// with under 256 MiB of resident memory and under 1,000 open files.
//
//ci:soak
func TestManyTopics(t *testing.T) {
	const (
		topics     = 5000
		partitions = 24
		perGroup   = 100
	)
	o := harness.Options{Dir: t.TempDir(), Host: harness.FreeHost(t), Env: map[string]string{"SKEIN_FLUSH": "interval"}}
	o.Wrapper = []string{"prlimit", "--nofile=4096"} // the segment cache takes an eighth
	b := harness.Start(t, o)
	name := func(i int) string { return fmt.Sprintf("many-%04d", i) }
	inParallel(t, topics, func(i int) error {
		r, err := b.Do("POST", harness.AdminPort, "/v1/topics", fmt.Appendf(nil, `{"name":%q,"partitions":%d}`, name(i), partitions))
		if err == nil && r.Status != http.StatusCreated {
			err = fmt.Errorf("create %s: %d %s", name(i), r.Status, r.Body)
		}
		for _, key := range []string{"123", "234"} { // the first and the last partitions (docs/internals/wire.md, 6.3)
			if err == nil {
				var status int
				if status, err = b.Produce(name(i), key, `{"n":1}`); err == nil && status != http.StatusOK {
					err = fmt.Errorf("produce to %s: %d", name(i), status)
				}
			}
		}
		return err
	})
	inParallel(t, topics/perGroup, func(g int) error {
		var own []string
		for i := range perGroup {
			own = append(own, name(g*perGroup+i))
		}
		id := fmt.Sprintf("c%d", g)
		if err := b.TryRegister(id, "g", own...); err != nil {
			return err
		}
		got := 0
		for range 100 {
			records, _, err := b.Poll(id, "wait=1s")
			if err != nil {
				return err
			}
			if got += len(records); got == 2*perGroup {
				break
			}
		}
		if got != 2*perGroup {
			return fmt.Errorf("group of %s: %d records", id, got)
		}
		for _, what := range []string{"commit", "goodbye"} {
			if r, err := b.Do("POST", harness.ConsumePort, "/v1/consumer/"+what+"?consumerId="+id, nil); err != nil || r.Status >= 300 {
				return fmt.Errorf("%s of %s: %d %s %w", what, id, r.Status, r.Body, err)
			}
		}
		return nil
	})
	for _, kill := range []bool{false, true} {
		if kill {
			b.Kill()
		} else if took, err := b.Stop(26 * time.Second); err != nil {
			t.Fatal(err)
		} else {
			t.Logf("a clean stop took %v", took.Round(time.Millisecond))
		}
		b = harness.Start(t, o)
		t.Logf("after a clean stop: %v; ready in %v, %d MiB, %d files", !kill, b.ReadyIn.Round(time.Millisecond), b.RSS(t)/mib, b.OpenFiles(t))
		if b.ReadyIn > 10*time.Second {
			t.Errorf("ready in %v", b.ReadyIn)
		}
		// It serves, and the positions are there: nothing is delivered twice, and what is new comes.
		b.MustProduce(t, name(77), "123", `{"n":2}`)
		id := fmt.Sprintf("again%v", kill)
		b.Register(t, id, "g", name(77))
		records, _, err := b.Poll(id, "wait=5s")
		if err != nil || len(records) != 1 || string(records[0].Value) != `{"n":2}` {
			t.Errorf("after the restart the group is given %v, %v", records, err)
		}
		b.Must(t, http.StatusOK, "POST", harness.ConsumePort, "/v1/consumer/goodbye?consumerId="+id, "")
		if rss := b.RSS(t); rss >= 256*mib {
			t.Errorf("%d MiB resident", rss/mib)
		}
		if files := b.OpenFiles(t); files >= 1000 {
			t.Errorf("%d open files", files)
		}
	}
}

// inParallel calls f for 0 to n-1, some at a time, and fails the test at the first error.
func inParallel(t *testing.T, n int, f func(i int) error) {
	t.Helper()
	work := make(chan int)
	failed := make(chan error, 1)
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for i := range work {
				if err := f(i); err != nil {
					select {
					case failed <- err:
					default:
					}
				}
			}
		})
	}
	var err error
	for i := 0; i < n && err == nil; i++ {
		select {
		case work <- i:
		case err = <-failed:
		}
	}
	close(work)
	wg.Wait()
	select {
	case err = <-failed:
	default:
	}
	if err != nil {
		t.Fatal(err)
	}
}

// idleCost describes `broker dev`, which runs three brokers in one process, after its first record.
type idleCost struct {
	firstAck            time.Duration // since the process started
	resident, anonymous float64       // MiB
	cpuPercent          float64       // of one core
}

// startDev starts `broker dev`, and returns the time until its first record was acknowledged. An empty
// binary is the broker under test.
func startDev(t testing.TB, binary string) (b *harness.Broker, firstAck time.Duration) {
	host := harness.FreeHost(t)
	b = harness.Start(t, harness.Options{Binary: binary, Args: []string{"dev"}, Host: host, NoReady: true, Env: map[string]string{"SKEIN_BIND": host}})
	harness.Eventually(t, 10*time.Second, "the first record is acknowledged", func() bool {
		for range 200 {
			if status, err := b.Produce("first", "k", `{"a":1}`); err == nil && status == http.StatusOK {
				firstAck = time.Since(b.Started)
				return true
			}
			time.Sleep(2 * time.Millisecond) // the listener is not there yet
		}
		return false
	})
	return b, firstAck
}

func measureIdle(t testing.TB) (c idleCost) {
	b, firstAck := startDev(t, "")
	c.firstAck = firstAck
	time.Sleep(5 * time.Second) // what starting costs is over
	const watched = 20 * time.Second
	before := b.CPU(t)
	time.Sleep(watched)
	c.cpuPercent = 100 * (b.CPU(t) - before).Seconds() / watched.Seconds()
	c.resident, c.anonymous = float64(b.RSS(t))/mib, float64(b.AnonRSS(t))/mib
	return c
}

// TestIdle bounds the memory that an idle `broker dev` has allocated.
//
//ci:soak
func TestIdle(t *testing.T) {
	if c := measureIdle(t); c.anonymous >= 40 {
		t.Errorf("%.1f MiB of anonymous memory; want less than 40", c.anonymous)
	}
}

// BenchmarkIdleDev also reports the figures that depend on the machine. Two thirds of the resident
// memory are clean pages of the executable, and the kernel decides how many it maps with each fault.
func BenchmarkIdleDev(b *testing.B) {
	c := measureIdle(b)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(c.firstAck.Seconds()*1000, "first-ack-ms")
	b.ReportMetric(c.resident, "resident-MiB")
	b.ReportMetric(c.anonymous, "anonymous-MiB")
	b.ReportMetric(c.cpuPercent, "%core")
}
