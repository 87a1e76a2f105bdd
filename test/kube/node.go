//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Most is how many pods a Node has addresses for.
const Most = 12

// look is how often a Node looks at the pods.
const look = 50 * time.Millisecond

// pod is what a Node reads of an object.
type pod struct {
	Metadata struct {
		Name              string
		UID               string
		DeletionTimestamp *time.Time
	}
	Spec struct {
		NodeName                      string
		ServiceAccountName            string
		TerminationGracePeriodSeconds int
		Containers                    []struct {
			Args []string
			Env  []struct{ Name, Value string }

			ReadinessProbe struct {
				HTTPGet        struct{ Path, Port string }
				TimeoutSeconds int
			}
			Ports []struct {
				Name          string
				ContainerPort int
			}
		}
	}
}

func (p *pod) ordinal() int {
	i, err := strconv.Atoi(p.Metadata.Name[strings.LastIndexByte(p.Metadata.Name, '-')+1:])
	if err != nil || i >= Most {
		panic("kube: the node has no address for pod " + p.Metadata.Name)
	}
	return i
}

func (p *pod) path() string { return paths["Pod"] + "/" + p.Metadata.Name }

// Node stands in for all kubelets: it runs the pods of the StatefulSet as brokers of Cluster.
type Node struct {
	Cluster *harness.Cluster

	t       testing.TB
	plane   *Plane
	account string // folder with what pods find of their service account
	names   string // file that stands in for /etc/hosts

	mu   sync.Mutex
	pods [Most]pod // under mu: that run, as they were at the start
}

// Run applies the chart with so many replicas, and env as further variables of its pods, and runs what comes of it, until t ends.
func (p *Plane) Run(t testing.TB, replicas int, env map[string]string) *Node {
	t.Helper()
	n := &Node{t: t, plane: p, account: t.TempDir(), names: filepath.Join(t.TempDir(), "hosts")}
	n.Cluster = harness.StartCluster(t, harness.ClusterOptions{Size: replicas, Most: Most, Stopped: true, Prepare: n.prepare})
	names := "127.0.0.1 localhost\n"
	for i, host := range n.Cluster.Hosts {
		names += fmt.Sprintf("%s skein-%d.skein-brokers.%s\n", host, i, namespace)
	}
	if err := os.WriteFile(n.names, []byte(names), 0o644); err != nil {
		t.Fatal(err)
	}
	p.Apply(t, replicas, env)
	n.admit()
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.run(t.Context()) // which ends before the brokers are killed, so that none is started again
	}()
	t.Cleanup(func() { <-done })
	return n
}

// admit makes the token of the service account of the brokers, with the rights that the chart gives it.
func (n *Node) admit() {
	var token struct{ Status struct{ Token string } }
	if err := n.plane.call("POST", paths["ServiceAccount"]+"/skein/token", object{"spec": object{"expirationSeconds": 3600}}, &token); err != nil {
		n.t.Fatal(err)
	}
	ca, err := os.ReadFile(filepath.Join(n.plane.dir, "ca.crt"))
	if err != nil {
		n.t.Fatal(err)
	}
	for name, content := range map[string]string{"token": token.Status.Token, "namespace": namespace, "ca.crt": string(ca)} {
		if err := os.WriteFile(filepath.Join(n.account, name), []byte(content), 0o600); err != nil {
			n.t.Fatal(err)
		}
	}
}

// prepare makes broker i the process of its pod.
func (n *Node) prepare(i int, o *harness.Options) {
	n.mu.Lock()
	defer n.mu.Unlock()
	env := map[string]string{}
	for _, e := range n.pods[i].Spec.Containers[0].Env {
		env[e.Name] = e.Value
	}
	harness.Pod{Name: n.pods[i].Metadata.Name, Account: n.account, Hosts: n.names, APIPort: n.plane.port}.Become(o, env)
}

