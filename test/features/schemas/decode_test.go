//go:build cluster

package schemas

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestEveryBrokerDecodes reads all partitions through one broker, which proxies most of them.
func TestEveryBrokerDecodes(t *testing.T) {
	t.Parallel()
	const partitions = 12
	c := harness.StartCluster(t, harness.ClusterOptions{})
	c.Broker(0).CreateTopic(t, "orders", partitions, "")
	harness.Eventually(t, time.Minute, "registering the schema", func() bool {
		_, err := connect(t, c.Broker(0).URL(harness.AdminPort, "")).RegisterSchema(t.Context(), "orders-value", order(), -1, -1)
		return err == nil
	})
	for p := range partitions {
		path := fmt.Sprintf("/v1/topic/orders/messages?schema=latest&partition=%d", p)
		harness.Eventually(t, time.Minute, "producing", func() bool {
			resp, err := c.Broker(1).Do("POST", harness.AdminPort, path, fmt.Appendf(nil, `{"id":%d}`, p), "Idempotency-Key", fmt.Sprint(p))
			return err == nil && resp.Status == http.StatusOK
		})
	}
	b := c.Broker(2)
	complete := func(output string) bool {
		for p := range partitions {
			if !strings.Contains(output, fmt.Sprintf(`"value":{"id":%d},"schemaId":1`, p)) {
				return false
			}
		}
		return true
	}

	harness.Eventually(t, time.Minute, "decoded reads", func() bool {
		output := ""
		for p := range partitions {
			resp, _ := b.Do("GET", harness.AdminPort, fmt.Sprintf("/v1/topic/orders/partitions/%d/records?offset=0&decode=true", p), nil)
			output += resp.Body
		}
		return complete(output)
	})

	send(t, 200, "PUT", b.URL(harness.AdminPort, "/v1/consumer/register?consumerId=c&group=g&topic=orders&onNewGroup=startFromEarliest"), "")
	polled, ack := "", "none"
	harness.Eventually(t, time.Minute, "decoded polls", func() bool {
		resp, err := b.Do("POST", harness.AdminPort, "/v1/consumer/poll?consumerId=c&decode=true&wait=1s&ack="+ack, nil)
		if err == nil && resp.Status == http.StatusOK {
			polled, ack = polled+resp.Body, resp.Header.Get("Skein-Poll-Id")
		}
		return complete(polled)
	})

	for _, query := range []string{"", "&group=streams&consumerId=s"} {
		resp, err := httpClient.Get(b.URL(harness.AdminPort, "/v1/topic/orders/stream?decode=true&from=earliest"+query))
		check(t, err)
		output := ""
		for lines := bufio.NewScanner(resp.Body); !complete(output) && lines.Scan(); {
			output += lines.Text()
		}
		if resp.Body.Close(); !complete(output) {
			t.Errorf("stream%s: %s", query, output)
		}
	}
}
