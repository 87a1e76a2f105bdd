//go:build ecosystem

package ecosystem

import (
	"os/exec"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// @platformatic/kafka retries a failed fetch on the same broker and then destroys its stream. It
// survives a leader's move to a restarted broker only if the former leader still serves fetches.
func TestPlatformatic(t *testing.T) {
	harness.Need(t, "node", "npm")
	dir := harness.Install(t, "npm install --ignore-scripts --no-audit", "testdata/package.json", "testdata/platformatic.mjs")
	c := startCluster(t)
	c.createTopics("in", "out")
	p := c.newPipe(produceTo(t, c.bootstrap, "in", kgo.SnappyCompression()), "out")
	p.tool = harness.StartProcess(t, "@platformatic/kafka", timeout,
		exec.CommandContext(t.Context(), "node", dir+"/platformatic.mjs", c.bootstrap, "in", "out"))
	c.throughKill("in", p)
}
