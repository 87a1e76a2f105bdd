package nodetest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/memnet"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/node"
)

// settleTimeout bounds the wait for ranges to move and for their records to be copied.
const settleTimeout = 5 * time.Minute

// Cluster is real brokers on a simulated network. They use the default ports, and 9092 for Kafka.
// Brokers are identified by their ordinals. Only one goroutine at a time may start or scale them.
type Cluster struct {
	Network memnet.Network
	HTTP    *http.Client // connects from ClientHost

	// Disks replaces the file systems of brokers, from their next start on.
	Disks map[int]vfs.FS

	t      testing.TB
	dir    string
	flags  []string
	store  objectstore.Store
	setup  Setup
	source *Cluster // of its links, or nil
	epoch  int      // of the broker list

	mu      sync.Mutex
	size    int       // of the broker list
	brokers []*Broker // every incarnation, oldest first

	machines    sync.Map // *Machine by ordinal
	sourceBytes atomic.Int64
}

// StartCluster runs brokers until the test ends, and returns once they have settled. It must be
// called in a Bubble. The flags are as for Start.
func StartCluster(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	return StartClusterWithStore(t, size, nil, flags...)
}

// StartClusterWithStore is like StartCluster, but a non-nil store replaces the one that
// --archive-url names.
func StartClusterWithStore(t testing.TB, size int, store objectstore.Store, flags ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, dir: t.TempDir(), flags: flags, store: store}
	return c.launch(size)
}

// Setup changes how the brokers of a Cluster find and reach each other.
type Setup struct {
	// Name, if set, returns a broker's entry in the broker list. Configure must then set LookupHost.
	Name func(i int) string
	// Configure, if set, is called at each start of a broker.
	Configure func(*node.Config)
}

// StartClusterWithSetup is like StartCluster, with a Setup.
func StartClusterWithSetup(t testing.TB, size int, setup Setup, flags ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, dir: t.TempDir(), flags: flags, setup: setup}
	return c.launch(size)
}

// StartStandby is like StartCluster for a cluster whose links reach source. The links file names the
// addresses that the brokers of source have in their own network.
func StartStandby(t testing.TB, source *Cluster, size int, flags ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, dir: t.TempDir(), flags: flags, source: source}
	return c.launch(size)
}

func (c *Cluster) launch(size int) *Cluster {
	c.t.Helper()
	c.HTTP = &http.Client{Transport: &http.Transport{DialContext: c.Dial, MaxIdleConnsPerHost: 64}}
	c.t.Cleanup(c.close)
	c.Scale(size)
	c.AwaitSettled()
	return c
}

func (c *Cluster) close() {
	c.Network.Down(ClientHost)
	if c.t.Failed() {
		for _, b := range c.brokers {
			_, _ = io.WriteString(c.t.Output(), b.Log())
		}
	}
	for _, b := range c.Running() {
		c.Kill(b.Ordinal())
	}
	for _, b := range c.brokers {
		<-b.stopped
	}
	for _, b := range c.brokers {
		b.CheckNoPanic(c.t)
	}
}

// Ordinal returns the broker's number in its cluster.
func (b *Broker) Ordinal() int { return int(b.Settings.Ordinal) }

// Host returns a broker's address in Network.
func (c *Cluster) Host(i int) string { return fmt.Sprintf("127.0.0.%d", i+1) }

// Size returns the length of the broker list.
func (c *Cluster) Size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// Broker returns a broker's latest incarnation, or nil if it was never started.
func (c *Cluster) Broker(i int) *Broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range slices.Backward(c.brokers) {
		if b.Ordinal() == i {
			return b
		}
	}
	return nil
}

// Running returns the brokers that are running, including those that are being decommissioned.
func (c *Cluster) Running() []*Broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.brokers), func(b *Broker) bool { return !b.Running() })
}

// DataDir returns a broker's data directory.
func (c *Cluster) DataDir(i int) string { return filepath.Join(c.dir, fmt.Sprint(i)) }

func (c *Cluster) listFile() string { return filepath.Join(c.dir, "brokers") }

// Start starts a broker, after stopping it if it is running. The flags override the cluster's for
// this incarnation. Start does not wait for the broker to be ready.
func (c *Cluster) Start(i int, flags ...string) {
	c.t.Helper()
	c.Stop(i)
	host := c.Host(i)
	c.Network.Up(host)
	cfg := node.Config{
		FS:          c.Disks[i],
		ObjectStore: c.store,
		WallClock:   c.Machine(i).now,
		ReserveFS:   limitedFS{machine: c.Machine(i)},
		Listen:      c.Network.Listen,
		Dial:        func(ctx context.Context, addr string) (net.Conn, error) { return c.Network.Dial(ctx, host, addr) },
		DialOutside: func(ctx context.Context, _, addr string) (net.Conn, error) { return c.Network.Dial(ctx, host, addr) },
	}
	if c.source != nil {
		cfg.DialSource = c.dialSource
	}
	if c.setup.Configure != nil {
		c.setup.Configure(&cfg)
	}
	identity := []string{
		"--brokers-file=" + c.listFile(), fmt.Sprint("--ordinal=", i), "--bind=" + host,
		"--data-dir=" + c.DataDir(i), "--kafka-port=9092",
	}
	b := &Broker{t: c.t, dial: c.Dial}
	b.launch(cfg, slices.Concat(identity, c.flags, flags))

	c.mu.Lock()
	defer c.mu.Unlock()
	c.brokers = append(c.brokers, b)
}

