//go:build cluster

package cluster

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestOneOfSeveralMonitorsNotifies: when it stops the next one goes on, also while a broker is away.
func TestOneOfSeveralMonitorsNotifies(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{})
	c.Broker(0).CreateTopic(t, "t", 1, "")
	c.Broker(0).Register(t, "c", "g", "t")
	told := make(chan string)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		name, _ := io.ReadAll(r.Body)
		select {
		case told <- string(name):
		case <-r.Context().Done():
		}
	}))
	defer hook.Close()
	brokers := fmt.Sprintf("[%s, %s, %s]", c.Broker(0).Host, c.Broker(1).Host, c.Broker(2).Host)
	monitor := func(name string) *harness.Broker {
		config := filepath.Join(t.TempDir(), "monitor.yaml")
		text := fmt.Sprintf(`
listen: 127.0.0.1:0
skein-lease: {brokers: %s}
clusters: {lab: {skein: {brokers: %s, refresh: 100ms}}}
notify: {team: {threshold: OK, every: 50ms, remind: 50ms, open: %s, http: {url: %q}}}
`, brokers, brokers, name, hook.URL)
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return harness.Start(t, harness.Options{Args: []string{"monitor", "--config", config}, NoReady: true})
	}
	// hear waits for a word of one monitor. Another that has just stopped may have left one behind.
	hear := func(want, stopped string) {
		t.Helper()
		for {
			select {
			case name := <-told:
				if name == want {
					return
				}
				if name != stopped {
					t.Fatalf("monitor %s notifies, want %s", name, want)
				}
			case <-time.After(time.Minute):
				t.Fatalf("nobody notifies, want monitor %s", want)
			}
		}
	}
	a := monitor("a")
	harness.Eventually(t, time.Minute, "the monitor has made its topic", func() bool {
		r, err := c.Broker(1).Do("GET", harness.AdminPort, "/v1/topics/monitor-lease", nil)
		return err == nil && r.Status == http.StatusOK
	})
	c.Broker(1).MustProduce(t, "monitor-lease", "", `{"monitor":"earlier","at":0,"over":true}`) // spares it the wait for one that might be there
	hear("a", "")
	b := monitor("b")
	for range 30 {
		hear("a", "")
	}
	if _, err := a.Stop(20 * time.Second); err != nil {
		t.Error(err)
	}
	hear("b", "a")
	c.Kill(0)
	monitor("c")
	hear("b", "")
	if _, err := b.Stop(20 * time.Second); err != nil {
		t.Error(err)
	}
	hear("c", "b")
}
