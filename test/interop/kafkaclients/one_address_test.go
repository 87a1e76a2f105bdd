//go:build kafka

package kafkaclients

import (
	"strconv"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// TestOneAddress is a sample of the other tests, behind HAProxy. SKEIN_TEST_RELAY=1 runs them all there.
func TestOneAddress(t *testing.T) {
	t.Parallel()
	s := newSuite(t, harness.StartOneAddress)
	parallel(t, "SCRAM", s.testSCRAM)
	for name, c := range map[string]client{"kcat": kcat, "confluent-kafka": python(t, "testdata/confluent.py"), "kafkajs": node(t, "testdata/kafkajs.mjs")} {
		parallel(t, name, func(t *testing.T) {
			s.broker.CreateTopic(t, name, partitions, "")
			output(t, c.command(t, records(name), "transact", s.addr, name))
			wantRecords(t, output(t, c.command(t, nil, "consume", s.addr, name, name, strconv.Itoa(keys))), records(name))
			if name == "confluent-kafka" { // it asks every broker, and each returns all groups
				if groups := output(t, c.command(t, nil, "groups", s.addr, name)); strings.Count(groups, name) != 1 {
					t.Errorf("want the group %s once in:\n%s", name, groups)
				}
			}
		})
	}
}

func TestOneAddressThroughKill(t *testing.T) {
	t.Parallel()
	const partitions = 12
	c := harness.StartOneAddress(t, harness.ClusterOptions{})
	c.Broker(0).CreateTopic(t, "t", partitions, "")
	producer := startNumberProducer(t, c)
	producer.send(300)
	c.Broker(1).Kill()
	producer.send(500)
	sent := producer.finish()
	counts := storedNumbers(t, c, partitions)
	for n := range sent {
		if counts[n] != 1 {
			t.Errorf("record %d is stored %d times", n, counts[n])
		}
	}
}
