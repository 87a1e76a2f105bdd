//go:build cluster

package sqsclients

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestCeleryOnADevBroker(t *testing.T) {
	python := installPython(t, "requirements.txt")
	isolate(t, func(t *testing.T) {
		broker := harness.Start(t, harness.Options{Args: []string{"dev"}, Host: "127.0.0.1"})
		e := openEndpoint(broker.URL(harness.AdminPort, ""))
		run := startCelery(t, python, e, map[string]any{}, "celery")
		run.awaitProgress()
		run.finish(t)
	})
}

// trustCA returns a path with a copy of certifi whose bundle is the given file. Celery receives with
// pycurl, which takes its CAs from certifi and ignores AWS_CA_BUNDLE.
func trustCA(t *testing.T, python pythonPath, caFile string) pythonPath {
	dir := t.TempDir()
	certifi := filepath.Join(dir, "certifi")
	check(t, os.CopyFS(certifi, os.DirFS(filepath.Join(python[len(python)-1], "certifi"))))
	ca, err := os.ReadFile(caFile)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(certifi, "cacert.pem"), ca, 0o644))
	return slices.Concat(pythonPath{dir}, python)
}

const createQueues = `
import boto3, json, sys
for name, attributes in json.loads(sys.argv[1]):
    boto3.client("sqs").create_queue(QueueName=name, Attributes=attributes)
`

func redrivePolicy(target string) string {
	return fmt.Sprintf(`{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:000000000000:%s","maxReceiveCount":3}`, target)
}

// This uses the version that the manual recommends. kombu 5.7.0 raises an AttributeError when a new
// connection fails, as one to a dying broker can.
func TestCelerySurvivesBrokerKills(t *testing.T) {
	python := installPython(t, "requirements-celery-5.6.txt", "requirements.txt")
	isolate(t, func(t *testing.T) {
		c := startCluster(t)
		python := trustCA(t, python, c.caFile)
		const visibilitySeconds = "5"
		queues, err := json.Marshal([][]any{
			{"own-dead", map[string]string{}},
			{"given-dead", map[string]string{}},
			{"given", map[string]string{"VisibilityTimeout": visibilitySeconds, "RedrivePolicy": redrivePolicy("given-dead")}},
			{"given.fifo", map[string]string{"VisibilityTimeout": visibilitySeconds, "FifoQueue": "true"}},
		})
		check(t, err)
		output(t, python.command(t, c.newKey(t, "admin"), "-c", createQueues, string(queues)))

		c.addUser(t, "creator", creatorGrants("own")...)
		creating := startCelery(t, python, c.newKey(t, "creator"), map[string]any{
			"is_secure":               true,
			"visibility_timeout":      visibilitySeconds,
			"sqs-creation-attributes": map[string]string{"RedrivePolicy": redrivePolicy("own-dead")},
		}, "own")

		c.addUser(t, "worker", workerGrants("given")...)
		predefined := startCelery(t, python, c.newKey(t, "worker"), map[string]any{
			"is_secure": true,
			"predefined_queues": map[string]any{
				"given":      map[string]string{"url": c.url + "/000000000000/given"},
				"given.fifo": map[string]string{"url": c.url + "/000000000000/given.fifo"},
			},
		}, "given", "given.fifo")

		creating.awaitProgress()
		predefined.awaitProgress()
		c.killEachBroker(t, creating, predefined)
		creating.finish(t)
		predefined.finish(t)
		awaitDeadLetter(t, c.Broker(0), "own-dead", `"task": "poison"`)
		awaitDeadLetter(t, c.Broker(0), "given-dead", `"task": "poison"`)
	})
}
