//go:build console

package console

import (
	"context"
	"flag"
	"fmt"
	"html"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

var searchRecords = flag.Int("records", 1_000_000, "number of 1 KiB records in BenchmarkSearch")

const (
	searchPartitions = 12
	needleEvery      = 25_000
	readBudget       = 16 << 20
)

// BenchmarkSearch searches a whole topic as the console's script does, while another topic has a
// producer and a consumer. "idle" measures that consumer without a search.
func BenchmarkSearch(b *testing.B) {
	broker := harness.Start(b, harness.Options{Env: map[string]string{
		"SKEIN_FLUSH": "interval", "SKEIN_READ_MEMORY_BUDGET": strconv.Itoa(readBudget),
	}})
	c, err := client.New(client.Config{Servers: []string{broker.URL(harness.AdminPort, "")}})
	check(b, err)
	defer c.Close()
	broker.CreateTopic(b, "haystack", searchPartitions, "")
	broker.CreateTopic(b, "live", 1, "")
	needles := fillHaystack(b, c)

	for _, load := range []struct {
		name, from string
		searches   int
	}{{"idle", "", 0}, {"newest", "newest", 1}, {"oldest", "oldest", 1}, {"four-at-once", "newest", 4}} {
		b.Run(load.name, func(b *testing.B) {
			ctx, stop := context.WithCancel(b.Context())
			var observers sync.WaitGroup
			var latencies []time.Duration
			var budget, rss int64
			observers.Go(func() { latencies = measureDelivery(ctx, b, c) })
			observers.Go(func() { budget, rss = watchMemory(ctx, b, broker) })
			first, cpu := make([]time.Duration, load.searches), broker.CPU(b)
			for b.Loop() {
				var searches sync.WaitGroup
				for i := range first {
					searches.Go(func() { first[i] = search(b, broker, load.from, needles) })
				}
				if searches.Wait(); load.searches == 0 {
					time.Sleep(2 * time.Second)
				}
			}
			stop()
			observers.Wait()
			if slices.Sort(latencies); len(latencies) == 0 || budget > readBudget {
				b.Fatalf("the consumer got %d records, and reads held %d bytes", len(latencies), budget)
			}
			report := func(d time.Duration, name string) { b.ReportMetric(d.Seconds()*1000, name+"-ms") }
			report((broker.CPU(b)-cpu)/time.Duration(b.N), "broker-cpu")
			report(slices.Max(append(first, 0)), "first-match")
			report(latencies[len(latencies)/2], "consumer-p50")
			report(latencies[len(latencies)*99/100], "consumer-p99")
			report(latencies[len(latencies)-1], "consumer-max")
			b.ReportMetric(float64(budget)/(1<<20), "read-budget-MiB")
			b.ReportMetric(float64(rss)/(1<<20), "rss-MiB")
		})
	}
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// fillHaystack produces JSON records of random words, and returns how many contain the needle.
func fillHaystack(b *testing.B, c *client.Client) (needles int) {
	p, err := c.Producer(client.ProducerConfig{})
	check(b, err)
	random := rand.New(rand.NewPCG(1, 2))
	var text []byte
	for len(text) < 4<<20 {
		text = append(strconv.AppendUint(text, random.Uint64N(1<<30), 36), ' ')
	}
	for i := range *searchRecords {
		item := "plain-cloth"
		if i%needleEvery == needleEvery/2 {
			item, needles = "merino-wool", needles+1
		}
		value := fmt.Appendf(make([]byte, 0, 1024), `{"item":%q,"note":"`, item)
		value = append(append(value, text[random.IntN(len(text)-1024):][:1022-len(value)]...), `"}`...)
		check(b, p.SendAsync(b.Context(), client.Record{Topic: "haystack", Key: fmt.Append(nil, i), Value: value}, func(_ client.Receipt, err error) {
			if err != nil {
				b.Error(err)
			}
		}))
	}
	check(b, p.Close(b.Context()))
	return needles
}

var nextStep = regexp.MustCompile(`rel="next" href="(.*?)"`)

// search follows every step to the end of the topic, and returns when the first match arrived.
func search(b *testing.B, broker *harness.Broker, from string, want int) (first time.Duration) {
	began, found := time.Now(), 0
	for path := "/ui/topic?topic=haystack&q=Merino-Wool&from=" + from; path != ""; {
		page, err := broker.Do(http.MethodGet, harness.AdminPort, path, nil)
		if err != nil || page.Status != http.StatusOK {
			b.Errorf("%s: status %d, %v", path, page.Status, err)
			return 0
		}
		if found += strings.Count(page.Body, "<summary>"); found > 0 && first == 0 {
			first = time.Since(began)
		}
		path = ""
		if m := nextStep.FindStringSubmatch(page.Body); m != nil {
			path = html.UnescapeString(m[1])
		}
	}
	if found != want {
		b.Errorf("found %d records, want %d", found, want)
	}
	return first
}

// measureDelivery produces a record every 5 ms, and returns how long each took to reach a consumer.
func measureDelivery(ctx context.Context, b *testing.B, c *client.Client) (latencies []time.Duration) {
	p, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		b.Error(err)
		return nil
	}
	defer p.Close(b.Context())
	began := time.Now()
	var producer sync.WaitGroup
	defer producer.Wait()
	producer.Go(func() {
		for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
			_ = p.SendAsync(ctx, client.Record{Topic: "live", Value: []byte(time.Since(began).String())}, nil) // fails only at the end
		}
	})
	for record, err := range c.Read(ctx, "live", 0, client.FromLatest()) {
		if err != nil {
			if ctx.Err() == nil {
				b.Error(err)
			}
			break
		}
		sent, _ := time.ParseDuration(string(record.Value))
		latencies = append(latencies, time.Since(began)-sent)
	}
	return latencies
}

var readBytesUsed = regexp.MustCompile(`(?m)^skein_pool_used\{.*pool="read_bytes".*\} (\S+)$`)

// watchMemory samples the use of the read budget and the resident memory, and returns their peaks.
func watchMemory(ctx context.Context, b *testing.B, broker *harness.Broker) (budget, rss int64) {
	for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
		metrics, err := broker.Do(http.MethodGet, harness.MetricsPort, "/metrics", nil)
		m := readBytesUsed.FindStringSubmatch(metrics.Body)
		if m == nil {
			b.Errorf("no metric of the read budget: %v", err)
			break
		}
		used, _ := strconv.ParseFloat(m[1], 64)
		budget, rss = max(budget, int64(used)), max(rss, broker.RSS(b))
	}
	return budget, rss
}