// SetFlags replaces the cluster's flags, for the brokers that start from now on.
func (c *Cluster) SetFlags(flags ...string) { c.flags = flags }

// Stop shuts a broker down as SIGTERM does, and waits for it.
func (c *Cluster) Stop(i int) {
	if b := c.Broker(i); b != nil {
		b.Stop()
	}
	c.HTTP.CloseIdleConnections()
}

// Kill looks like SIGKILL to peers and clients: connections are reset, and nothing is handed over.
// The broker still closes its files in order, so use a process to test recovery from a crash.
func (c *Cluster) Kill(i int) {
	b := c.Broker(i)
	b.killed.Store(true) // a client may ask whether it is running as soon as its connection is reset
	c.Network.Down(c.Host(i))
	b.cancel()
	c.HTTP.CloseIdleConnections()
}

// ReplaceDisk kills a broker, and starts it with an empty data directory.
func (c *Cluster) ReplaceDisk(i int, flags ...string) {
	c.t.Helper()
	c.Kill(i)
	c.Stop(i)
	c.must(os.RemoveAll(c.DataDir(i)))
	c.Start(i, flags...)
}

// Scale changes the length of the broker list, and starts the added brokers. It does not wait for
// ranges to move. Removed brokers exit once they are decommissioned.
func (c *Cluster) Scale(size int) {
	c.t.Helper()
	c.epoch++
	list := fmt.Appendf(nil, "# epoch %d\n", c.epoch)
	entry := c.Host
	if c.setup.Name != nil {
		entry = c.setup.Name
	}
	for i := range size {
		list = fmt.Appendln(list, entry(i))
	}
	next := c.listFile() + ".next"
	c.must(os.WriteFile(next, list, 0o600))
	c.must(os.Rename(next, c.listFile()))

	c.mu.Lock()
	oldSize := c.size
	c.size = size
	c.mu.Unlock()
	for i := oldSize; i < size; i++ {
		c.Start(i)
	}
}

// Slow delays the traffic between a broker and all others until Network.Heal. Clients are unaffected.
func (c *Cluster) Slow(i int, oneWay time.Duration) {
	for peer := 0; c.Broker(peer) != nil; peer++ {
		c.Network.Delay(c.Host(i), c.Host(peer), oneWay)
	}
}

// Throttle limits the bytes per second that a broker receives from and sends to all others, until
// Network.Heal. A rate of 0 means no limit. Clients are unaffected.
func (c *Cluster) Throttle(i, inbound, outbound int) {
	self := []string{c.Host(i)}
	var peers []string
	for peer := 0; c.Broker(peer) != nil; peer++ {
		if peer != i {
			peers = append(peers, c.Host(peer))
		}
	}
	if inbound > 0 {
		c.Network.Throttle(peers, self, inbound)
	}
	if outbound > 0 {
		c.Network.Throttle(self, peers, outbound)
	}
}

// Isolate cuts a broker off from all others until Network.Heal. Clients still reach it.
func (c *Cluster) Isolate(i int) {
	for peer := 0; c.Broker(peer) != nil; peer++ {
		c.Network.Cut(c.Host(i), c.Host(peer))
	}
}

// AwaitReady waits until the listed brokers that are running report that they are ready, and
// know a running leader of every range.
func (c *Cluster) AwaitReady() {
	c.t.Helper()
	for _, b := range c.Running() {
		if b.Ordinal() < c.Size() {
			Await(c.t, b.URL+" to be ready", func() bool { return b.isReady() && c.isLed(b.view()) })
		}
	}
}

func (c *Cluster) isLed(view core.ClusterInfo) bool {
	return !slices.ContainsFunc(view.Ranges, func(r topology.RangeStatus) bool {
		return r.State != "open" || !c.Broker(int(r.Generation.Leader)).Running()
	})
}

func (b *Broker) view() (view core.ClusterInfo) {
	b.Do("GET /v1/cluster", "", &view)
	return view
}

// AwaitSettled waits until removed brokers have exited, and every range is fully replicated and
// led by its natural leader. All listed brokers must be running.
func (c *Cluster) AwaitSettled() {
	c.t.Helper()
	AwaitWithin(c.t, settleTimeout, "only the listed brokers to run", func() bool { return len(c.Running()) == c.Size() })
	for _, b := range c.Running() {
		AwaitWithin(c.t, settleTimeout, "the ranges to settle at "+b.URL, func() bool {
			if !b.isReady() {
				return false
			}
			view := b.view()
			return view.Size == c.Size() && isSettled(view)
		})
	}
}

// isSettled reports whether the ranges match their placement, and no replica is known to lack records.
func isSettled(view core.ClusterInfo) bool {
	zones := make(placement.Zones, view.Size)
	for _, b := range view.Brokers {
		if int(b.Ordinal) < view.Size {
			zones[b.Ordinal] = b.Zone
		}
	}
	placed := placement.New(zones).Ranges
	return slices.EqualFunc(view.Ranges, placed, func(got topology.RangeStatus, want placement.Range) bool {
		for _, r := range got.Replicas {
			if !r.InStep || r.Missing != 0 {
				return false
			}
		}
		for _, ordinal := range want.Replicas {
			if _, ok := got.Generation.Replica(ordinal); !ok {
				return false
			}
		}
		return got.State == "open" && got.Generation.Leader == want.Leader()
	})
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
