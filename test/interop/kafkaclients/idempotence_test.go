//go:build kafka

package kafkaclients

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// numberProducer is an idempotent kcat that writes consecutive numbers to the topic "t".
type numberProducer struct {
	send   func(n int) // writes n numbers, at about 200 per second
	finish func() int  // waits for all acknowledgements, and returns the count
}

func startNumberProducer(t *testing.T, c *harness.KafkaCluster) numberProducer {
	harness.Need(t, "kcat")
	cmd := command(t, 3*time.Minute, "kcat", "-P", "-b", c.Bootstrap[0], "-t", "t", "-K", ":",
		"-X", "enable.idempotence=true", "-X", "allow.auto.create.topics=false", "-d", "eos")
	var log strings.Builder
	cmd.Stderr = &log
	in, err := cmd.StdinPipe()
	check(t, err)
	check(t, cmd.Start())
	sent := 0
	return numberProducer{
		send: func(n int) {
			pace := time.NewTicker(5 * time.Millisecond)
			defer pace.Stop()
			for end := sent + n; sent < end; sent++ {
				<-pace.C
				// kcat reads its input in blocks, so the padding in the key keeps records flowing.
				_, _ = fmt.Fprintf(in, "%01000d:%d\n", sent, sent) // finish reports an early exit
			}
		},
		finish: func() int {
			in.Close()
			if err := cmd.Wait(); err != nil || strings.Contains(log.String(), "ERRSEQ") {
				t.Fatalf("kcat failed or got a sequence error: %v\n%s", err, &log)
			}
			return sent
		},
	}
}

// storedNumbers returns how often each number is stored, and requires each partition to ascend.
func storedNumbers(t *testing.T, c *harness.KafkaCluster, partitions int) map[int]int {
	c.WaitAlike(t, "t")
	counts := map[int]int{}
	for p, records := range c.Broker(0).ReadAll(t, "t", partitions) {
		previous := -1
		for _, r := range records {
			n, err := strconv.Atoi(string(r.Value))
			check(t, err)
			if n <= previous {
				t.Errorf("partition %d has %d after %d", p, n, previous)
			}
			counts[n]++
			previous = n
		}
	}
	return counts
}

func TestLibrdkafkaThroughStalledQuorum(t *testing.T) {
	const partitions = 12
	c := harness.StartKafka(t, harness.ClusterOptions{})
	c.Broker(0).CreateTopic(t, "t", partitions, "")
	producer := startNumberProducer(t, c)
	producer.send(400)
	c.Pause(1)
	c.Pause(2)
	producer.send(1400) // outlasts produce-timeout and the lease
	c.Resume(1)
	c.Resume(2)
	producer.send(400)
	sent := producer.finish()
	counts := storedNumbers(t, c, partitions)
	for n := range sent {
		if counts[n] != 1 {
			t.Errorf("record %d is stored %d times", n, counts[n])
		}
	}
}

func TestLibrdkafkaContinuesOnRecreatedTopic(t *testing.T) {
	const partitions, before = 3, 100
	c := harness.StartKafka(t, harness.ClusterOptions{})
	b := c.Broker(0)
	b.CreateTopic(t, "t", partitions, "")
	producer := startNumberProducer(t, c)
	producer.send(before)
	harness.Eventually(t, time.Minute, "every partition has records", func() bool {
		for p := range partitions {
			if records, _, _ := b.ReadPartition(t, "t", p, 0); len(records) == 0 {
				return false
			}
		}
		return true
	})
	b.Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, "/v1/topics/t", "")
	b.CreateTopic(t, "t", partitions, "")
	producer.send(200)
	sent := producer.finish()
	counts := storedNumbers(t, c, partitions)
	for n := before; n < sent; n++ {
		if counts[n] != 1 {
			t.Errorf("record %d is stored %d times", n, counts[n])
		}
	}
}
