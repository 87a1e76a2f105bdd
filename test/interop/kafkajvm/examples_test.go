//go:build kafka

package kafkajvm

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// Each example prints its own order and the other's, and commits both before it exits.
func TestExamples(t *testing.T) {
	c := startCluster(t, harness.ClusterOptions{})
	for group, example := range map[string]*jvm{
		"java-kafka": c.java(clientJars, "KafkaOrders"),
		"java-http":  c.java(clientJars, "HttpOrders"),
	} {
		example.awaitOutput(`customer-7 {"source":"java-kafka"}`, `customer-7 {"source":"java-http"}`)
		example.stop()
		c.live().WantKeyPartition(t, "orders", "customer-7")
		state, committed := c.group(group), 0
		for _, p := range state.Partitions {
			committed += p.Committed
		}
		if committed != 2 || len(state.Members) > 0 {
			t.Errorf("%s: got %+v, want 2 committed records and no members", group, state)
		}
	}
}

// An example whose handler throws in the middle of a poll leaves the rest to its next run.
func TestExamplesLoseNothingWhenTheirHandlersFail(t *testing.T) {
	const printing, records = "IO.println(", 100
	const failure = `if (record.toString().contains("order-010")) throw new IllegalStateException("out of paper");`
	c := startCluster(t, harness.ClusterOptions{Size: 1})
	c.live().CreateTopic(t, "orders", 1, "")
	var orders []string
	for i := range records {
		orders = append(orders, fmt.Sprintf(`"order-%03d"`, i))
	}
	c.live().Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/topic/orders/messages?split=lines", strings.Join(orders, "\n"))

	for _, class := range []string{"KafkaOrders", "HttpOrders"} {
		source, err := os.ReadFile("../../../examples/java/" + class + ".java")
		must(t, err)
		file := filepath.Join(t.TempDir(), "Failing.java")
		must(t, os.WriteFile(file, []byte(strings.Replace(string(source), printing, failure+printing, 1)), 0o644))
		failing := c.java(clientJars, file)
		failing.wait()
		if failing.cmd.ProcessState.Success() || !strings.Contains(failing.Output(), "out of paper") {
			t.Fatalf("%s ended with %v, and must report its handler's failure", class, failing.cmd.ProcessState)
		}

		last := "last-for-" + class
		c.live().MustProduce(t, "orders", "", `"`+last+`"`)
		next := c.java(clientJars, class)
		printed := failing.Output() + next.awaitOutput(last)
		next.stop()
		lost := slices.DeleteFunc(slices.Clone(orders), func(order string) bool { return strings.Contains(printed, order) })
		if len(lost) > 0 {
			t.Errorf("%s lost %d of %d records", class, len(lost), records)
		}
	}
}
