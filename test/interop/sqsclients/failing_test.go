//go:build ecosystem

package sqsclients

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

// The failures take longer than the visibility timeout, so one of them is always ready.
func TestSQSConsumerPassesFailingMessages(t *testing.T) {
	dir := installConsumer(t)
	isolate(t, func(t *testing.T) {
		for _, batchSize := range []string{"1", "10"} {
			t.Run(batchSize, func(t *testing.T) {
				runBesideFailures(t, 12, 100, func(e endpoint, url string) *exec.Cmd {
					return e.command(t, "node", dir+"/failing.mjs", url, batchSize)
				})
			})
		}
	})
}

// The library makes a message visible at once if its listener throws.
func TestJMSPassesFailingMessages(t *testing.T) {
	jars := installJars(t, "testdata/jms/pom.xml")
	classes := harness.Install(t, fmt.Sprintf("javac -proc:none -cp '%s' Listener.java", jars), "testdata/jms/Listener.java")
	isolate(t, func(t *testing.T) {
		runBesideFailures(t, 3, 20, func(e endpoint, _ string) *exec.Cmd { return e.java(t, jars+":"+classes, "Listener") })
	})
}

// runBesideFailures checks that one worker of the queue jobs finishes the good messages, although the bad ones
// before them fail forever. The worker prints "done BODY".
func runBesideFailures(t *testing.T, bad, good int, command func(e endpoint, queueURL string) *exec.Cmd) {
	broker := harness.Start(t, harness.Options{})
	client := sqstest.Client{Endpoint: broker.URL(harness.AdminPort, "")}
	queue, err := client.Call(t.Context(), "CreateQueue", creation("jobs", "VisibilityTimeout", "1"))
	check(t, err)
	send := func(kind string, count int) {
		for i := range count {
			_, err := client.Call(t.Context(), "SendMessage", fields{"QueueUrl": queue.QueueURL, "MessageBody": fmt.Sprint(kind, i)})
			check(t, err)
		}
	}
	send("bad", bad)
	send("good", good)
	worker := harness.StartProcess(t, "the worker", commandTimeout, command(openEndpoint(client.Endpoint), queue.QueueURL))
	for i := range good {
		line := fmt.Sprintf("done good%d\n", i)
		worker.Await("it prints "+line, func() bool { return strings.Contains(worker.Output(), line) })
	}
}
