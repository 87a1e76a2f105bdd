//go:build cluster

package cluster

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestKills kills a random broker with SIGKILL again and again under load, and starts it again after a moment. Nothing
// acknowledged is lost, doubled or moved (P7), and each range takes writes again within the time of a failover (O8).
//
//ci:gate
func TestKills(t *testing.T) {
	rng := random(t)
	c := start(t, harness.ClusterOptions{})
	l := startLoads(t, c)
	every, total := long(5*time.Second, 10*time.Second), long(20*time.Second, 60*time.Second)
	kills := 0
	for begin := time.Now(); time.Since(begin) < total; kills++ {
		l.writesGoOn(t, 15*time.Second)
		victim := rng.IntN(c.Size())
		c.Kill(victim)
		time.Sleep(every/4 + time.Duration(rng.Int64N(int64(every/4)))) // how long it is away
		c.Start(t, victim)
		time.Sleep(every / 2) // how long all are there
	}
	l.writesGoOn(t, 15*time.Second)
	gap := l.stop(t)
	t.Logf("%d kills", kills)
	atMost(t, gap, 5*time.Second)
}

// TestKillsWithFlushInterval kills leaders whose latest records are deferred for a follower (P11).
func TestKillsWithFlushInterval(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_FLUSH": "interval"}})
	l := startLoads(t, c)
	for victim := range c.Size() {
		l.writesGoOn(t, 15*time.Second)
		c.Kill(victim)
		l.writesGoOn(t, 15*time.Second)
		c.Start(t, victim)
		c.WaitServing(t, 30*time.Second)
	}
	l.stop(t)
}

// TestKillAll kills all brokers at the same moment under load, with flush=always: nothing acknowledged is lost (P5).
func TestKillAll(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{})
	for range 2 {
		l := startLoads(t, c)
		time.Sleep(3 * time.Second) // under load
		c.Kill(0, 1, 2)
		time.Sleep(200 * time.Millisecond)
		c.StartAll(t)
		c.WaitServing(t, 30*time.Second)
		l.writesGoOn(t, 15*time.Second)
		l.stop(t)
		c.Broker(0).Must(t, 204, "DELETE", harness.AdminPort, "/v1/topics/"+topic, "")
		c.Broker(0).CreateTopic(t, topic, partitions, "")
	}
}

// TestPauses stops each broker in turn as a machine that hangs does: its connections stay open and nothing comes. The
// others take over, and what it believed when it wakes up harms nobody (O15, P8).
//
//ci:gate
func TestPauses(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{})
	l := startLoads(t, c)
	for i := range c.Size() {
		l.writesGoOn(t, 15*time.Second)
		c.Pause(i)
		time.Sleep(long(4*time.Second, 8*time.Second)) // longer than failure-timeout and lease
		c.Resume(i)
	}
	l.writesGoOn(t, 15*time.Second)
	l.stop(t)
}

// TestRollingRestart restarts one broker after the other with SIGTERM under load, as a StatefulSet does: from the last ordinal to the first, each
// when the one before is ready and whole again. A client that sends a record again, until 5 s are over, notices nothing: a leader hands its
// ranges over before it goes (O8, goodbye).
func TestRollingRestart(t *testing.T) {
	for _, tc := range []struct {
		size int
		env  map[string]string
		gap  time.Duration // without a write of a range
	}{{3, nil, 2 * time.Second}, {6, patient, 5 * time.Second}} {
		t.Run(fmt.Sprintf("%d brokers", tc.size), func(t *testing.T) {
			c := start(t, harness.ClusterOptions{Size: tc.size, Env: tc.env})
			c.WaitWhole(t, 30*time.Second)
			ledger := harness.NewLedger(t)
			ranges := c.RangesOf(t, topic)
			load := harness.StartSteady(c, ledger, harness.SteadyOptions{Topic: topic, Name: "r", Retry: true, Deadline: 5 * time.Second, Timeout: 5 * time.Second})
			for i := c.Size() - 1; i >= 0; i-- {
				time.Sleep(time.Second) // under load
				t.Logf("broker %d stopped in %v", i, c.Stop(t, i).Round(time.Millisecond))
				c.Start(t, i)
				c.WaitServing(t, 30*time.Second)
				c.WaitWhole(t, 30*time.Second)
			}
			load.Stop(t)
			atMost(t, load.LogGaps(t, ranges), tc.gap)
			if n := load.Count("504"); n > 0 {
				t.Errorf("%d answers of unknown outcome, though nothing was lost", n)
			}
			report := c.CheckAll(t, ledger, topic, partitions)
			load.CheckReceipts(t, c.Broker(0), partitions)
			t.Logf("%d acknowledged; %s", ledger.Count(harness.Acked), report)
		})
	}
}

// TestSlowFollower pauses a follower of all other leaders for long under a heavy load. No acknowledgement waits for it,
// the leaders keep no more than a window for it (P3), and it catches up by itself.
//
//ci:soak
func TestSlowFollower(t *testing.T) {
	c := start(t, harness.ClusterOptions{})
	ledger := harness.NewLedger(t)
	c.WaitWhole(t, 30*time.Second)
	c.Pause(2)
	pausedAt := time.Now()
	time.Sleep(3 * time.Second) // its range is led by another one now
	load := harness.StartLoad(c.Broker(0), ledger, harness.LoadOptions{Topic: topic, Name: "slow", Binary: 4, Window: 256, MinSize: 1000, MaxSize: 4000})
	var peak int64
	for time.Since(pausedAt) < long(12*time.Second, 40*time.Second) {
		peak = max(peak, c.Broker(0).RSS(t), c.Broker(1).RSS(t))
		time.Sleep(200 * time.Millisecond) // sampled
	}
	load.Stop()
	load.CheckErrors(t)
	bytes := c.Broker(0).Topic(t, topic)
	var stored int64
	for _, p := range bytes.Logs {
		stored += p.Bytes
	}
	t.Logf("%d acknowledged with a follower paused, %d MiB stored; at most %d MiB resident", load.Acked(), stored>>20, peak>>20)
	if peak > 600<<20 {
		t.Errorf("%d MiB resident while a follower is paused", peak>>20)
	}
	c.Broker(2).Signal(syscall.SIGCONT)
	resumed := time.Now()
	c.WaitWhole(t, time.Minute)
	t.Logf("whole again %v after it went on", time.Since(resumed).Round(time.Millisecond))
	c.CheckAll(t, ledger, topic, partitions)
}