// run looks at the pods again and again: it starts those that are new or have ended, tells which are ready, and ends those that are deleted.
func (n *Node) run(ctx context.Context) {
	var ending sync.WaitGroup
	defer ending.Wait()
	terminating, told := map[string]bool{}, map[string]bool{} // by UID
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(look):
		}
		var list struct{ Items []pod }
		if err := n.plane.call("GET", paths["Pod"], nil, &list); err != nil {
			n.t.Errorf("the node cannot see its pods: %v", err)
			return
		}
		var running []pod
		for _, p := range list.Items {
			i := p.ordinal()
			switch up := n.Cluster.Up(i); {
			case p.Metadata.DeletionTimestamp != nil:
				if !terminating[p.Metadata.UID] {
					terminating[p.Metadata.UID] = true
					ending.Go(func() { n.end(ctx, &p, up) })
				}
			case p.Spec.NodeName == "":
				n.must(n.plane.call("POST", p.path()+"/binding", object{"metadata": object{"name": p.Metadata.Name}, "target": object{"kind": "Node", "name": "node"}}, nil))
			case up == nil:
				n.mu.Lock()
				n.pods[i] = p
				n.mu.Unlock()
				told[p.Metadata.UID] = false
				if ctx.Err() != nil {
					return
				}
				n.Cluster.Start(n.t, i)
				n.tell(&p, false)
			default:
				running = append(running, p)
			}
		}
		for i, now := range n.probe(running) {
			if p := running[i]; now != told[p.Metadata.UID] {
				told[p.Metadata.UID] = now
				n.tell(&p, now)
			}
		}
	}
}

func (n *Node) must(err error) {
	if err != nil {
		n.t.Errorf("the node: %v", err)
	}
}

// probe carries out the readiness probes of some pods at once.
func (n *Node) probe(pods []pod) []bool {
	ready := make([]bool, len(pods))
	var all sync.WaitGroup
	for i := range pods {
		all.Go(func() { ready[i] = isReady(&pods[i], n.Cluster.Hosts[pods[i].ordinal()]) })
	}
	all.Wait()
	return ready
}

func isReady(p *pod, host string) bool {
	c := p.Spec.Containers[0]
	for _, port := range c.Ports {
		if port.Name != c.ReadinessProbe.HTTPGet.Port {
			continue
		}
		client := http.Client{Timeout: time.Duration(c.ReadinessProbe.TimeoutSeconds) * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := client.Get(fmt.Sprintf("http://%s:%d%s", host, port.ContainerPort, c.ReadinessProbe.HTTPGet.Path))
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	}
	panic("kube: the readiness probe names no port of the container")
}

// tell reports the status of a pod that runs.
func (n *Node) tell(p *pod, ready bool) {
	host := n.Cluster.Hosts[p.ordinal()]
	is := map[bool]string{true: "True", false: "False"}[ready]
	now := time.Now().UTC().Format(time.RFC3339)
	n.must(n.plane.call("PATCH", p.path()+"/status", object{"status": object{
		"phase": "Running", "podIP": host, "podIPs": []object{{"ip": host}}, "startTime": now,
		"conditions": []object{{"type": "Ready", "status": is, "lastTransitionTime": now}, {"type": "ContainersReady", "status": is, "lastTransitionTime": now}},
	}}, nil))
}

// end stops the process of a deleted pod as a kubelet does, and then lets go of the pod.
func (n *Node) end(ctx context.Context, p *pod, up *harness.Broker) {
	if up != nil {
		if err := up.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
			n.must(err)
		}
		select {
		case <-up.Done():
		case <-ctx.Done():
			return
		case <-time.After(time.Duration(p.Spec.TerminationGracePeriodSeconds) * time.Second):
			n.t.Errorf("%s has not ended within its grace period", p.Metadata.Name)
			up.Kill()
		}
	}
	n.must(n.plane.call("DELETE", p.path(), object{"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID}}, nil))
}
