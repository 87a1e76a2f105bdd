//go:build kube

package kube

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

var seed = flag.Uint64("seed", 1, "of the random replica counts")

const (
	historyTopic   = "history"
	historyRecords = 10     // in each partition
	historyBytes   = 10_000 // of randomness in each record
)

// wide is the smallest cluster with a range that is on none of the first three brokers, but on 6, 3 and 7.
const wide = 8

// slowCopy are the values of an open cluster in which each broker needs about 20 s to copy half of the history.
var slowCopy = []string{"security.enabled=false", "settings.repair-rate=32KiB", "settings.drain-rate=32KiB"}

// patient keeps a busy machine from causing failovers.
var patient = map[string]string{"SKEIN_FAILURE_TIMEOUT": "3s", "SKEIN_LEASE": "3s"}

// scalable is a cluster with a history that takes a while to copy.
type scalable struct {
	*Node
	t       *testing.T
	pods    *jobRunner
	history []string // sorted
}

func startScalable(t *testing.T, replicas int) *scalable {
	n := StartNode(t, replicas, patient)
	s := &scalable{Node: n, t: t, pods: startJobRunner(t, n)}
	n.Plane.Helm(t, Chart(), slowCopy...)
	n.await(t, 3)
	n.Plane.Scale(t, replicas)
	n.await(t, replicas)
	s.verify(replicas)

	b := n.Cluster.Broker(0)
	b.CreateTopic(t, historyTopic, partitions, "")
	noise := rand.NewChaCha8([32]byte{})
	for i := range partitions * historyRecords {
		payload := make([]byte, historyBytes)
		_, _ = noise.Read(payload)
		value := fmt.Sprintf(`"%x"`, payload)
		path := fmt.Sprintf("/v1/topic/%s/messages?partition=%d", historyTopic, i%partitions)
		harness.Eventually(t, ready, "a record is stored", func() bool {
			resp, err := b.Do("POST", harness.AdminPort, path, []byte(value), "Idempotency-Key", fmt.Sprint(i))
			return err == nil && resp.Status == http.StatusOK
		})
		s.history = append(s.history, value)
	}
	slices.Sort(s.history)
	s.verify(replicas)
	return s
}

// cli runs a command of the CLI in a pod.
func (s *scalable) cli(line string) (string, error) {
	return s.pods.exec("", append(strings.Fields(line), "--broker=http://skein:9250")...)
}

