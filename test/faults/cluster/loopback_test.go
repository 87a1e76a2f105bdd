//go:build cluster

package cluster

import (
	"os/exec"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// The manual's commands use 127.0.0.1, also on a host whose broker is listed by its address.
func TestLoopbackBesideTheListedAddress(t *testing.T) {
	t.Parallel()
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range []harness.ClusterOptions{{}, {Most: 1}, {Prepare: func(_ int, o *harness.Options) { o.Env["SKEIN_BIND"] = o.Host }}} {
		o.Size, o.Network = 1, true
		c := harness.StartCluster(t, o)
		for _, addr := range []string{"127.0.0.1:9250", "127.0.0.1:9253"} {
			out, err := exec.Command("ip", "netns", "exec", c.Net.Namespace(0), binary, "health", "--broker", addr).CombinedOutput()
			if bound := o.Prepare != nil; bound == (err == nil) {
				t.Errorf("%s, with bind %t: %v: %s", addr, bound, err, out)
			}
		}
	}
}
