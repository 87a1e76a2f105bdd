package harness

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// ClusterOptions say how a cluster is made.
type ClusterOptions struct {
	Size    int               // brokers; default 3
	Env     map[string]string // settings of all
	Network bool              // each broker in a network namespace of its own, which can be cut (needs root)
	Proxied bool              // brokers reach each other through proxies, which can delay and stall
	Stopped bool              // start none
	Most    int               // unless 0: brokers follow a file that lists them, which Resize changes to up to so many

	Security *Security               // enables TLS and authentication
	Prepare  func(i int, o *Options) // changes how broker i is started, unless nil
}

// Cluster is a number of brokers that know each other, with the default ports on one address each. Brokers may be
// stopped and started again by one goroutine while others use those that run.
type Cluster struct {
	Hosts   []string
	Dirs    []string
	Net     *Network // with Network
	Proxies *Proxies // with Proxied

	t        testing.TB
	env      map[string]string
	security *Security
	prepare  func(int, *Options)
	file     string                   // that lists the brokers; "" when they are fixed
	size     atomic.Int32             // of the list
	epoch    int                      // of file
	brokers  []atomic.Pointer[Broker] // by ordinal; nil: not running

	mu      sync.Mutex
	started []*Broker // under mu: all that ever ran
}

// runs are all processes that were started, also those that have ended.
func (c *Cluster) runs() []*Broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.started)
}

// StartCluster makes a cluster, starts all of it and waits until it serves.
func StartCluster(t testing.TB, o ClusterOptions) *Cluster {
	t.Helper()
	if o.Size == 0 {
		o.Size = 3
	}
	most := max(o.Size, o.Most)
	c := &Cluster{t: t, env: withTiering(t, o.Env), security: o.Security, prepare: o.Prepare, brokers: make([]atomic.Pointer[Broker], most)}
	if o.Network {
		c.Net = newNetwork(t, most)
		c.Hosts = c.Net.hosts
	}
	for i := range most {
		if c.Net == nil {
			c.Hosts = append(c.Hosts, FreeHost(t))
		}
		c.Dirs = append(c.Dirs, filepath.Join(t.TempDir(), strconv.Itoa(i)))
	}
	if o.Proxied {
		c.Proxies = newProxies(t, c.Hosts)
	}
	c.size.Store(int32(o.Size))
	if o.Most > 0 {
		c.file = filepath.Join(t.TempDir(), "brokers")
		c.List(t, o.Size)
	}
	if !o.Stopped {
		c.StartAll(t)
		c.WaitServing(t, time.Minute)
	}
	return c
}

// Size is the number of brokers that are part of the cluster, running or not.
func (c *Cluster) Size() int { return int(c.size.Load()) }

