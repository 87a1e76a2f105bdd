//go:build integration

package health

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// rejectingDisk fails at once instead of stalling.
type rejectingDisk struct {
	vfs.OS
	noInodes   atomic.Bool
	unreadable atomic.Value // string: a topic's id, whose segments cannot be opened for reading
}

func (d *rejectingDisk) Open(name string, flag int) (vfs.File, error) {
	_, err := os.Stat(name)
	exists := err == nil
	if !exists && flag&os.O_CREATE != 0 && d.noInodes.Load() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENOSPC}
	}
	f, err := d.OS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return rejectingFile{f, name, d}, nil
}

type rejectingFile struct {
	vfs.File
	name string
	disk *rejectingDisk
}

func (f rejectingFile) ReadAt(b []byte, off int64) (int, error) {
	if topic, _ := f.disk.unreadable.Load().(string); topic != "" && strings.Contains(f.name, topic) {
		return 0, &fs.PathError{Op: "read", Path: f.name, Err: syscall.EACCES}
	}
	return f.File.ReadAt(b, off)
}

func (c cluster) withRejectingDisk() *rejectingDisk {
	disk := &rejectingDisk{}
	c.Disks = map[int]vfs.FS{victim: disk}
	c.Start(victim)
	c.AwaitSettled()
	return disk
}

func (c cluster) admin(broker int) *apiclient.Client {
	client, err := apiclient.New(apiclient.Config{Brokers: c.URL(broker), Transport: c.HTTP.Transport})
	if err != nil {
		c.t.Fatal(err)
	}
	return client
}

