package docs

import (
	"bytes"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/test/harness"
)

// TestKEDARecipes reads each recipe's value from a broker as KEDA's metrics-api scaler does: a GET
// that must return 200, and a number at valueLocation.
func TestKEDARecipes(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "deploy", "autoscaling.md"))
	if err != nil {
		t.Fatal(err)
	}
	page, _, _ = bytes.Cut(page, []byte("\n## Scale the brokers"))
	b := harness.Start(t, harness.Options{})
	scalers := map[string]func() any{}
	for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(page, -1) {
		var object struct {
			Metadata struct{ Name string }
			Spec     struct {
				Triggers []struct{ Metadata map[string]string }
			}
		}
		if err := yaml.Unmarshal(block[1], &object); err != nil {
			t.Fatal(err)
		}
		trigger := object.Spec.Triggers[0].Metadata
		u, err := url.Parse(trigger["url"])
		if err != nil || u.Port() != "9250" {
			t.Fatalf("url %q: %v", trigger["url"], err)
		}
		scalers[object.Metadata.Name] = func() any {
			var body map[string]any
			b.MustJSON(t, &body, "GET", harness.AdminPort, u.Path, "")
			return body[trigger["valueLocation"]]
		}
	}
	want := func(name string, value float64, when string) {
		t.Helper()
		harness.Eventually(t, 10*time.Second, name+" has its value "+when, func() bool { return scalers[name]() == value })
	}
	post := func(status int, path string) { b.Must(t, status, "POST", harness.AdminPort, path, "") }

	b.CreateTopic(t, "jobs", 1, "")
	b.Must(t, 201, "PUT", harness.AdminPort, "/v1/queues/resize", `{"topics":["jobs"]}`)
	want("resize", 0, "without records")
	b.Register(t, "c", "billing", "jobs")
	want("billing", 0, "without records")
	b.Must(t, 200, "POST", harness.AdminPort, "/v1/topic/jobs/messages?delay=1h", "later")
	want("resize", 0, "with a delayed record")
	b.MustProduce(t, "jobs", "k", "now")
	want("resize", 1, "before any worker has run")
	want("billing", 2, "before a poll")

	var leased []struct{ Receipt string }
	b.MustJSON(t, &leased, "POST", harness.AdminPort, "/v1/queues/resize/receive?topic=jobs&wait=10s", "")
	want("resize", 1, "while a worker is busy")
	post(204, "/v1/queues/resize/ack?receipt="+url.QueryEscape(leased[0].Receipt))
	want("resize", 0, "when the work is done")
	for scalers["billing"]() != 0.0 {
		_, id, err := b.Poll("c", "wait=10s")
		if err != nil || id == "" {
			t.Fatalf("poll while there is lag: id %q, %v", id, err)
		}
		post(204, "/v1/consumer/commit?consumerId=c&ack="+id)
	}
}
