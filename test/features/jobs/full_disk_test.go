//go:build cluster && linux

package jobs

import (
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestDeadLettersAndTransactionsDrainAFullDisk(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		c := startOnSmallDisks(t, size)
		c.createTopic("jobs", 1, keepsJobs)
		c.createTopic("results", 1, "")
		q := c.createQueue("jobs", "jobs")
		n := q.fillDisk()
		q.call("POST /v1/queues/jobs/nack?dead=true&receipt="+q.receive(1, 20*time.Second)[0].Receipt, "", nil)
		for range n - 1 {
			receipt := q.receive(1, 20*time.Second)[0].Receipt
			q.call("POST /v1/transactions?queue=jobs&receipt="+receipt, `{"topic":"results","value":1}`, nil)
		}
		harness.Eventually(t, patience, "writes to resume", func() bool { return q.produceLarge().Status == http.StatusOK })
		harness.Eventually(t, patience, "the letter and all results", func() bool {
			return c.stored("dlq.jobs") == 1 && c.stored("results") == int64(n-1)
		})
	})
}
