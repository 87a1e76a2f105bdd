package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
)

const (
	livePartitions = 12
	// liveTick is how often the producer sends the records that are due.
	liveTick = 5 * time.Millisecond
	// warmUp is the number of the records that show that a consumer has joined its group.
	warmUp = -1
)

// liveRates are in records per second. Calls of 500 records and 100 ms can handle at most 5,000.
var liveRates = []int{50, 4000}

// liveConsumers print the numbers of a batch's records, as a line of JSON, at the end of each call.
var liveConsumers = []consumer{
	{"Node", "KafkaJS", true},
	{"Node", "skeinmq", false},
	{"Python", "confluent-kafka", true},
	{"Python", "skeinmq", false},
	{"Python", "asyncio", false},
	{"Go", "client", false},
}

// A liveRecord is the value of a record of about 100 bytes.
type liveRecord struct {
	N   int    `json:"n"`
	Pad string `json:"pad"`
}

// A liveCall is one call of a consumer's handler.
type liveCall struct {
	ended   time.Duration // since the first record was due
	numbers []int
}

// A liveRound is one run of a consumer.
type liveRound struct {
	rate, batch float64 // in the second half of the run
	ageSeconds  float64 // of the oldest unhandled record at the end
	peakMiB     float64
}

type liveRow struct {
	consumer
	offered int
	rounds  []liveRound
}

// compareLive has each consumer follow a topic of three brokers while it is written.
func (b *bench) compareLive(ctx context.Context, duration time.Duration, rounds int) ([]liveRow, error) {
	var rows []liveRow
	for _, rate := range liveRates {
		for _, c := range liveConsumers {
			rows = append(rows, liveRow{consumer: c, offered: rate})
		}
	}
	for range rounds {
		for i, r := range rows {
			log.Printf("%s follows %d records a second with %s", r.language, r.offered, r.library)
			result, err := b.follow(ctx, r.consumer, r.offered, duration)
			if err != nil {
				return nil, fmt.Errorf("%s with %s: %w", r.language, r.library, err)
			}
			rows[i].rounds = append(rows[i].rounds, result)
		}
	}
	return rows, nil
}

func (b *bench) follow(ctx context.Context, c consumer, rate int, duration time.Duration) (liveRound, error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	topic := fmt.Sprint("live", time.Now().UnixNano())
	skein, err := client.New(client.Config{Servers: strings.Split(b.servers[threeBrokers].address, ",")})
	if err != nil {
		return liveRound{}, err
	}
	defer skein.Close()
	producer, err := prepareLiveTopic(ctx, skein, topic)
	if err != nil {
		return liveRound{}, err
	}

	cmd, output, err := b.startLiveConsumer(ctx, c, topic)
	if err != nil {
		return liveRound{}, err
	}
	defer func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}()
	calls := json.NewDecoder(bufio.NewReader(output))
	for seen := 0; seen < livePartitions; {
		var numbers []int
		if err := calls.Decode(&numbers); err != nil {
			return liveRound{}, fmt.Errorf("wait for the consumer: %w", err)
		}
		seen += len(numbers)
	}

	began := time.Now()
	collected := make(chan []liveCall, 1)
	go func() { collected <- readCalls(calls, began) }()
	if err := produceLive(ctx, producer, topic, rate, began, duration); err != nil {
		return liveRound{}, err
	}
	peakMiB, err := peakMemory(cmd.Process.Pid)
	if err != nil {
		return liveRound{}, err
	}
	cancel()
	result, err := summarize(<-collected, rate, duration)
	result.peakMiB = peakMiB
	return result, err
}

// prepareLiveTopic creates a topic with a warm-up record in each partition, and returns a producer.
func prepareLiveTopic(ctx context.Context, skein *client.Client, topic string) (*client.Producer, error) {
	err := skein.DeclareTopic(ctx, topic, client.TopicSettings{Partitions: livePartitions})
	if err != nil {
		return nil, err
	}
	producer, err := skein.Producer(client.ProducerConfig{Manual: true, Compression: client.None}) // KafkaJS lacks zstd
	if err != nil {
		return nil, err
	}
	var records []client.Record
	for partition := range livePartitions {
		records = append(records, newLiveRecord(topic, partition, warmUp))
	}
	_, err = producer.Send(ctx, records...)
	return producer, err
}