func (c cluster) overview(broker int) topology.Overview {
	c.t.Helper()
	overview, err := c.admin(broker).Overview(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return overview
}

// expectNamed requires that the status and the console of every broker blame the victim for an error.
func (c cluster) expectNamed(work topology.Work, text string) {
	c.t.Helper()
	for i := range c.Size() {
		blamed := false
		for _, b := range c.overview(i).Brokers {
			if b.Impaired != nil && b.Ordinal != victim {
				c.t.Fatalf("broker %d finds broker %d impaired: %+v", i, b.Ordinal, b.Impaired)
			}
			if b.IsFailing() && b.Ordinal != victim {
				c.t.Fatalf("broker %d shows broker %d as failing: %+v", i, b.Ordinal, b.Troubles)
			}
			for _, trouble := range b.Troubles {
				aboutVictim := b.Ordinal == victim
				if trouble.Peer != nil {
					aboutVictim = aboutVictim || *trouble.Peer == victim
				}
				if !aboutVictim {
					c.t.Fatalf("broker %d blames broker %d: %+v", i, b.Ordinal, trouble)
				}
				if trouble.Fails == work && strings.Contains(trouble.What, text) {
					blamed = true
				}
			}
		}
		if !blamed {
			c.t.Fatalf("the status at broker %d lacks %q: %+v", i, text, c.overview(i).Brokers)
		}
		if page := c.at(i).Want(200, "GET /ui/cluster", "").Body; !strings.Contains(page, text) {
			c.t.Fatalf("the console at broker %d lacks %q", i, text)
		}
	}
}

// neighbor returns a broker that shares a range with the victim.
func (c cluster) neighbor() int {
	for _, r := range c.status().Ranges {
		if _, shared := r.Generation.Replica(victim); shared && r.Generation.Leader != victim {
			return int(r.Generation.Leader)
		}
	}
	c.t.Fatal("the victim follows no range")
	return 0
}

func (c cluster) planRestart(broker int) upkeep.Plan {
	c.t.Helper()
	view, err := upkeep.Look(c.t.Context(), c.admin(0))
	if err != nil {
		c.t.Fatal(err)
	}
	plan, err := upkeep.PlanRestart(view, topology.Ordinal(broker))
	if err != nil {
		c.t.Fatal(err)
	}
	return plan
}

func stopsWrites(r upkeep.Risk) bool { return r.Stops }

// expectNotCounted requires that only the victim itself may be restarted, and that it gets no range.
func (c cluster) expectNotCounted(text string) {
	c.t.Helper()
	plan := c.planRestart(c.neighbor())
	explains := func(r upkeep.Risk) bool { return r.Stops && strings.Contains(r.What, text) }
	if !slices.ContainsFunc(plan.Risks, explains) {
		c.t.Fatalf("the plan does not stop for %q: %+v", text, plan.Risks)
	}
	if slices.ContainsFunc(plan.Moves, func(m upkeep.Move) bool { return m.To == victim }) {
		c.t.Fatalf("the plan gives the victim a range: %+v", plan.Moves)
	}
	if risks := c.planRestart(victim).Risks; slices.ContainsFunc(risks, stopsWrites) {
		c.t.Fatalf("the victim may not be restarted: %+v", risks)
	}
}

func (c cluster) isCaughtUp(broker int) bool {
	r, err := c.at(broker).Try("GET /healthz/ready?caughtUp=true", "")
	return err == nil && r.Status == 200
}

func (c cluster) awaitCaughtUp(broker int) {
	c.t.Helper()
	nodetest.Await(c.t, fmt.Sprint("broker ", broker, " to catch up"), func() bool {
		time.Sleep(200 * time.Millisecond)
		return c.isCaughtUp(broker)
	})
}

func (c cluster) expectUnwritable(text string) {
	c.t.Helper()
	c.expectNamed(topology.WorkWrites, text)
	c.expectNotCounted(text)
	overview := c.overview(0)
	if reason := upkeep.Unreplicated(overview); !strings.Contains(reason, text) {
		c.t.Fatalf("the cluster is not fully replicated because of %q", reason)
	}
	repair := upkeep.Backlogs(overview)[victim].Repair
	if repair.MissingRecords == 0 || repair.BytesPerSecond > 0 || repair.Waits == "" {
		c.t.Fatalf("repair is reported as %+v", repair)
	}
	if c.Broker(victim).Metric(`skein_broker_failing{work="writes"}`) != 1 {
		c.t.Fatal("the metric shows no failure")
	}
}

func TestStatusWithoutInodes(t *testing.T) {
	integration.Simulation(t)
	onThreeAndFive(t, func(c cluster) {
		disk := c.withRejectingDisk()
		c.awaitCaughtUp(victim)
		disk.noInodes.Store(true)
		c.at(0).Want(201, "POST /v1/topics", fmt.Sprintf(`{"name":"new","partitions":%d}`, partitions))
		for p := range partitions {
			_, _ = c.at(0).Try(fmt.Sprint("POST /v1/topic/new/messages?partition=", p), "1")
		}
		time.Sleep(recoveryTime)
		c.expectUnwritable("no space left on device")
		if !c.isCaughtUp(victim) {
			c.t.Fatal("a rollout cannot reach the victim")
		}

		c.Start(victim)
		for range 12 { // beyond the time after which the probe may be waived
			time.Sleep(time.Second)
			if c.isCaughtUp(victim) {
				c.t.Fatal("a rollout continues past the victim")
			}
		}
		disk.noInodes.Store(false)
		c.awaitHealth()
		c.awaitCaughtUp(victim)
	})
}

func TestStatusWithAFullDisk(t *testing.T) {
	integration.Simulation(t)
	onThreeAndFive(t, func(c cluster) {
		c.Machine(victim).SetFreeSpace(0)
		time.Sleep(2 * time.Second)
		c.writeFor(3 * time.Second)
		time.Sleep(recoveryTime)
		c.expectUnwritable("its disk is full")
		c.Machine(victim).SetFreeSpace(1 << 40)
		c.awaitHealth()
	})
}

func TestStatusWithUnreadableSegments(t *testing.T) {
	integration.Simulation(t)
	onThreeAndFive(t, func(c cluster) {
		disk := c.withRejectingDisk()
		topic := nodetest.Decode[struct{ ID string }](c.t, c.at(0).Want(200, "GET /v1/topics/jobs", ""))
		disk.unreadable.Store(topic.ID)
		for p := range partitions {
			for _, from := range []string{"offset=0", "time=2026-01-01T00:00:00Z"} {
				read := c.at(victim).Want(200, fmt.Sprintf("GET /v1/topic/jobs/partitions/%d/records?%s", p, from), "")
				if !strings.Contains(read.Body, largeRecord()) {
					c.t.Fatalf("partition %d from %s: %.200s", p, from, read.Body)
				}
			}
		}
		c.at(0).Want(201, "PUT /v1/queues/late", `{"from":"earliest","topics":["jobs"]}`)
		seen := map[int]bool{}
		for attempt := 0; len(seen) < partitions; attempt++ {
			r := c.at(0).Do("POST /v1/queues/late/receive?topic=jobs&wait=1s&maxRecords=100", "")
			if attempt == partitions {
				c.t.Fatalf("a queue gets only the partitions %v: %+v", seen, r)
			}
			if r.Status == 200 {
				for _, job := range nodetest.Decode[[]struct{ Partition int }](c.t, r) {
					seen[job.Partition] = true
				}
			}
		}

		time.Sleep(2 * time.Second) // the report outlasts the reads
		c.expectNamed(topology.WorkReads, "permission denied")
		if reason := upkeep.Unreplicated(c.overview(0)); !strings.Contains(reason, "permission denied") {
			c.t.Fatalf("the cluster is not fully replicated because of %q", reason)
		}
		if risks := c.planRestart(c.neighbor()).Risks; len(risks) == 0 || slices.ContainsFunc(risks, stopsWrites) {
			c.t.Fatalf("the plan must warn, but writes continue: %+v", risks)
		}
		disk.unreadable.Store("")
		c.awaitHealth()
	})
}

// peerFiles writes certificates of one CA.
type peerFiles struct {
	t   *testing.T
	dir string
	ca  certs.Pair
}

// issue writes or replaces a certificate, and returns the flags that name it.
func (f peerFiles) issue(name string, lifetime time.Duration) []string {
	own, err := f.ca.Issue(name, time.Now().Add(lifetime), "peer.skein.internal")
	if err != nil {
		f.t.Fatal(err)
	}
	path := filepath.Join(f.dir, name+".pem")
	ca := filepath.Join(f.dir, "ca.pem")
	for file, pem := range map[string][]byte{path: slices.Concat(own.Cert, own.Key), ca: f.ca.Cert} {
		if err := os.WriteFile(file, pem, 0o600); err != nil {
			f.t.Fatal(err)
		}
	}
	return []string{"--peer-tls-cert-file=" + path, "--peer-tls-key-file=" + path, "--peer-tls-ca-file=" + ca}
}

func TestStatusWithAnExpiredCertificate(t *testing.T) {
	integration.Simulation(t)
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				ca, err := certs.NewAuthority("CA", time.Now().Add(time.Hour))
				if err != nil {
					t.Fatal(err)
				}
				files := peerFiles{t, t.TempDir(), ca}
				c := cluster{nodetest.StartCluster(t, size, files.issue("others", time.Hour)...), t}
				const lifetime = 5 * time.Second
				expired := time.Now().Add(lifetime + time.Second)
				c.Start(victim, files.issue("victim", lifetime)...)
				c.AwaitSettled()
				time.Sleep(time.Until(expired))
				c.expectNamed(topology.WorkPeers, "expired")
				c.expectNotCounted("expired")

				c.Start(0)
				time.Sleep(recoveryTime)
				c.expectNamed(topology.WorkPeers, "expired")
				if risks := c.planRestart(2).Risks; !slices.ContainsFunc(risks, stopsWrites) {
					t.Fatalf("the plan lets another broker restart: %+v", risks)
				}
				files.issue("victim", time.Hour)
				c.awaitHealth()
				c.awaitCaughtUp(0)
			})
		})
	}
}

func TestBrokersThatStartAtOnceCatchUp(t *testing.T) {
	integration.Simulation(t)
	for _, size := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := start(t, size)
				for i := range size {
					c.Kill(i)
				}
				for i := range size {
					c.Start(i)
				}
				for i := range size {
					c.awaitCaughtUp(i)
				}
			})
		})
	}
}

func TestStatusShowsAnExcusedStall(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := cluster{nodetest.StartCluster(t, 3), t}
		for i := range c.Size() {
			c.Slow(i, 150*time.Millisecond)
		}
		time.Sleep(3 * recoveryTime)
		for _, b := range c.status().Brokers {
			if b.Impaired != nil || b.Stalling == nil || b.Stalling.Cause != topology.CauseNetwork {
				t.Errorf("broker %d: impaired %+v, stalling %+v", b.Ordinal, b.Impaired, b.Stalling)
			}
		}
		if value := c.Broker(0).Metric(`skein_broker_impaired{cause="network",ordinal="0"}`); !math.IsNaN(value) {
			t.Errorf("the metric is %v", value)
		}
	})
}
