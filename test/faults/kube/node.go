//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Most is how many pods a Node has addresses for.
const Most = 12

// look is how often a Node looks at the pods.
const look = 250 * time.Millisecond

// relist is how long after the start of a process its pod's address is published, as by a kubelet.
const relist = time.Second

// pod is what a Node reads of an object.
type pod struct {
	Metadata struct {
		Name              string
		UID               string
		CreationTimestamp time.Time
		DeletionTimestamp *time.Time
	}
	Spec struct {
		NodeName                      string
		ServiceAccountName            string
		TerminationGracePeriodSeconds int
		Volumes                       []struct {
			Name   string
			Secret struct{ SecretName string }
		}
		Containers []struct {
			Image string
			Env   []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}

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

// Node stands in for all kubelets: it runs the pods of the StatefulSet as brokers of Cluster. Each pod has
// a network namespace, and an address that no earlier pod had.
type Node struct {
	Plane   *Plane
	Cluster *harness.Cluster

	t       testing.TB
	env     map[string]string // further variables of all pods
	account string            // folder with what pods find of their service account
	dns     *dns

	startDelay atomic.Int64 // nanoseconds for which a new pod is pending, as while its volume is attached

	mu        sync.Mutex
	pods      [Most]pod         // under mu: that run, as they were at the start
	addresses map[string]string // under mu: of all pods so far, by UID
	ready     []string          // under mu: addresses of the pods that are ready and not terminating
	images    map[string]string // under mu: executables other than the broker under test
	admitted  bool              // under mu: whether account has a token of the current service account
}

// StartNode starts a control plane and its DNS, and runs the pods of what Plane.Helm installs, until t
// ends. Cluster expects so many replicas.
func StartNode(t testing.TB, replicas int, env map[string]string) *Node {
	t.Helper()
	n := &Node{t: t, env: env, account: t.TempDir(), addresses: map[string]string{}, images: map[string]string{}}
	n.Cluster = harness.StartCluster(t, harness.ClusterOptions{Size: replicas, Most: Most, Network: true, Stopped: true, Prepare: n.prepare})
	n.Plane = StartPlane(t, n.Cluster.Net.Gateway())
	n.must(n.Plane.call("POST", "/api/v1/nodes", object{"metadata": object{"name": "node"}}, nil))
	n.dns = startDNS(t, n.Plane)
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
	if err := n.Plane.call("POST", paths["ServiceAccount"]+"/skein/token", object{"spec": object{"expirationSeconds": 3600}}, &token); err != nil {
		n.t.Fatal(err)
	}
	ca, err := os.ReadFile(filepath.Join(n.Plane.dir, "ca.crt"))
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
	p, mounts := &n.pods[i], n.Cluster.Dirs[i]+"-mounts"
	if !n.admitted {
		n.admit()
		n.admitted = true
	}
	if n.addresses[p.Metadata.UID] == "" { // otherwise only the container restarts
		n.addresses[p.Metadata.UID] = n.Cluster.Net.Readdress(n.t, i, Most+1+len(n.addresses))
	}
	o.Host, o.Binary = n.addresses[p.Metadata.UID], n.images[p.Spec.Containers[0].Image]
	env := p.mount(n.t, n.Plane, mounts, o.Host)
	maps.Copy(env, n.env)
	harness.Pod{Name: p.Metadata.Name, Account: n.account, Resolv: n.dns.resolvConf, APIHost: n.Plane.host, APIPort: n.Plane.port}.Become(o, env)
}

// mount writes the Secrets of a pod into the directory mounts, and returns its environment.
func (p *pod) mount(t testing.TB, plane *Plane, mounts, ip string) map[string]string {
	check := func(err error) {
		if err != nil {
			t.Errorf("the node: %v", err)
		}
	}
	for _, v := range p.Spec.Volumes {
		if v.Secret.SecretName != "" {
			check(os.MkdirAll(filepath.Join(mounts, v.Name), 0o700))
			for name, content := range plane.secret(t, v.Secret.SecretName) {
				check(os.WriteFile(filepath.Join(mounts, v.Name, name), content, 0o600))
			}
		}
	}
	env := map[string]string{}
	for _, e := range p.Spec.Containers[0].Env {
		if env[e.Name] = strings.Replace(e.Value, "/etc/skein", mounts, 1); e.ValueFrom.FieldRef.FieldPath == "status.podIP" {
			env[e.Name] = ip
		}
	}
	return env
}

func (n *Node) address(p *pod) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.addresses[p.Metadata.UID]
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
		if err := n.Plane.call("GET", paths["Pod"]+"?labelSelector=app.kubernetes.io/name=skein", nil, &list); err != nil {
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
				n.must(n.Plane.call("POST", p.path()+"/binding", object{"metadata": object{"name": p.Metadata.Name}, "target": object{"kind": "Node", "name": "node"}}, nil))
			case up == nil && time.Since(p.Metadata.CreationTimestamp) < time.Duration(n.startDelay.Load()):
			case up == nil:
				n.mu.Lock()
				n.pods[i] = p
				n.mu.Unlock()
				delete(told, p.Metadata.UID)
				if ctx.Err() != nil {
					return
				}
				n.Cluster.Start(n.t, i)
			case time.Since(up.Started) >= relist:
				running = append(running, p)
			}
		}
		var ready []string
		for i, now := range n.probe(running) {
			p := &running[i]
			if before, known := told[p.Metadata.UID]; !known || now != before {
				told[p.Metadata.UID] = now
				n.tell(p, now)
			}
			if now {
				ready = append(ready, n.address(p))
			}
		}
		n.mu.Lock()
		n.ready = ready
		n.mu.Unlock()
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
		all.Go(func() { ready[i] = isReady(&pods[i], n.address(&pods[i])) })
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
	host := n.address(p)
	is := map[bool]string{true: "True", false: "False"}[ready]
	now := time.Now().UTC().Format(time.RFC3339)
	n.must(n.Plane.call("PATCH", p.path()+"/status", object{"status": object{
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
	n.Cluster.Net.Readdress(n.t, p.ordinal(), p.ordinal()+1) // the pod's address is gone
	n.must(n.Plane.call("DELETE", p.path(), object{"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID}}, nil))
}