func newLiveRecord(topic string, partition, n int) client.Record {
	value, _ := json.Marshal(liveRecord{N: n, Pad: strings.Repeat("x", 80)}) // it always encodes
	return client.Record{Topic: topic, Partition: int32(partition), Value: value}
}

func (b *bench) startLiveConsumer(ctx context.Context, c consumer, topic string) (*exec.Cmd, io.Reader, error) {
	address := b.servers[threeBrokers].addressFor(c)
	var cmd *exec.Cmd
	if language, isScript := languages[c.language]; isScript {
		cmd = b.command(ctx, language.interpreter, "live"+language.extension, c.library, address, topic)
	} else {
		self, err := os.Executable()
		if err != nil {
			return nil, nil, err
		}
		cmd = b.command(ctx, self, goConsumerCommand, address, topic)
	}
	cmd.Stderr = os.Stderr
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	return cmd, output, cmd.Start()
}

// readCalls returns when the consumer has ended.
func readCalls(output *json.Decoder, began time.Time) (calls []liveCall) {
	for {
		var numbers []int
		if output.Decode(&numbers) != nil {
			return calls
		}
		calls = append(calls, liveCall{time.Since(began), numbers})
	}
}

// produceLive sends record n at n/rate seconds, to the partitions in turn.
func produceLive(ctx context.Context, p *client.Producer, topic string, rate int, began time.Time, duration time.Duration) error {
	failed := make(chan error, 1)
	done := func(_ client.Receipt, err error) {
		if err == nil {
			return
		}
		select {
		case failed <- err:
		default:
		}
	}
	for n := 0; time.Since(began) < duration; time.Sleep(liveTick) {
		for due := int(time.Since(began).Seconds() * float64(rate)); n <= due; n++ {
			err := p.SendAsync(ctx, newLiveRecord(topic, n%livePartitions, n), done)
			if err != nil {
				return err
			}
		}
	}
	err := p.Close(ctx)
	if len(failed) > 0 {
		return <-failed
	}
	return err
}

// peakMemory returns the largest resident set of a running process. Its rusage would include its parent's.
func peakMemory(pid int) (mib float64, _ error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	m := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)
	if m == nil {
		return 0, errors.New("the consumer has exited")
	}
	kib, err := strconv.ParseFloat(string(m[1]), 64)
	return kib / 1024, err
}

// summarize leaves the first half of a run to the consumer for reaching its steady state.
func summarize(calls []liveCall, rate int, duration time.Duration) (liveRound, error) {
	handled := map[int]bool{}
	var lateCalls, lateRecords float64
	for _, call := range calls {
		if call.ended > duration {
			break
		}
		for _, n := range call.numbers {
			if handled[n] {
				return liveRound{}, fmt.Errorf("record %d was repeated", n)
			}
			handled[n] = true
		}
		if call.ended > duration/2 {
			lateCalls++
			lateRecords += float64(len(call.numbers))
		}
	}
	oldest := 0
	for handled[oldest] {
		oldest++
	}
	return liveRound{
		rate:       lateRecords / (duration / 2).Seconds(),
		batch:      lateRecords / max(lateCalls, 1),
		ageSeconds: max(duration.Seconds()-float64(oldest)/float64(rate), 0),
	}, nil
}

// liveTable renders rows in Markdown.
func liveTable(rows []liveRow) string {
	var b strings.Builder
	b.WriteString("| Produced/s | Language | Library | Handled/s | Mean batch | Oldest unhandled, s | Peak MiB |\n")
	b.WriteString("|--:|---|---|--:|--:|--:|--:|\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "| %d | %s | %s", r.offered, r.language, r.library)
		fmt.Fprintf(&b, " | %.0f", median(r.rounds, func(one liveRound) float64 { return one.rate }))
		fmt.Fprintf(&b, " | %.1f", median(r.rounds, func(one liveRound) float64 { return one.batch }))
		fmt.Fprintf(&b, " | %.1f", median(r.rounds, func(one liveRound) float64 { return one.ageSeconds }))
		fmt.Fprintf(&b, " | %.0f |\n", median(r.rounds, func(one liveRound) float64 { return one.peakMiB }))
	}
	return b.String()
}
