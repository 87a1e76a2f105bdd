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

var (
	maxPause       = flag.Duration("max-pause", 0, "fail if a write takes longer while a majority runs; for a quiet machine")
	releasedBroker = flag.String("released-broker", "", "executable of release 0.3.0; by default it is built")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startNode keeps the default timeouts only for a measurement. On a busy machine they cause failovers.
func startNode(t *testing.T) *Node {
	if *maxPause > 0 {
		return StartNode(t, 3, nil)
	}
	return StartNode(t, 3, map[string]string{"SKEIN_FAILURE_TIMEOUT": "5s", "SKEIN_LEASE": "5s"})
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
	c := startClients(t, n, secured)
	settle := func(step string, replicas int, gone ...string) {
		t.Helper()
		n.await(t, replicas, gone...)
		c.advertisedHosts(step)
		if pause := c.report(step); *maxPause > 0 && pause > *maxPause {
			t.Errorf("%s: a write took %s", step, pause)
		}
	}
	deletePod := func(i int) string {
		ip := n.Cluster.Broker(i).Host
		must(t, n.Plane.call("DELETE", fmt.Sprint(paths["Pod"], "/skein-", i), nil, nil))
		return ip
	}
	settle("install", 3)
	settle("a deleted pod", 3, deletePod(1))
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

	n.await(t, 3, deletePod(0), deletePod(1), deletePod(2))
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

// The chart and the broker of release 0.3.0 are upgraded under load.
func TestHelmUpgrade(t *testing.T) {
	source := fmt.Sprintf("git -C '%s' archive d4824ad0 | tar x", harness.Root())
	if *releasedBroker == "" {
		*releasedBroker = filepath.Join(harness.Install(t, source+"; go build -o broker ./cmd/broker"), "broker")
	}
	for name, secured := range map[string]bool{"plaintext": false, "secured": true} {
		t.Run(name, func(t *testing.T) {
			n, security := startNode(t), fmt.Sprint("security.enabled=", secured)
			n.mu.Lock()
			n.images["skein:released"] = *releasedBroker
			n.mu.Unlock()
			n.Plane.Helm(t, filepath.Join(harness.Install(t, source), "deploy", "helm", "skein"), security, "image.tag=released")
			n.await(t, 3)
			c := startClients(t, n, secured)
			c.report("installing 0.3.0")
			before := n.readyPods()
			n.Plane.Helm(t, Chart(), security)
			n.await(t, 3, before...)
			c.report("the upgrade")
			c.advertisedHosts("the upgrade")
			c.verify()
		})
	}
}
