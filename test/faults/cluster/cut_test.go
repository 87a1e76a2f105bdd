//go:build cluster

package cluster

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestOneWayCuts drops what one broker sends to another, for each direction of a pair and for a broker that nobody hears.
// Writes go on in every range, and nothing is lost.
func TestOneWayCuts(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Network: true})
	l := startLoads(t, c)
	for _, cut := range [][][2]int{{{0, 1}}, {{1, 0}}, {{2, 0}, {2, 1}}, {{0, 2}, {1, 2}}} {
		for _, pair := range cut {
			c.Net.Cut(t, pair[0], pair[1])
		}
		time.Sleep(2 * time.Second) // until all have noticed
		l.writesGoOn(t, 15*time.Second)
		time.Sleep(long(time.Second, 10*time.Second)) // cut, and serving
		c.Net.Heal(t)
		l.writesGoOn(t, 15*time.Second)
	}
	l.stop(t)
}

// TestLeaderCutOff cuts a leader off from both followers while clients write to it. It acknowledges nothing more, and
// says so in time; what it had written alone is gone afterwards, where it is in the way of what was decided (P4).
//
//ci:gate
func TestLeaderCutOff(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Network: true})
	others := startLoads(t, c)
	ledger := harness.NewLedger(t)
	c.WaitWhole(t, 30*time.Second)
	direct := harness.StartSteady(c, ledger, harness.SteadyOptions{Topic: topic, Name: "direct", Only: []int{0}, Keys: 12})
	harness.Eventually(t, 10*time.Second, "the leader takes writes", func() bool { return direct.Acked() > 100 })
	c.Net.Isolate(t, 0)
	time.Sleep(time.Second) // what was answered before is on the way
	before := direct.Acked()
	others.writesGoOn(t, 20*time.Second)
	time.Sleep(6 * time.Second) // longer than produce-timeout, so that all that waited was answered
	if after := direct.Acked(); after != before {
		t.Errorf("%d records were acknowledged by a leader without followers", after-before)
	}
	if direct.Count("503")+direct.Count("504")+direct.Count("421") == 0 {
		t.Error("a leader without followers answers nothing")
	}
	c.Net.Heal(t)
	others.writesGoOn(t, 20*time.Second)
	harness.Eventually(t, 20*time.Second, "the broker that was cut off takes writes again", func() bool { return direct.Acked() > before+50 })
	direct.Stop(t)
	t.Logf("at the broker that was cut off: %s", direct.Answers())
	others.retry.Stop(t)
	others.once.Stop(t)
	c.WaitWhole(t, time.Minute)
	others.ledger.Join(ledger)
	others.check(t)
}

// TestFollowerCutOff cuts a follower off from the others: no write waits for it longer than it takes to take its own range over.
func TestFollowerCutOff(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Network: true})
	l := startLoads(t, c)
	for _, i := range []int{1, 2} {
		l.writesGoOn(t, 15*time.Second)
		c.Net.Isolate(t, i)
		time.Sleep(long(4*time.Second, 15*time.Second)) // cut
		c.Net.Heal(t)
	}
	l.writesGoOn(t, 15*time.Second)
	l.stop(t)
}

// TestPairCutOff cuts two brokers off from each other, while both reach the third.
func TestPairCutOff(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Network: true})
	l := startLoads(t, c)
	l.writesGoOn(t, 15*time.Second)
	c.Net.Isolate(t, 0, 1)
	time.Sleep(2 * time.Second) // until both have noticed
	l.writesGoOn(t, 15*time.Second)
	time.Sleep(long(3*time.Second, 15*time.Second)) // cut, and serving
	c.Net.Heal(t)
	l.writesGoOn(t, 15*time.Second)
	l.stop(t)
}

// TestPacketLoss loses packets between brokers: writes are slow, and none is lost.
func TestPacketLoss(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Network: true})
	l := startLoads(t, c)
	for _, perMille := range []int{10, 50} {
		c.Net.Loss(t, perMille)
		time.Sleep(long(5*time.Second, 20*time.Second)) // under load
		l.writesGoOn(t, 20*time.Second)
	}
	c.Net.Heal(t)
	l.writesGoOn(t, 20*time.Second)
	l.stop(t)
}

// TestSlowNetwork delays all that brokers send each other, and then lets the data port of all of them hang while the
// gossip port answers (F22 of docs/internals/health.md): writes fail in time and go on by themselves afterwards.
func TestSlowNetwork(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Proxied: true})
	l := startPatient(t, c, 20*time.Second)
	c.Proxies.Delay(40 * time.Millisecond)
	time.Sleep(long(3*time.Second, 15*time.Second)) // slow
	l.writesGoOn(t, 15*time.Second)
	c.Proxies.Delay(0)
	l.writesGoOn(t, 15*time.Second)
	c.Proxies.Stall(harness.DataPort, true)
	time.Sleep(long(6*time.Second, 15*time.Second)) // hangs, longer than produce-timeout
	for i := range c.Size() {
		began := time.Now()
		r, err := produceOnce(c.Broker(i), l.ledger)
		if err != nil || r.Status == 200 || time.Since(began) > 20*time.Second {
			t.Errorf("broker %d, with a data port that hangs: %d %v after %v: %s", i, r.Status, err, time.Since(began), r.Body)
		}
	}
	c.Proxies.Stall(harness.DataPort, false)
	l.writesGoOn(t, 20*time.Second)
	l.retry.Stop(t)
	l.once.Stop(t)
	t.Logf("with retries: %s", l.retry.Answers())
	t.Logf("without: %s", l.once.Answers())
	if n := l.retry.Count("broken connection") + l.once.Count("broken connection"); n > 0 {
		t.Errorf("%d requests were not answered in time", n)
	}
	c.WaitWhole(t, time.Minute)
	l.check(t)
}

// TestFlapping cuts and heals the network over and over, faster than brokers find out what is up. Whatever they decide
// meanwhile, nothing is lost, and soon after it all is well (O7: nobody stays sealed, nobody duels for ever).
func TestFlapping(t *testing.T) {
	t.Parallel()
	rng := random(t)
	c := start(t, harness.ClusterOptions{Network: true})
	l := startLoads(t, c)
	l.writesGoOn(t, 15*time.Second)
	for begin := time.Now(); time.Since(begin) < long(12*time.Second, 2*time.Minute); {
		i := rng.IntN(3)
		switch rng.IntN(3) {
		case 0:
			c.Net.Isolate(t, i)
		case 1:
			c.Net.Isolate(t, i, (i+1)%3)
		case 2:
			c.Net.Cut(t, i, (i+1)%3)
		}
		time.Sleep(100*time.Millisecond + time.Duration(rng.Int64N(int64(1400*time.Millisecond)))) // cut
		c.Net.Heal(t)
		time.Sleep(time.Duration(rng.Int64N(int64(400 * time.Millisecond)))) // healed
	}
	healed := time.Now()
	l.writesGoOn(t, 15*time.Second)
	t.Logf("all ranges take writes %v after the last cut", time.Since(healed).Round(time.Millisecond))
	l.stop(t)
}
