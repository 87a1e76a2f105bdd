//go:build integration

package health

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// narrowLink is 2 Mbit/s, in bytes per second.
const narrowLink = 250_000

// outlast requires that the cluster works without the victim from recoveryTime on, and that the status
// says why. It then repairs the fault, and requires that the ranges return and no record was lost.
func (c cluster) outlast(l *load, why string, repair func()) {
	c.t.Helper()
	time.Sleep(recoveryTime)
	generations := len(c.status().Generations)
	for range 4 {
		l.expectProgress()
		c.expectReplaced(why)
		time.Sleep(3 * time.Second)
	}
	for _, g := range c.status().Generations[generations:] {
		if g.Leader == victim {
			c.t.Fatalf("the victim got %v back (%s)", g.ID(), g.Reason)
		}
	}
	for broker := range c.Size() {
		if broker != victim {
			c.expectServedAt(broker)
		}
	}
	l.stop()
	repair()
	c.awaitHealth()
	l.expectStored()
}

// expectReplaced requires that the victim leads no range, and that its status has the given text.
func (c cluster) expectReplaced(why string) {
	c.t.Helper()
	status := c.status()
	for _, r := range status.Ranges {
		if r.Generation.Leader == victim {
			c.t.Fatalf("the victim leads %v (%s)", r.Generation.ID(), r.Generation.Reason)
		}
	}
	if text, _ := json.Marshal(status.Brokers[victim]); !strings.Contains(string(text), why) {
		c.t.Errorf("the victim's status lacks %q: %s", why, text)
	}
}

// O24: pings pass on a full link, so only the victim's lag shows the fault.
func TestNarrowLink(t *testing.T) {
	integration.Simulation(t)
	forEachSeed(t, start, func(c cluster, rng *rand.Rand) { c.outlastNarrowLink(rng, narrowLink) })
}

// O24: this victim keeps its lease, but forwarded writes wait behind the records that it follows.
func TestNarrowInboundLink(t *testing.T) {
	integration.Simulation(t)
	forEachSeed(t, start, func(c cluster, rng *rand.Rand) { c.outlastNarrowLink(rng, 0) })
}

func (c cluster) outlastNarrowLink(rng *rand.Rand, outbound int) {
	perBroker := 150_000 + rng.IntN(250_000) // bytes per second
	l := c.startLoad(perBroker * c.Size() / partitions)
	time.Sleep(time.Second)
	c.Throttle(victim, narrowLink, outbound)
	c.outlast(l, "does not keep up", c.Network.Heal)
}

func TestBrokerWithoutInodes(t *testing.T) {
	integration.Simulation(t)
	forEachSeed(t, start, func(c cluster, rng *rand.Rand) {
		disk := c.withRejectingDisk()
		disk.noInodes.Store(true)
		l := c.startLoad(1 + rng.IntN(1000)) // the new topic needs files
		c.outlast(l, "no space left", func() { disk.noInodes.Store(false) })
	})
}

// O23: the victim's old connections outlive its certificate, but a restarted broker cannot reach it.
func TestExpiredPeerCertificate(t *testing.T) {
	integration.Simulation(t)
	var files peerFiles
	startWithTLS := func(t *testing.T, size int) cluster {
		ca, err := certs.NewAuthority("CA", time.Now().Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		files = peerFiles{t, t.TempDir(), ca}
		return startWith(t, size, files.issue("others", time.Hour)...)
	}
	forEachSeed(t, startWithTLS, func(c cluster, rng *rand.Rand) {
		const validFor = 15 * time.Second
		expiry := time.Now().Add(validFor)
		c.Start(victim, files.issue("victim", validFor)...)
		c.AwaitSettled()
		l := c.startLoad(1 + rng.IntN(1000))
		time.Sleep(time.Until(expiry) + time.Second)
		c.Start(0)
		c.outlast(l, "TLS", func() { files.issue("victim", time.Hour) })
	})
}

// O22, O23: broker 0 reaches the others only through the victim, whose disk then hangs.
func TestRelayWithAHungDisk(t *testing.T) {
	integration.Simulation(t)
	forEachSeed(t, start, func(c cluster, rng *rand.Rand) {
		const hang = 30 * time.Second
		disk := &faultyDisk{}
		c.Disks = map[int]vfs.FS{victim: disk}
		c.Start(victim)
		c.AwaitSettled()
		for peer := victim + 1; peer < c.Size(); peer++ {
			c.Network.Cut(c.Host(0), c.Host(peer))
		}
		time.Sleep(recoveryTime)
		l := c.startLoad(1 + rng.IntN(1000))
		disk.probesResume.Store(time.Now().Add(hang).UnixNano())
		c.outlast(l, "disk-stalled", c.Network.Heal)
	})
}
