//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// leaseSeconds is the lease of the workers in testdata, in seconds. It leaves time for a failover.
const leaseSeconds = 8

func (p *project) testJobs(t *testing.T) {
	for name, program := range map[string][]string{
		"python":     {"python3", "jobs.py"},
		"asyncio":    {"ASYNC=1", "python3", "jobs.py"},
		"typescript": {"node", "jobs.js"},
	} {
		t.Run(name, func(t *testing.T) { p.runJobs(t, program) })
	}
}

// runJobs has workers copy numbered jobs to another topic, in transactions, while brokers are killed.
// Job 0 lasts from before the first kill until its worker has been told to stop, and for at least
// two leases, or three in the soak.
func (p *project) runJobs(t *testing.T, program []string) {
	jobs, kills := 600, 1
	leases := 2
	if isSoak() {
		leases = 3
		jobs, kills = 10_000, 3
	}
	const partitions = 6
	c := harness.StartCluster(t, harness.ClusterOptions{})
	for _, topic := range []string{"jobs", "results"} {
		c.Broker(0).CreateTopic(t, topic, partitions, "")
	}
	release := filepath.Join(t.TempDir(), "release")
	program = append([]string{"SKEIN_URL=" + urls(c), "RELEASE=" + release, fmt.Sprint("LEASE=", leaseSeconds), fmt.Sprint("LEASES=", leases)}, program...)
	c.Broker(0).MustProduce(t, "jobs", "0", "0")
	first := p.start(t, program...)
	first.awaitOutput("long job started")
	second := p.start(t, program...)

	done := func() int { return strings.Count(first.Output()+second.Output(), "done\n") }
	for round := range kills {
		from, to := jobs*round/kills, jobs*(round+1)/kills
		p.run(t, append(program, strconv.Itoa(from+1), strconv.Itoa(to+1))...) // produces them
		second.Await("a part of the jobs is done", func() bool { return done() > from+(to-from)/10 })
		c.Kill(round)
		second.Await("most jobs are done without a broker", func() bool { return done() > to-(to-from)/3 })
		c.Start(t, round)
		if round < kills-1 {
			c.WaitWhole(t, timeout)
		}
	}
	check(t, first.cmd.Process.Signal(syscall.SIGTERM))
	first.awaitOutput("finishing the running jobs")
	first.awaitOutput("long job outlasted its leases")
	check(t, os.WriteFile(release, nil, 0o644))
	<-first.Done()
	if !first.cmd.ProcessState.Success() {
		t.Errorf("after SIGTERM: %v", first.cmd.ProcessState)
	}
	second.Await("the queue is empty", func() bool { return backlog(c.Broker(0), "copy") == 0 })
	second.stop(t, syscall.SIGTERM)

	if n := strings.Count(first.Output()+second.Output(), "long job started"); n != 1 {
		t.Errorf("the long job ran %d times", n)
	}
	c.WaitServing(t, timeout)
	outputs := make([]int, jobs+1)
	for _, r := range slices.Concat(c.Broker(0).ReadAll(t, "results", partitions)...) {
		n, err := strconv.Atoi(string(r.Value))
		check(t, err)
		outputs[n]++
	}
	for n, count := range outputs {
		if count != 1 {
			t.Fatalf("job %d has %d outputs", n, count)
		}
	}
	c.Broker(0).Must(t, http.StatusNotFound, "GET", harness.AdminPort, "/v1/topics/dlq.copy", "")
}
