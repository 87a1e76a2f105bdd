//go:build cluster && kube

package cluster

import (
	"crypto/rand"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/faults/kube"
	"github.com/skeinmq/skein/test/harness"
)

// podKeys are the senders of each load: so many that each of twelve ranges is written to.
const podKeys = 8 * partitions

// TestKubernetes scales the StatefulSet of the chart on a real control plane, from one broker to twelve and back to three, while clients write
// and two groups read. Brokers learn the number by themselves, with the rights that the chart gives them (R4, O9, O10, P6). While the cluster
// grows no range waits until records are copied, but for those in flight (O2, P2). What was written at twelve brokers is read at three.
func TestKubernetes(t *testing.T) {
	kept := map[string]bool{}
	c := scalePods(t, 1, []int{3, 4, 6, 12, 6, 3}, func(c *harness.Cluster, before, n int) {
		if n < before {
			return
		}
		var writes sync.WaitGroup
		for i := before; i < n; i++ {
			writes.Go(func() {
				t.Logf("broker %d has taken a write %v after its start", i, firstLed(t, c, i).Round(time.Millisecond))
			})
		}
		writes.Wait()
		var copied float64
		for _, b := range c.Live() {
			copied += b.Metric(t, "skein_replication_copied_bytes_total")
		}
		t.Logf("%.0f bytes were copied so far before ranges went on", copied)
		if most := 2.0 * podKeys * 500; copied > most {
			t.Errorf("%.0f bytes were copied before ranges went on, on the way from %d to %d; clients had at most %.0f in flight", copied, before, n, most)
		}
		// A record for each partition, larger than all that is in flight in the next step.
		c.WaitServing(t, time.Minute)
		name := fmt.Sprintf("kept-%d", n)
		c.Broker(0).CreateTopic(t, name, partitions, "")
		for p := range partitions {
			noise := make([]byte, 200_000)
			_, _ = rand.Read(noise)
			value := fmt.Sprintf(`"%x"`, noise)
			kept[value] = true
			writes.Go(func() {
				store(t, c.Broker(p%n), fmt.Sprintf("/v1/topic/%s/messages?partition=%d", name, p), value)
			})
		}
		writes.Wait()
		c.WaitAlike(t, name) // an acknowledged record may still be in flight to one follower
	})
	for _, b := range c.Live() {
		read := map[string]bool{}
		for _, n := range []int{3, 4, 6, 12} {
			for _, records := range b.ReadAll(t, fmt.Sprintf("kept-%d", n), partitions) {
				for _, r := range records {
					read[string(r.Value)] = true
				}
			}
		}
		if !maps.Equal(read, kept) {
			t.Errorf("%s reads %d of %d records that were written while the cluster grew", b.Host, len(read), len(kept))
		}
	}
}

// TestKubernetesAcrossKills does the same while brokers are killed with SIGKILL at any moment of each step, and started again as a kubelet does.
// It does not start pods again that are deleted, so those that leave are spared.
func TestKubernetesAcrossKills(t *testing.T) {
	rng := random(t)
	scalePods(t, 3, []int{4, 6, 3}, func(c *harness.Cluster, before, n int) {
		for range 2 {
			time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
			victim := rng.IntN(n)
			if b := c.Up(victim); b != nil {
				t.Logf("broker %d is killed on the way from %d to %d", victim, before, n)
				b.Kill()
			}
		}
	})
}

// scalePods runs the chart with so many replicas, and scales it step by step under load. It calls during in each step, once the new number of
// pods run. Clients that repeat what fails get all of it stored, and when brokers have left, all that is kept is on each replica (P6).
func scalePods(t *testing.T, replicas int, steps []int, during func(c *harness.Cluster, before, n int)) *harness.Cluster {
	node := kube.StartNode(t, replicas, patient)
	plane, c := node.Plane, node.Cluster
	plane.Helm(t, kube.Chart(), "security.enabled=false", fmt.Sprint("replicas=", replicas))
	up := func() {
		t.Helper()
		harness.Eventually(t, time.Minute, fmt.Sprintf("%d pods run", c.Size()), func() bool {
			for i := range c.Size() {
				if c.Up(i) == nil {
					return false
				}
			}
			return true
		})
	}
	up()
	c.WaitServing(t, time.Minute)
	for _, name := range []string{topic, "probe"} {
		c.Broker(0).CreateTopic(t, name, partitions, "")
	}
	l := startSteady(t, c, harness.SteadyOptions{Keys: podKeys, Every: 200 * time.Millisecond})
	first, second := startMembers(c, "first"), startMembers(c, "second")
	for _, n := range steps {
		l.writesGoOn(t, 15*time.Second)
		before, began := c.Size(), time.Now()
		c.List(t, n)
		plane.Scale(t, n)
		up()
		during(c, before, n)
		up()
		c.WaitLeft(t, time.Minute)
		c.WaitServing(t, time.Minute)
		t.Logf("from %d to %d brokers in %v", before, n, time.Since(began).Round(time.Millisecond))
		l.ranges = c.RangesOf(t, topic)
		if n < before {
			out, ok := command(t, c.Broker(0), "cluster", "verify", "--wait", "30s")
			t.Log(out)
			if !ok {
				t.Errorf("the cluster is not whole on %d brokers", n)
			}
		}
	}
	l.writesGoOn(t, 15*time.Second)
	l.stop(t)
	first.end(t, c)
	second.end(t, c)
	return c
}
