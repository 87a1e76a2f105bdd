//go:build ecosystem

package sqsclients

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// With kombu 5.7.0, a receive that cannot connect raises an AttributeError, and the worker exits or stalls.
func TestIdleCelery56SurvivesAnOutage(t *testing.T) {
	python := installPython(t, "requirements-celery-5.6.txt", "requirements.txt")
	isolate(t, func(t *testing.T) {
		c := startPlaintextCluster(t)
		e := c.newKey(t, "admin")
		run := startCelery(t, python, e, map[string]any{"visibility_timeout": 5}, "celery")
		run.awaitProgress()
		c.killEachBroker(t, run)
		run.finish(t)

		harness.Eventually(t, time.Minute, "only the failing task is left", func() bool {
			var queue struct{ Backlog int }
			response, err := c.Broker(0).Do(http.MethodGet, harness.AdminPort, "/v1/queues/celery", nil)
			return err == nil && json.Unmarshal([]byte(response.Body), &queue) == nil && queue.Backlog == 1
		})
		c.Kill(0, 1, 2)
		time.Sleep(3 * time.Second) // the worker polls every second
		c.StartAll(t)
		c.WaitServing(t, time.Minute)
		const send = `import celery_app; celery_app.work.delay("later", 0)`
		output(t, celeryCommand(t, python, e, map[string]any{}, "-c", send))
		run.awaitLine("ran later 0")
	})
}
