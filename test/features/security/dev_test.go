//go:build cluster

package security

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestDevSecurePrintsWorkingCommands(t *testing.T) {
	host := harness.FreeHosts(t, 3)[0]
	b := harness.Start(t, harness.Options{
		Args: []string{"dev", "--secure", "--bind", host}, Host: host, Dir: filepath.Join(t.TempDir(), "Ann's data"), NoReady: true,
	})
	harness.Eventually(t, 30*time.Second, "the broker is ready", func() bool {
		r, _ := b.Do("GET", harness.MetricsPort, "/healthz/ready", nil)
		return r.Status == 200 && strings.Contains(b.Stdout(), "Ctrl-C")
	})
	commands := regexp.MustCompile(`(?m)^  (export|broker|curl) .*$`).FindAllString(b.Stdout(), -1)
	commands = append(commands, `curl -si --cacert "$SKEIN_CA_FILE" "$SKEIN_BROKER/v1/topics"`)
	out := runScript(t, strings.Join(commands, "\n"))
	wantText(t, out, "productId")
	wantText(t, out, "HTTP/2 401")
}
