//go:build kube

package kube

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// The README's commands run in their order, without a pause, and with no values but their own.
func TestReadmeCommands(t *testing.T) {
	n := StartNode(t, 3, nil)
	r := &release{t: t, node: n, helm: program(t, "helm")}
	commands := quoted(t, "README.md", "(?s)\n(helm install .*?)```")

	var out string
	for line := range strings.Lines(commands) {
		line, _, _ = strings.Cut(line, "#")
		line = strings.Replace(line, "deploy/helm/skein", Chart(), 1)
		words := strings.Fields(line)
		switch {
		case words[0] == "helm":
			out = r.succeed(r.helmCommand(append(words[1:], "--create-namespace", "--disable-openapi-validation")...))
		case strings.HasPrefix(line, "kubectl exec skein-0 -- /broker "):
			out = r.succeed(n.execCommand(t, 0, words[5:]...))
		default:
			out = r.succeed(r.kubectl(words[1:]...))
		}
	}
	if !regexp.MustCompile(`(?m)^ *3 +skein-3\S* +yes`).MatchString(out) {
		t.Errorf("the last command does not show that broker 3 is ready:\n%s", out)
	}
	if r.password("skein-admin") == "" {
		t.Error("the chart has not secured the cluster")
	}
}

// execCommand stands in for kubectl exec. It prepares the CLI with a pod's network, variables and Secrets.
func (n *Node) execCommand(t *testing.T, ordinal int, args ...string) *exec.Cmd {
	binary, err := harness.Binary()
	must(t, err)
	n.mu.Lock()
	p := n.pods[ordinal]
	n.mu.Unlock()

	cmd := exec.CommandContext(t.Context(), "ip", "netns", "exec", n.Cluster.Net.Namespace(ordinal), binary)
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	for name, value := range p.mount(t, n.Plane, t.TempDir(), n.address(&p)) {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return cmd
}
