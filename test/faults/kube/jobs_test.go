//go:build kube

package kube

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/test/harness"
)

// jobPod is what a jobRunner reads of a pod.
type jobPod struct {
	Metadata struct {
		Name              string
		DeletionTimestamp string
	}
	Spec struct {
		Containers []struct {
			Image        string
			Args         []string
			Env          []struct{ Name, Value string }
			VolumeMounts []struct{ MountPath string }
		}
		Volumes []struct {
			Projected struct{ Sources []projection }
		}
	}
}

type projection struct{ ConfigMap, Secret projectedObject }

type projectedObject struct {
	Name  string
	Items []projectedItem
}

type projectedItem struct{ Key, Path string }

// jobRunner is the kubelet and kube-proxy of the pods that run client commands. They share the node's
// last network namespace.
type jobRunner struct {
	t     *testing.T
	node  *Node
	hosts string      // path of their /etc/hosts, which leads the Service's name to the proxy
	logs  chan string // of each Job's pod, before it is reported as finished

	mayFail  atomic.Bool // otherwise a failed pod fails the test
	round    sync.Mutex  // held while pods are listed and run
	finished sync.Map    // logs by pod name
}

func startJobRunner(t *testing.T, n *Node) *jobRunner {
	r := &jobRunner{t: t, node: n, hosts: filepath.Join(t.TempDir(), "hosts"), logs: make(chan string, 64)}
	gateway := n.Cluster.Net.Gateway()
	must(t, os.WriteFile(r.hosts, []byte(gateway+" skein "+service+"\n"), 0o644))
	listener, err := net.Listen("tcp", gateway+":9250")
	must(t, err)
	r.serveLogs()
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { r.forward(conn) })
		}
	})
	running.Go(r.runPendingPods)
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return r
}

// forward connects a client of the Service to any ready broker.
func (r *jobRunner) forward(client net.Conn) {
	defer client.Close()
	pods := r.node.readyPods()
	if len(pods) == 0 {
		return
	}
	broker, err := net.Dial("tcp", pods[rand.N(len(pods))]+":9250")
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(broker, client)
		broker.Close()
	}()
	_, _ = io.Copy(client, broker)
}

// serveLogs lets the API server read the logs of finished pods, as from a kubelet.
func (r *jobRunner) serveLogs() {
	mux := http.NewServeMux()
	mux.HandleFunc("/containerLogs/{namespace}/{pod}/{container}", func(w http.ResponseWriter, req *http.Request) {
		log, _ := r.finished.Load(req.PathValue("pod"))
		fmt.Fprint(w, log)
	})
	kubelet := httptest.NewTLSServer(mux)
	r.t.Cleanup(kubelet.Close)
	address := kubelet.Listener.Addr().(*net.TCPAddr)
	must(r.t, r.node.Plane.call("PATCH", "/api/v1/nodes/node/status", object{"status": object{
		"addresses":       []object{{"type": "InternalIP", "address": address.IP}},
		"daemonEndpoints": object{"kubeletEndpoint": object{"Port": address.Port}},
	}}, nil))
}

func (r *jobRunner) runPendingPods() {
	for wait.Sleep(r.t.Context(), look) {
		r.runRound()
	}
}

// runRound runs each pending pod that can start.
func (r *jobRunner) runRound() {
	r.round.Lock()
	defer r.round.Unlock()
	const pending = "?labelSelector=batch.kubernetes.io/job-name&fieldSelector=status.phase=Pending"
	var list struct{ Items []jobPod }
	r.node.must(r.node.Plane.call("GET", paths["Pod"]+pending, nil, &list))
	for _, p := range list.Items {
		if p.Metadata.DeletionTimestamp == "" {
			r.runPod(p)
		}
	}
}

// runPod leaves the pod pending while an object or a key of its volume is missing.
func (r *jobRunner) runPod(p jobPod) {
	dir := r.t.TempDir()
	for _, source := range p.Spec.Volumes[0].Projected.Sources {
		if err := r.project(source, dir); err != nil {
			return
		}
	}
	container := p.Spec.Containers[0]
	mounted := strings.NewReplacer(container.VolumeMounts[0].MountPath, dir)
	for i, arg := range container.Args {
		container.Args[i] = mounted.Replace(arg)
	}
	var env []string
	for _, variable := range container.Env {
		env = append(env, variable.Name+"="+mounted.Replace(variable.Value))
	}
	r.node.mu.Lock()
	binary := r.node.images[container.Image]
	r.node.mu.Unlock()
	log, err := r.execBinary(binary, env, "", container.Args...)
	r.t.Logf("pod %s:\n%s", p.Metadata.Name, log)
	phase := "Succeeded"
	if err != nil {
		phase = "Failed"
		if !r.mayFail.Load() {
			r.t.Errorf("pod %s: %v", p.Metadata.Name, err)
		}
	}
	r.finished.Store(p.Metadata.Name, log)
	r.logs <- log
	path := paths["Pod"] + "/" + p.Metadata.Name
	binding := object{"metadata": object{"name": p.Metadata.Name}, "target": object{"kind": "Node", "name": "node"}}
	err = r.node.Plane.call("POST", path+"/binding", binding, nil)
	if err == nil {
		err = r.node.Plane.call("PATCH", path+"/status", object{"status": object{"phase": phase}}, nil)
	}
	if !errors.Is(err, errNotFound) { // an upgrade may have replaced the Job meanwhile
		r.node.must(err)
	}
}

// project writes the files of one source of a projected volume.
func (r *jobRunner) project(source projection, dir string) error {
	if source.Secret.Name != "" {
		var secret struct{ Data map[string][]byte }
		if err := r.node.Plane.call("GET", paths["Secret"]+"/"+source.Secret.Name, nil, &secret); err != nil {
			return err
		}
		return writeItems(dir, source.Secret.Items, secret.Data)
	}
	var configMap struct{ Data map[string]string }
	if err := r.node.Plane.call("GET", paths["ConfigMap"]+"/"+source.ConfigMap.Name, nil, &configMap); err != nil {
		return err
	}
	return writeItems(dir, source.ConfigMap.Items, configMap.Data)
}

// writeItems writes the listed keys of data to dir, or all if none is listed.
func writeItems[T string | []byte](dir string, items []projectedItem, data map[string]T) error {
	if len(items) == 0 {
		for key := range data {
			items = append(items, projectedItem{Key: key, Path: key})
		}
	}
	for _, item := range items {
		content, ok := data[item.Key]
		if !ok {
			return fmt.Errorf("no key %s", item.Key)
		}
		if err := os.WriteFile(filepath.Join(dir, item.Path), []byte(content), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// exec runs the entry point of the image under test, and returns its output.
func (r *jobRunner) exec(stdin string, args ...string) (string, error) {
	return r.execBinary("", nil, stdin, args...)
}

// execBinary is exec with environment variables, and for another executable unless binary is empty.
func (r *jobRunner) execBinary(binary string, env []string, stdin string, args ...string) (_ string, err error) {
	if binary == "" {
		if binary, err = harness.Binary(); err != nil {
			return "", err
		}
	}
	cmd := exec.CommandContext(r.t.Context(), "ip", "netns", "exec", r.node.Cluster.Net.Namespace(Most-1),
		"unshare", "--mount", "sh", "-ec", `mount --bind "$0" /etc/hosts; exec "$@"`, r.hosts, binary)
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = append(env, "PATH="+os.Getenv("PATH"))
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}