// List puts a new file in place that lists the first n brokers. Brokers that are not listed any more leave by themselves.
func (c *Cluster) List(t testing.TB, n int) {
	t.Helper()
	c.epoch++
	text := fmt.Sprintf("# epoch %d\n%s\n", c.epoch, strings.Join(c.Hosts[:n], "\n"))
	if err := os.WriteFile(c.file+".next", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(c.file+".next", c.file); err != nil {
		t.Fatal(err)
	}
	c.size.Store(int32(n))
}

// URLs returns the URLs of the live brokers' client ports.
func (c *Cluster) URLs() (urls []string) {
	for _, b := range c.Live() {
		urls = append(urls, b.URL(AdminPort, ""))
	}
	return urls
}

// Resize lists the first n brokers, starts those that are new, and waits until those that are not listed any more have left and
// all others serve.
func (c *Cluster) Resize(t testing.TB, n int, timeout time.Duration) {
	t.Helper()
	c.List(t, n)
	c.StartAll(t)
	c.WaitLeft(t, timeout)
	c.WaitServing(t, timeout)
}

// WaitLeft waits until all brokers that are not listed any more have ended by themselves, without an error.
func (c *Cluster) WaitLeft(t testing.TB, timeout time.Duration) {
	t.Helper()
	late := time.After(timeout)
	for i := c.Size(); i < len(c.brokers); i++ {
		b := c.brokers[i].Load()
		if b == nil {
			continue
		}
		select {
		case <-b.Done():
			if b.waitErr != nil && !(c.HasLeft(i) && strings.Contains(b.waitErr.Error(), "killed")) { // by the test, when it was done
				t.Errorf("broker %d ended with %v\n%s", i, b.waitErr, tail(b.Log(), 5))
			}
			c.brokers[i].Store(nil)
		case <-late:
			t.Fatalf("broker %d has not left within %s\n%s", i, timeout, tail(b.Log(), 20))
		}
	}
}

// HasLeft tells whether a broker has noted in its data folder that it has left the cluster: started again, it waits for its turn.
func (c *Cluster) HasLeft(i int) bool {
	var kept struct {
		Gone bool `json:"gone"`
	}
	b, err := os.ReadFile(filepath.Join(c.Dirs[i], "brokers.json"))
	return err == nil && json.Unmarshal(b, &kept) == nil && kept.Gone
}

// Broker is the process of an ordinal, which must run.
func (c *Cluster) Broker(i int) *Broker {
	b := c.brokers[i].Load()
	if b == nil {
		c.t.Fatalf("broker %d does not run", i)
	}
	return b
}

// Up is the process of an ordinal, nil when it does not run.
func (c *Cluster) Up(i int) *Broker {
	if b := c.brokers[i].Load(); b != nil && b.Alive() {
		return b
	}
	return nil
}

// Live are the brokers whose processes run, also paused ones, by ordinal.
func (c *Cluster) Live() (live []*Broker) {
	for i := range c.brokers {
		if b := c.brokers[i].Load(); b != nil && b.Alive() {
			live = append(live, b)
		}
	}
	return live
}

// Ordinal finds a broker of this cluster.
func (c *Cluster) Ordinal(b *Broker) int {
	for i, host := range c.Hosts {
		if host == b.Host {
			return i
		}
	}
	return slices.Index(c.Dirs, b.Dir) // Prepare has given it another address
}

// Start starts a broker and does not wait for anything.
func (c *Cluster) Start(t testing.TB, i int) *Broker {
	t.Helper()
	if b := c.brokers[i].Load(); b != nil && b.Alive() {
		t.Fatalf("broker %d runs already", i)
	}
	hosts := c.Hosts
	if c.Proxies != nil {
		hosts = c.Proxies.SeenBy(i)
	}
	env := map[string]string{"SKEIN_BROKERS": strings.Join(hosts, ","), "SKEIN_ORDINAL": strconv.Itoa(i)}
	if c.file != "" {
		env["SKEIN_BROKERS"], env["SKEIN_BROKERS_FILE"] = "", c.file
	}
	maps.Copy(env, c.env)
	o := Options{Dir: c.Dirs[i], Host: c.Hosts[i], Env: env, NoReady: true, Security: c.security}
	if c.Net != nil {
		o.Netns = c.Net.Namespace(i)
	}
	if c.prepare != nil {
		c.prepare(i, &o)
	}
	b := Start(t, o)
	c.brokers[i].Store(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = append(c.started, b)
	return b
}

// StartAll starts those that do not run.
func (c *Cluster) StartAll(t testing.TB) {
	t.Helper()
	for i := range c.Size() {
		if b := c.brokers[i].Load(); b == nil || !b.Alive() {
			c.Start(t, i)
		}
	}
}

// Kill sends SIGKILL to some brokers at once, and waits for their end.
func (c *Cluster) Kill(ordinals ...int) {
	for _, i := range ordinals {
		c.Broker(i).Signal(syscall.SIGKILL)
	}
	for _, i := range ordinals {
		c.Broker(i).Kill()
	}
}

// Stop ends a broker with SIGTERM.
func (c *Cluster) Stop(t testing.TB, i int) time.Duration {
	t.Helper()
	took, err := c.Broker(i).Stop(30 * time.Second)
	if err != nil {
		t.Errorf("stop broker %d: %v", i, err)
	}
	return took
}

// Wipe removes the data of a broker that does not run, as a lost disk.
func (c *Cluster) Wipe(t testing.TB, i int) {
	t.Helper()
	c.mustBeDown(t, i)
	if err := os.RemoveAll(c.Dirs[i]); err != nil {
		t.Fatal(err)
	}
}

// Save copies the data of a broker that does not run, and gives back where to. Restore puts such a copy in place.
func (c *Cluster) Save(t testing.TB, i int) string {
	t.Helper()
	c.mustBeDown(t, i)
	to := filepath.Join(t.TempDir(), "copy")
	copyDir(t, c.Dirs[i], to)
	return to
}

// Restore replaces the data of a broker that does not run by a copy.
func (c *Cluster) Restore(t testing.TB, i int, from string) {
	t.Helper()
	c.Wipe(t, i)
	copyDir(t, from, c.Dirs[i])
}

func (c *Cluster) mustBeDown(t testing.TB, i int) {
	t.Helper()
	if b := c.brokers[i].Load(); b != nil && b.Alive() {
		t.Fatalf("broker %d runs", i)
	}
}

func copyDir(t testing.TB, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v\n%s", from, err, out)
	}
}

// WaitServing waits until all running brokers are ready, and each knows a running leader of every range.
func (c *Cluster) WaitServing(t testing.TB, timeout time.Duration) {
	t.Helper()
	c.eventually(t, timeout, "all ranges are led and all live brokers ready", func() string {
		for _, b := range c.Live() {
			if err := b.WaitReady(time.Second); err != nil {
				return fmt.Sprintf("%s is not ready: %.300s", b.Host, err)
			}
			view, err := b.Cluster()
			if err != nil {
				return err.Error()
			}
			if len(view.Ranges) != len(view.placement(c.Size())) {
				return fmt.Sprintf("%s knows %d ranges", b.Host, len(view.Ranges))
			}
			for _, r := range view.Ranges {
				if r.State != "open" {
					return fmt.Sprintf("%s sees range %d as %s: %s", b.Host, r.Generation.Start, r.State, r.Waits)
				}
				if c.Up(r.Generation.Leader) == nil { // the generation stays open until the failure is detected
					return fmt.Sprintf("%s sees range %d as led by broker %d, which is down", b.Host, r.Generation.Start, r.Generation.Leader)
				}
			}
		}
		return ""
	})
}

// WaitWhole waits until every range is led by its natural leader, all its replicas are in step, lag behind nothing but what
// is on its way to them, and miss nothing.
func (c *Cluster) WaitWhole(t testing.TB, timeout time.Duration) {
	t.Helper()
	c.eventually(t, timeout, "all replicas are in step and miss nothing", func() string {
		for i := range c.Size() {
			b := c.brokers[i].Load()
			if b == nil || !b.Alive() {
				return fmt.Sprintf("broker %d does not run", i)
			}
			view, err := b.Cluster()
			if err != nil {
				return err.Error()
			}
			if why := view.misplaced(c.Size()); why != "" {
				return b.Host + " sees " + why
			}
			for _, r := range view.Ranges {
				if r.State != "open" {
					return fmt.Sprintf("%s sees range %d as %s: %s", b.Host, r.Generation.Start, r.State, r.Waits)
				}
				if r.Generation.Leader != i {
					continue
				}
				if want := min(3, c.Size()); len(r.Replicas) != want {
					return fmt.Sprintf("range %d has %d replicas", r.Generation.Start, len(r.Replicas))
				}
				for _, replica := range r.Replicas {
					onTheWay := replica.LagBytes > 0 && replica.LagRecords < 10_000 // under load there is always something
					if replica.Role != "leader" && !(replica.Connected && replica.InStep) || replica.LagRecords != 0 && !onTheWay || replica.Missing != 0 {
						return fmt.Sprintf("range %d, led by %d: %+v", r.Generation.Start, i, replica)
					}
				}
			}
		}
		return ""
	})
}

// eventually waits until check has nothing to say, and fails the test with what it said last.
func (c *Cluster) eventually(t testing.TB, timeout time.Duration, what string, check func() string) {
	t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(50 * time.Millisecond) {
		why := check()
		if why == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("not within %s: %s: %s", timeout, what, why)
		}
	}
}
