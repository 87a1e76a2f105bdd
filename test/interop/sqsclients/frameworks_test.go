//go:build ecosystem

package sqsclients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// installConsumer returns the directory of the programs that use sqs-consumer.
func installConsumer(t *testing.T) string {
	harness.Need(t, "node", "npm")
	return harness.Install(t, "npm install --ignore-scripts --no-audit",
		"testdata/consumer/package.json", "testdata/consumer/worker.mjs", "testdata/consumer/failing.mjs")
}

func TestSQSConsumer(t *testing.T) {
	dir := installConsumer(t)
	isolate(t, func(t *testing.T) {
		c := startCluster(t)
		runJobs(t, c, "sqs-consumer", c.newKey(t, "admin").command(t, "node", dir+"/worker.mjs"))
	})
}

func TestSpringCloudAWS(t *testing.T) {
	jars := installJars(t, "testdata/spring/pom.xml")
	classes := harness.Install(t, fmt.Sprintf("javac -proc:none -cp '%s' Worker.java", jars), "testdata/spring/Worker.java")
	isolate(t, func(t *testing.T) {
		c := startPlaintextCluster(t)
		key := c.newKey(t, "admin")
		runJobs(t, c, "Spring Cloud AWS", key.java(t, jars+":"+classes, "Worker",
			"--spring.cloud.aws.sqs.endpoint="+key.url,
			"--spring.cloud.aws.region.static=us-east-1",
			"--spring.cloud.aws.credentials.access-key="+key.accessKey,
			"--spring.cloud.aws.credentials.secret-key="+key.secretKey,
			"--logging.exception-conversion-word=%ex{1}",
		))
	})
}

// runJobs checks that a worker runs, retries and dead-letters jobs while the leader of each of its
// queues is killed in turn.
//
// The worker creates the queues jobs, jobs.fifo and jobs-dead. It sends each line of its input as a
// job with the attribute origin=test, and repeats a send that fails. The name of a job gives its kind:
//
//	plain    succeeds
//	slow     succeeds after 2.5 seconds
//	flaky    fails on its first delivery
//	poison   always fails
//	ordered  goes to one group of jobs.fifo
//
// The worker prints "started JOB", "done JOB ORIGIN", "dead JOB ORIGIN" and "resending JOB ERROR".
func runJobs(t *testing.T, c *cluster, name string, cmd *exec.Cmd) {
	input, err := cmd.StdinPipe()
	check(t, err)
	worker := harness.StartProcess(t, name, commandTimeout, cmd)
	hasPrinted := func(line string) bool { return strings.Contains(worker.Output(), line+"\n") }

	var sent []string
	send := func(kinds ...string) {
		for _, kind := range kinds {
			job := fmt.Sprintf("%s-%03d", kind, len(sent))
			sent = append(sent, job)
			_, err := fmt.Fprintln(input, job)
			check(t, err)
		}
	}
	awaitAll := func() {
		for _, job := range sent {
			line := "done " + job + " test"
			if strings.HasPrefix(job, "poison") {
				line = "dead " + job + " test"
			}
			worker.Await("it prints "+line, func() bool { return hasPrinted(line) })
		}
	}
	mix := slices.Repeat([]string{"plain", "ordered", "flaky", "plain", "ordered", "poison"}, 3)

	queues := []string{"jobs", "jobs.fifo", "jobs-dead"}
	for _, queue := range queues {
		send(mix...)
		send("slow")
		running := "started " + sent[len(sent)-1]
		worker.Await("a slow job runs", func() bool { return hasPrinted(running) })
		killed := c.killLeader(t, queue)
		send(mix...)
		awaitAll() // while the broker is down
		c.Start(t, killed)
		c.WaitWhole(t, commandTimeout)
	}
	for _, queue := range queues {
		worker.Await(queue+" is empty", func() bool { return isEmpty(c, queue) })
	}
	checkJobs(t, worker.Output())
}

func isEmpty(c *cluster, queue string) bool {
	response, err := c.Live()[0].Do("GET", harness.AdminPort, "/v1/queues/"+queue, nil)
	if err != nil || response.Status != http.StatusOK {
		return false
	}
	var state struct{ Backlog *int }
	err = json.Unmarshal([]byte(response.Body), &state)
	return err == nil && state.Backlog != nil && *state.Backlog == 0
}

// checkJobs checks that only poison jobs have died, and that ordered jobs ran in order. A job may run
// again, with its batch, if its deletion was lost.
func checkJobs(t *testing.T, output string) {
	var ordered []string
	for line := range strings.Lines(output) {
		switch {
		case strings.HasPrefix(line, "done ordered") && !slices.Contains(ordered, line):
			ordered = append(ordered, line)
		case strings.HasPrefix(line, "dead ") && !strings.HasPrefix(line, "dead poison"):
			t.Errorf("a job that can succeed has died: %s", line)
		case strings.HasPrefix(line, "resending "), strings.HasPrefix(line, "error "):
			t.Log(strings.TrimSpace(line))
		}
	}
	if !slices.IsSorted(ordered) {
		t.Errorf("the jobs of a group ran out of order: %q", ordered)
	}
}
