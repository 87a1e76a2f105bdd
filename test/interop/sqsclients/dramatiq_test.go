//go:build ecosystem

package sqsclients

import "testing"

func TestDramatiqSurvivesBrokerKills(t *testing.T) {
	python := installPython(t, "requirements.txt", "requirements-ecosystem.txt")
	isolate(t, func(t *testing.T) {
		c := startCluster(t)
		c.addUser(t, "worker", creatorGrants("default")...)
		e := c.newKey(t, "worker")
		worker := python.command(t, e, "-m", "dramatiq", "dramatiq_app", "--processes=2", "--threads=2")
		run := startJobRun(t, worker, python.command(t, e, "-m", "dramatiq_app"), "default")
		run.awaitProgress()
		c.killEachBroker(t, run)
		run.finish(t)
		awaitDeadLetter(t, c.Broker(0), "default_dlq", `"actor_name":"poison"`)
	})
}
