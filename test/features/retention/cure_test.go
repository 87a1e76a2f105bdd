//go:build integration

package retention

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A retention alone frees nothing under these cleanup policies.
func TestStatusNamesACureForEachCleanupPolicy(t *testing.T) {
	integration.Simulation(t)
	for policy, cure := range map[string]string{"compact": "compact,delete", "none": "delete"} {
		t.Run(policy, func(t *testing.T) {
			run(t, 1, func(c *cluster) {
				c.createTopic("table", fmt.Sprintf(`"cleanupPolicy":%q`, policy))
				c.createTopic("neighbor", "")
				producer := c.Kafka(kgo.DefaultProduceTopic("table"))
				defer producer.Close()
				for key := range 80 {
					record := &kgo.Record{Key: fmt.Append(nil, key), Value: make([]byte, largeBytes)}
					rand.Read(record.Value)
					if err := producer.ProduceSync(c.t.Context(), record).FirstErr(); err != nil {
						c.t.Fatal(err)
					}
				}
				c.setFreeSpace(0, 7<<20)
				c.wantFull("neighbor")

				c.wantStatus("broker topics config table --cleanup-policy " + cure + " --retention AGE")
				c.configure("table", fmt.Sprintf(`"cleanupPolicy":%q,"retentionMs":2000`, cure))
				c.await("writes to resume", func() bool { return c.produceLarge("neighbor") == http.StatusOK })
			})
		})
	}
}
