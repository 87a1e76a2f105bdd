//go:build cluster

package history

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

const (
	keyedRecordBytes = 225
	fewRecords       = 20_000
	manyRecords      = 20 * fewRecords
)

var warmReads = flag.Int("warm-reads", 50, "feeds and searches of each measurement by key")

// BenchmarkKeyHistory reports the CPU time that all brokers spend on a feed and on a search of the
// console, for a key with one record. Each record has another key, which is the worst case for filters.
func BenchmarkKeyHistory(b *testing.B) {
	for _, brokers := range []int{1, 3} {
		b.Run(fmt.Sprint("brokers=", brokers), func(b *testing.B) {
			c := &cluster{b: b}
			c.Cluster = harness.StartCluster(b, harness.ClusterOptions{Size: brokers, Env: map[string]string{
				"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_SCRUB_RATE": "0",
			}})
			for _, records := range []int{fewRecords, manyRecords} {
				c.fillKeys(records)
			}
			c.WaitWhole(b, timeout)
			c.measureKeyRead("feed", 0, *warmReads, openFeed)
			c.measureKeyRead("search", 1, 1, searchKey) // cold again, unless there is only one broker
			b.ReportMetric(0, "ns/op")
		})
	}
}

func keyedTopic(records int) string { return fmt.Sprint("users", records) }

func userKey(user int) string { return fmt.Sprintf("user%06d", user) }

// fillKeys writes one record for each user.
func (c *cluster) fillKeys(records int) {
	name := keyedTopic(records)
	c.Broker(0).CreateTopic(c.b, name, partitions, "")
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Hosts[0]), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(16<<10))
	must(c.b, err)
	defer client.Close()
	value := []byte(strings.Repeat("x", keyedRecordBytes-len(userKey(0))))
	var result kgo.FirstErrPromise
	for user := range records {
		r := &kgo.Record{Topic: name, Partition: int32(user % partitions), Key: []byte(userKey(user)), Value: value}
		client.Produce(c.b.Context(), r, result.Promise())
	}
	must(c.b, result.Err())
}

// keyRead finds the one record of a user in the topic that has so many.
type keyRead func(ctx context.Context, b *harness.Broker, records, user int) error

// measureKeyRead reports the first read, and the mean of further ones for other users. Those run
// together, because a feed shows only with its first heartbeat that it has read everything.
func (c *cluster) measureKeyRead(name string, broker, concurrency int, read keyRead) {
	at := c.Broker(min(broker, len(c.Hosts)-1))
	var warm []float64
	for _, records := range []int{fewRecords, manyRecords} {
		cpuPerRead := func(reads int) float64 {
			var group errgroup.Group
			group.SetLimit(concurrency)
			total := c.cpuAboveIdle(func() {
				for i := range reads {
					group.Go(func() error { return read(c.b.Context(), at, records, (2*i+1)*records/(2*reads)+i) })
				}
				must(c.b, group.Wait())
			})
			return total / float64(reads)
		}
		c.report(cpuPerRead(1), fmt.Sprintf("%s-first-%dk-CPU-ms", name, records/1000))
		warm = append(warm, cpuPerRead(*warmReads))
		c.report(warm[len(warm)-1], fmt.Sprintf("%s-warm-%dk-CPU-ms", name, records/1000))
	}
	c.report(warm[1]/warm[0], name+"-warm-ratio")
}

// cpuAboveIdle returns the milliseconds of CPU time that do adds to those of idle brokers.
func (c *cluster) cpuAboveIdle(do func()) float64 {
	measure := func(do func()) (cpu, elapsed float64) {
		began := time.Now()
		for _, broker := range c.Live() {
			cpu -= broker.CPU(c.b).Seconds()
		}
		do()
		for _, broker := range c.Live() {
			cpu += broker.CPU(c.b).Seconds()
		}
		return cpu, time.Since(began).Seconds()
	}
	idle, idleTime := measure(func() { time.Sleep(2 * time.Second) })
	busy, busyTime := measure(do)
	return 1000 * (busy - idle*busyTime/idleTime)
}

// openFeed reads a user's feed until an event id shows that it has passed all records.
func openFeed(ctx context.Context, b *harness.Broker, records, user int) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	path := fmt.Sprintf("/v1/topic/%s/stream?key=%s&from=15m&heartbeat=1s", keyedTopic(records), userKey(user))
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, b.URL(harness.AdminPort, path), nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	found, passed := 0, 0
	for lines := bufio.NewScanner(response.Body); passed < records && lines.Scan(); {
		if strings.Contains(lines.Text(), userKey(user)) {
			found++
		}
		if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			position, err := core.ParseStreamPosition(id)
			if err != nil {
				return err
			}
			passed = 0
			for _, p := range position.Partitions {
				passed += int(p.Next)
			}
		}
	}
	if found != 1 || passed != records {
		return fmt.Errorf("%s: %s, %d records found and %d passed", path, response.Status, found, passed)
	}
	return nil
}

var nextStep = regexp.MustCompile(`data-step="(.*?)"`)

// searchKey runs all steps of a search in the console.
func searchKey(_ context.Context, b *harness.Broker, records, user int) error {
	path := fmt.Sprintf("/ui/topic?topic=%s&key=%s", keyedTopic(records), userKey(user))
	for {
		page, err := b.Do(http.MethodGet, harness.AdminPort, path, nil)
		if err != nil {
			return err
		}
		step := nextStep.FindStringSubmatch(page.Body)
		if step != nil {
			path = html.UnescapeString(step[1])
			continue
		}
		if want := fmt.Sprintf("Found 1 in %d,000 records", records/1000); !strings.Contains(page.Body, want) {
			return fmt.Errorf("%s: the page lacks %q: %s", path, want, page.Body)
		}
		return nil
	}
}
