//go:build cluster

package jobs

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

const (
	// workerEnv makes the test binary a worker. It lists the URLs of the queue at each broker.
	workerEnv = "JOBS_TEST_WORKER"
	// workerLease is how long the jobs of a killed worker hold their keys.
	workerLease = 3 * time.Second
)

// leasedJob is a line of a worker's output. The worker prints it when it gets the job, and again with
// an earlier HeldUntil before it acknowledges it. The lease surely lasts from Received to HeldUntil.
type leasedJob struct {
	Receipt, Key, Value        string
	Asked, Received, HeldUntil time.Time
}

// workUntilKilled is the main function of a worker process.
func workUntilKilled(queueURLs []string) {
	api := http.Client{Timeout: patience}
	post := func(request string) (jobs []leasedJob) {
		response, err := api.Post(queueURLs[rand.IntN(len(queueURLs))]+request, "", nil)
		if err != nil {
			return nil
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK || json.NewDecoder(response.Body).Decode(&jobs) != nil {
			return nil
		}
		return jobs
	}
	report := func(job leasedJob) {
		if err := json.NewEncoder(os.Stdout).Encode(job); err != nil {
			panic(err)
		}
	}
	for {
		asked := time.Now()
		jobs := post("/receive?topic=changes&wait=200ms&maxRecords=5&lease=" + workerLease.String())
		received := time.Now()
		for i := range jobs {
			jobs[i].Asked = asked
			jobs[i].Received = received
			jobs[i].HeldUntil = asked.Add(workerLease)
			report(jobs[i])
		}
		time.Sleep(20*time.Millisecond + rand.N(100*time.Millisecond)) // the work, or a backoff
		form := url.Values{}
		for _, job := range jobs {
			if now := time.Now(); now.Before(job.HeldUntil) {
				job.HeldUntil = now
				report(job)
			}
			form.Add("receipt", job.Receipt)
		}
		if len(jobs) > 0 {
			post("/ack?" + form.Encode()) // if that fails, the leases expire
		}
	}
}

func (q queue) startWorkerProcess() *harness.Process {
	var urls []string
	for _, host := range q.Hosts {
		urls = append(urls, fmt.Sprintf("http://%s:%d/v1/queues/%s", host, port, q.name))
	}
	cmd := exec.CommandContext(q.t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), workerEnv+"="+strings.Join(urls, " "))
	return harness.StartProcess(q.t, "a worker", patience, cmd)
}

// leasesByKey returns the leases that workers have reported, in the order in which they arrived.
func (q queue) leasesByKey(workers []*harness.Process) map[string][]leasedJob {
	byKey := map[string][]leasedJob{}
	for _, w := range workers {
		byReceipt := map[string]leasedJob{}
		for line := range strings.Lines(w.Output()) {
			var job leasedJob
			q.must(json.Unmarshal([]byte(line), &job))
			byReceipt[job.Receipt] = job
		}
		for _, job := range byReceipt {
			byKey[job.Key] = append(byKey[job.Key], job)
		}
	}
	for _, leases := range byKey {
		slices.SortFunc(leases, func(a, b leasedJob) int { return a.Received.Compare(b.Received) })
	}
	return byKey
}

// checkLeases checks that the leases of a key neither overlap nor go back to an earlier job.
// Values have a fixed width, so they compare as numbers do.
func checkLeases(t *testing.T, leases []leasedJob) {
	for i, earlier := range leases {
		for _, later := range leases[i+1:] {
			if later.Received.Before(earlier.HeldUntil) && later.Received.Before(later.HeldUntil) {
				t.Fatalf("a key had two leases: %+v and %+v", earlier, later)
			}
			if earlier.Received.Before(later.Asked) && later.Value < earlier.Value {
				t.Fatalf("a replaced job came back: %+v after %+v", later, earlier)
			}
		}
	}
}

// Each of 100 keys gets 1,000 jobs, while workers and brokers are killed.
func TestLatestJobsRunThroughKills(t *testing.T) {
	const keys, keysPerPartition = 100, 20
	const steps, jobsPerStep = 100, 10
	const workerCount = 6
	onOneAndThree(t, func(t *testing.T, size int) {
		c := start(t, size, nil)
		c.createTopic("changes", keys/keysPerPartition, "")
		q := c.createQueue("reindex", "changes", `"ordering":"latest"`, `"maxDeliveries":0`)
		var workers []*harness.Process // the last workerCount are running
		for range workerCount {
			workers = append(workers, q.startWorkerProcess())
		}
		restartKilled := func() {
			for i := range size {
				if c.Up(i) == nil {
					c.Start(t, i)
					c.WaitServing(t, patience)
				}
			}
		}

		for step := range steps {
			for p := range keys / keysPerPartition {
				c.produce(q.topic, p, keysPerPartition*jobsPerStep, func(i int) record {
					key := p*keysPerPartition + i%keysPerPartition
					return record{Key: strconv.Itoa(key), Value: fmt.Sprintf("v%03d", step*jobsPerStep+i/keysPerPartition)}
				})
			}
			// Jobs must keep running, also while a broker is down.
			newest := workers[len(workers)-1]
			printed := len(newest.Output())
			if step < steps-1 {
				newest.Await("it runs a job", func() bool { return len(newest.Output()) > printed || q.status().Backlog == 0 })
			}

			if step%5 == 4 {
				workers[len(workers)-workerCount].Kill()
				workers = append(workers, q.startWorkerProcess())
			}
			if step%20 == 9 {
				restartKilled()
			}
			if step%20 == 19 { // the last kill follows the last jobs
				c.Kill(step / 20 % size)
			}
			if size == 1 {
				restartKilled()
			}
		}

		isDrained := func(s topology.QueueStatus) bool { return s.Backlog+s.Delayed == 0 }
		s := q.awaitStatus(patience, isDrained)
		if s.Acked+s.Replaced != keys*steps*jobsPerStep || s.Replaced == 0 {
			t.Fatalf("the counts are %+v", s.QueueCounts)
		}
		for _, w := range workers {
			w.Kill()
		}
		byKey := q.leasesByKey(workers)
		if len(byKey) != keys {
			t.Errorf("%d of %d keys have run", len(byKey), keys)
		}
		for _, leases := range byKey {
			checkLeases(t, leases)
			if last := leases[len(leases)-1]; last.Value != "v999" {
				t.Errorf("the last run of a key was %+v", last)
			}
		}
		t.Logf("%d jobs were acked and %d replaced", s.Acked, s.Replaced)
	})
}