// verify waits until the cluster is fully replicated on so many brokers, and runs `cluster verify`.
func (s *scalable) verify(replicas int) {
	s.t.Helper()
	s.await(s.t, replicas)
	for _, line := range []string{"cluster repair --wait", "cluster verify --wait 30s"} {
		if out, err := s.cli(line); err != nil {
			s.t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
}

func (s *scalable) expectHistory() {
	s.t.Helper()
	var values []string
	for _, records := range s.Cluster.Broker(0).ReadAll(s.t, historyTopic, partitions) {
		for _, r := range records {
			values = append(values, string(r.Value))
		}
	}
	slices.Sort(values)
	if !slices.Equal(values, s.history) {
		s.t.Errorf("the history has %d records, which are not the %d that were written", len(values), len(s.history))
	}
}

func (s *scalable) overview() (cluster topology.Overview) {
	s.t.Helper()
	s.Cluster.Broker(0).MustJSON(s.t, &cluster, "GET", harness.AdminPort, "/v1/cluster", "")
	return cluster
}

func isCopying(cluster topology.Overview) bool {
	return slices.ContainsFunc(cluster.Brokers, func(b topology.BrokerStatus) bool {
		return b.Repair != nil && b.Repair.MissingRecords > 0
	})
}

func (s *scalable) setCopyRate(rate string) {
	s.t.Helper()
	harness.Eventually(s.t, ready, "all brokers copy at "+rate, func() bool {
		_, err := s.cli("cluster repair --rate " + rate)
		return err == nil
	})
}

// beginDrain scales to three brokers. It returns once the ranges have moved, and holds up the copy of
// their history.
func (s *scalable) beginDrain() {
	s.t.Helper()
	s.setCopyRate("1KiB")
	s.Plane.Scale(s.t, 3)
	harness.Eventually(s.t, ready, "the ranges have moved, and are being copied", func() bool {
		cluster := s.overview()
		for _, r := range cluster.Ranges {
			isRemoved := func(replica topology.Replica) bool { return replica.Ordinal >= 3 }
			if r.State != topology.RangeOpen || slices.ContainsFunc(r.Generation.Replicas, isRemoved) {
				return false
			}
		}
		return isCopying(cluster)
	})
}

// replicas returns the StatefulSet's count.
func (p *Plane) replicas(t *testing.T) int {
	t.Helper()
	var scale struct{ Spec struct{ Replicas int } }
	must(t, p.call("GET", paths["StatefulSet"]+"/skein/scale", nil, &scale))
	return scale.Spec.Replicas
}

// Thirty counts follow each other within seconds, while clients write and copies are slow.
func TestRandomCounts(t *testing.T) {
	t.Logf("-seed %d", *seed)
	random := rand.New(rand.NewPCG(*seed, 0))
	s := startScalable(t, 6)
	s.startDelay.Store(int64(2 * time.Second))
	c := startClients(t, s.Node, false, service+":9092")
	c.report("install")

	counts := []int{6}
	inMidCopy := 0
	for range 30 {
		previous := counts[len(counts)-1]
		count := 3 + (previous-3+1+random.IntN(3))%4 // any other from 3 to 6
		counts = append(counts, count)
		cluster := s.overview()
		if isCopying(cluster) {
			inMidCopy++
		}
		for _, b := range cluster.Brokers {
			if trouble, stranded := b.Failure(topology.WorkReads); stranded {
				t.Errorf("before the last of the counts %v, broker %d reports: %s", counts, b.Ordinal, trouble.What)
			}
		}
		s.Plane.Scale(t, count)
		time.Sleep(time.Duration(random.Int64N(int64(8 * time.Second))))
	}
	t.Logf("set the counts %v, %d of them during a copy", counts[1:], inMidCopy)
	if inMidCopy == 0 {
		t.Error("no count changed during a copy")
	}
	s.verify(counts[len(counts)-1])
	c.report("the random counts")
	c.verify()
	s.expectHistory()
}

// A count rises in mid-drain, and falls again before Kubernetes has replaced the terminating pods.
// From six brokers, each range also has a remaining replica, so its quorum is complete sooner.
func TestCountFallsBeforePodsReturn(t *testing.T) {
	for _, size := range []int{6, wide} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { testCountFalls(t, size) })
	}
}

func testCountFalls(t *testing.T, size int) {
	s := startScalable(t, size)
	s.startDelay.Store(int64(time.Hour))
	s.beginDrain()
	s.Plane.Scale(t, size)
	harness.Eventually(t, ready, "a terminating pod has stopped", func() bool { return len(s.Cluster.Live()) < size })
	time.Sleep(3 * time.Second) // shutdown-delay, within which any other that has begun to stop would still drain
	s.Plane.Scale(t, 3)
	s.setCopyRate("1MiB")
	s.await(t, 3)
	if out, err := s.cli("cluster verify --wait 30s"); err != nil {
		t.Fatalf("the removed brokers have stopped, but: %v\n%s", err, out)
	}
	s.expectHistory()
}

// The status names the volumes of a drain that was cut off, and its advice restores the records.
func TestCutOffDrainNamesTheVolumes(t *testing.T) {
	s := startScalable(t, wide)
	s.beginDrain()
	s.Cluster.Kill(3, 4, 5, 6, 7)
	var status string
	t.Cleanup(func() { t.Log(status) })
	harness.Eventually(t, ready, "the status fails and names the volumes", func() bool {
		var err error
		status, err = s.cli("cluster status")
		return err != nil && strings.Contains(status, "keep the volume data-skein-3, the volume data-skein-6, the volume data-skein-7\n")
	})
	s.setCopyRate("1MiB")

	advised, err := strconv.Atoi(regexp.MustCompile(`Scale to (\d+) brokers`).FindStringSubmatch(status)[1])
	must(t, err)
	for _, replicas := range []int{advised, 3} {
		s.Plane.Scale(t, replicas)
		s.verify(replicas)
	}
	if out, err := s.cli("cluster status"); err != nil {
		t.Errorf("cluster status: %v\n%s", err, out)
	}
	s.expectHistory()
}
