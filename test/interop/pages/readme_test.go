//go:build cluster

package pages

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// TestFeedOfTheREADME runs the README's script in Node, while its only broker restarts.
func TestFeedOfTheREADME(t *testing.T) {
	project := newProject(t)
	installLibrary(t, project)
	cluster := harness.StartCluster(t, harness.ClusterOptions{Size: 1})
	readme, err := os.ReadFile(filepath.Join(harness.Root(), "README.md"))
	check(t, err)
	_, script, _ := strings.Cut(string(readme), "```js\n")
	script, _, _ = strings.Cut(script, "```")
	script = replace(t, script, "http://127.0.0.1:9250", cluster.Broker(0).URL(harness.AdminPort, ""))
	writeFile(t, filepath.Join(project, "page.js"), script)

	cluster.Broker(0).MustProduce(t, "visits", "ann", `"visit 1"`)
	page := start(t, "the page", project, "node", "page.js")
	page.Await("it shows the first visit", func() bool { return strings.Contains(page.Output(), "visit 1") })
	cluster.Kill(0)
	cluster.StartAll(t)
	cluster.WaitWhole(t, timeout)
	cluster.Broker(0).MustProduce(t, "visits", "ann", `"visit 2"`)
	page.Await("it shows the second visit", func() bool { return strings.Contains(page.Output(), "visit 2") })
	if shown := regexp.MustCompile(`visit \d`).FindAllString(page.Output(), -1); len(shown) != 2 {
		t.Errorf("the page shows %q", shown)
	}
}
