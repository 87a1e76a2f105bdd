//go:build kube

package kube

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/test/harness"
)

// jobPod is what a jobRunner reads of a pod.
type jobPod struct {
	Metadata struct{ Name string }
	Spec     struct {
		Containers []struct {
			Args         []string
			VolumeMounts []struct{ MountPath string }
		}
		Volumes []struct {
			Projected struct{ Sources []projection }
		}
	}
}

type projection struct {
	ConfigMap struct{ Name string }
	Secret    struct {
		Name  string
		Items []struct{ Key, Path string }
	}
}

// jobRunner is the kubelet and kube-proxy of the pods that run client commands. They share the node's
// last network namespace.
type jobRunner struct {
	t     *testing.T
	node  *Node
	hosts string      // path of their /etc/hosts, which leads the Service's name to the proxy
	logs  chan string // of each Job's pod, before it is reported as finished
}

func startJobRunner(t *testing.T, n *Node) *jobRunner {
	r := &jobRunner{t: t, node: n, hosts: filepath.Join(t.TempDir(), "hosts"), logs: make(chan string, 16)}
	gateway := n.Cluster.Net.Gateway()
	must(t, os.WriteFile(r.hosts, []byte(gateway+" skein "+service+"\n"), 0o644))
	listener, err := net.Listen("tcp", gateway+":9250")
	must(t, err)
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

func (r *jobRunner) runPendingPods() {
	const pending = "?labelSelector=batch.kubernetes.io/job-name&fieldSelector=status.phase=Pending"
	for wait.Sleep(r.t.Context(), look) {
		var list struct{ Items []jobPod }
		r.node.must(r.node.Plane.call("GET", paths["Pod"]+pending, nil, &list))
		for _, p := range list.Items {
			r.runPod(p)
		}
	}
}

func (r *jobRunner) runPod(p jobPod) {
	dir := r.t.TempDir()
	for _, source := range p.Spec.Volumes[0].Projected.Sources {
		r.node.must(r.project(source, dir))
	}
	container := p.Spec.Containers[0]
	for i, arg := range container.Args {
		container.Args[i] = strings.Replace(arg, container.VolumeMounts[0].MountPath, dir, 1)
	}
	log, err := r.exec("", container.Args...)
	r.t.Logf("pod %s:\n%s", p.Metadata.Name, log)
	phase := "Succeeded"
	if err != nil {
		r.t.Errorf("pod %s: %v", p.Metadata.Name, err)
		phase = "Failed"
	}
	r.logs <- log
	r.node.must(r.node.Plane.call("PATCH", paths["Pod"]+"/"+p.Metadata.Name+"/status", object{"status": object{"phase": phase}}, nil))
}

// project writes the files of one source of a projected volume.
func (r *jobRunner) project(source projection, dir string) (err error) {
	if source.ConfigMap.Name != "" {
		var configMap struct{ Data map[string]string }
		err = r.node.Plane.call("GET", paths["ConfigMap"]+"/"+source.ConfigMap.Name, nil, &configMap)
		for name, text := range configMap.Data {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		return err
	}
	var secret struct{ Data map[string][]byte }
	err = r.node.Plane.call("GET", paths["Secret"]+"/"+source.Secret.Name, nil, &secret)
	for _, item := range source.Secret.Items {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, item.Path), secret.Data[item.Key], 0o600))
	}
	return err
}

// exec runs the image's entry point, and returns its output.
func (r *jobRunner) exec(stdin string, args ...string) (string, error) {
	binary, err := harness.Binary()
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(r.t.Context(), "ip", "netns", "exec", r.node.Cluster.Net.Namespace(Most-1),
		"unshare", "--mount", "sh", "-ec", `mount --bind "$0" /etc/hosts; exec "$@"`, r.hosts, binary)
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}
