//go:build kube

package kube

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	discovery "github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var maxPause = flag.Duration("max-pause", 0, "fail if a write takes longer while a majority runs; for a quiet machine")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startNode keeps the brokers' default timeouts, so these tests need the machine to themselves.
func startNode(t *testing.T) *Node {
	return StartNode(t, 3, nil)
}

// deletePod deletes a pod, and returns the address that it had.
func (n *Node) deletePod(t *testing.T, i int) string {
	ip := n.Cluster.Broker(i).Host
	must(t, n.Plane.call("DELETE", fmt.Sprint(paths["Pod"], "/skein-", i), nil, nil))
	return ip
}

func (n *Node) readyPods() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ready
}

// await waits until so many pods are ready and no others run. None of them has one of the addresses gone.
func (n *Node) await(t *testing.T, replicas int, gone ...string) {
	t.Helper()
	harness.Eventually(t, 3*ready, fmt.Sprint(replicas, " pods are ready"), func() bool {
		pods := n.readyPods()
		return len(pods) == replicas && len(n.Cluster.Live()) == replicas && !slices.ContainsFunc(pods, func(ip string) bool { return slices.Contains(gone, ip) })
	})
}

// advertisedHosts returns the hosts in a Metadata response. Each must lead to a ready pod of its own, now.
func (c *clients) advertisedHosts(step string) (hosts []string) {
	c.t.Helper()
	client, pods := c.kafka(), slices.Sorted(slices.Values(c.node.readyPods()))
	defer client.Close()
	var brokers []kmsg.MetadataResponseBroker
	harness.Eventually(c.t, ready, "Metadata lists all pods", func() bool {
		if resp, err := kmsg.NewPtrMetadataRequest().RequestWith(c.t.Context(), client.SeedBrokers()[0]); err == nil {
			brokers = resp.Brokers
		}
		return len(brokers) == len(pods)
	})
	var addresses []string
	for _, b := range brokers {
		ip, _ := c.node.dns.lookup(c.t.Context(), b.Host)
		hosts, addresses = append(hosts, b.Host), append(addresses, ip)
	}
	if slices.Sort(addresses); !slices.Equal(addresses, pods) {
		c.t.Errorf("after %s, %q resolve to %q, but the pods are at %q", step, hosts, addresses, pods)
	}
	return hosts
}

// Pods come and go under load, while another application keeps the DNS cache filled with whatever the
// brokers' names resolve to.
func TestDNSCache(t *testing.T) {
	for name, secured := range map[string]bool{"plaintext": false, "secured": true} {
		t.Run(name, func(t *testing.T) { testDNSCache(t, secured) })
	}
}

func testDNSCache(t *testing.T, secured bool) {
	n := startNode(t)
	go func() {
		for i := 0; wait.Sleep(t.Context(), look); i++ {
			_, _ = n.dns.lookup(t.Context(), fmt.Sprintf("skein-%d.skein-brokers.%s", i%5, namespace))
		}
	}()
	values := []string{fmt.Sprint("security.enabled=", secured)}
	n.Plane.Helm(t, Chart(), values...)
	n.await(t, 3)
	c := startClients(t, n, secured, service+":9092")
	settle := func(step string, replicas int, gone ...string) {
		t.Helper()
		n.await(t, replicas, gone...)
		c.advertisedHosts(step)
		if pause := c.report(step); *maxPause > 0 && pause > *maxPause {
			t.Errorf("%s: a write took %s", step, pause)
		}
	}
	settle("install", 3)
	settle("a deleted pod", 3, n.deletePod(t, 1))
	before := n.readyPods()
	n.Plane.Helm(t, Chart(), append(values, "podAnnotations.restarted=once")...)
	settle("a rollout", 3, before...)
	n.Plane.Scale(t, 5)
	settle("scaling to 5", 5)
	n.Plane.Scale(t, 3)
	settle("scaling to 3", 3)

	harness.Eventually(t, 2*discovery.InterimPeriod, "clients get the names, which outlast the pods", func() bool {
		time.Sleep(time.Second) // each attempt logs in
		return !slices.ContainsFunc(c.advertisedHosts("a minute"), func(host string) bool { return !strings.HasSuffix(host, ".skein-brokers."+namespace) })
	})
	settle("the return to names", 3)

	n.await(t, 3, n.deletePod(t, 0), n.deletePod(t, 1), n.deletePod(t, 2))
	c.advertisedHosts("deleting all pods")
	c.report("deleting all pods")
	c.verify()

	queries, err := os.ReadFile(n.dns.log)
	must(t, err)
	for line := range strings.Lines(string(queries)) {
		if strings.Contains(line, ".skein-brokers.") && !strings.Contains(line, n.Plane.host+" ") {
			t.Fatalf("a broker has looked up another: %s", line)
		}
	}
}

// With the values in docs/deploy/chart.md, Kafka clients know only the address of a Service. They then
// need neither DNS nor a dial timeout to find the pods that replace all others.
func TestStableKafkaAddress(t *testing.T) {
	n := startNode(t)
	n.Plane.Helm(t, Chart(), "kafka.external.enabled=true", "kafka.external.relay=true",
		"kafka.external.type=ClusterIP", "kafka.external.host="+relayService)
	n.await(t, 3)
	c := startClients(t, n, true, relayService+":9094")
	c.report("install")
	for range 3 {
		n.await(t, 3, n.deletePod(t, 0), n.deletePod(t, 1), n.deletePod(t, 2))
		c.report("deleting all pods")
	}
	if dials := c.podDials.Load(); dials > 0 {
		t.Errorf("the clients dialed a pod's own address %d times", dials)
	}
	c.verify()
}

// The chart and the broker of the last release are upgraded under load.
func TestHelmUpgrade(t *testing.T) {
	source := harness.ReleasedSource(t, harness.LastRelease)
	broker := harness.ReleasedBroker(t, harness.LastRelease)
	for name, secured := range map[string]bool{"plaintext": false, "secured": true} {
		t.Run(name, func(t *testing.T) {
			n, security := startNode(t), fmt.Sprint("security.enabled=", secured)
			n.mu.Lock()
			n.images["skein:released"] = broker
			n.mu.Unlock()
			n.Plane.Helm(t, filepath.Join(source, "deploy", "helm", "skein"), security, "image.tag=released")
			n.await(t, 3)
			c := startClients(t, n, secured, service+":9092")
			c.report("installing the last release")
			before := n.readyPods()
			n.Plane.Helm(t, Chart(), security)
			n.await(t, 3, before...)
			c.report("the upgrade")
			c.advertisedHosts("the upgrade")
			c.verify()
		})
	}
}
