//go:build ecosystem

package ecosystem

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// keys is the number of keys in each pipe, enough to reach every partition.
const keys = 25

type record struct{ key, value string }

// pipe feeds records to a tool, and checks that its output topic receives all of them, unchanged and
// in order for each key.
type pipe struct {
	tool        *harness.Process
	decode      func(*kgo.Record) record
	exactlyOnce bool // otherwise the tool may repeat records

	t        *testing.T
	send     func([]record)
	output   string
	consumer *kgo.Client

	sent                       map[string][]string // values by key
	next                       map[string]int      // by key, the index in sent of the next value to arrive
	total, unseen, redelivered int
}

// newPipe returns a pipe whose tool is yet to be set. The output topic need not exist.
func (c *cluster) newPipe(send func([]record), output string) *pipe {
	return &pipe{
		t: c.t, send: send, output: output, consumer: client(c.t, c.bootstrap, kgo.ConsumeTopics(output), kgo.FetchIsolationLevel(kgo.ReadCommitted())),
		decode: func(r *kgo.Record) record { return record{string(r.Key), string(r.Value)} },
		sent:   map[string][]string{}, next: map[string]int{},
	}
}

// write sends n records for each key. Values are JSON, and repetitive so that producers compress them.
func (p *pipe) write(n int) {
	var records []record
	for i := range n * keys {
		key := fmt.Sprint("key-", i%keys)
		value := fmt.Sprintf(`{"for":%q,"sequence":%d,"text":%q}`, key, len(p.sent[key]), strings.Repeat(p.output, 20))
		p.sent[key] = append(p.sent[key], value)
		records = append(records, record{key, value})
	}
	p.total += len(records)
	p.unseen += len(records)
	p.send(records)
}

// await waits until the output topic has every record that was sent.
func (p *pipe) await() {
	p.t.Helper()
	defer func() {
		if p.unseen > 0 {
			p.t.Logf("%s lacks %d of %d records", p.output, p.unseen, p.total)
		}
	}()
	p.tool.Await("all records are in "+p.output, func() bool {
		ctx, cancel := context.WithTimeout(p.t.Context(), time.Second)
		defer cancel()
		fetches := p.consumer.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) {
			// The client recovers from other errors, which a missing topic or broker causes.
			if _, truncated := errors.AsType[*kgo.ErrDataLoss](err); truncated {
				p.t.Fatal(err)
			}
		})
		fetches.EachRecord(p.check)
		return p.unseen == 0
	})
}

func (p *pipe) check(fetched *kgo.Record) {
	r := p.decode(fetched)
	switch i, next := slices.Index(p.sent[r.key], r.value), p.next[r.key]; {
	case i == next:
		p.next[r.key]++
		p.unseen--
	case 0 <= i && i < next && !p.exactlyOnce:
		p.redelivered++
	default:
		p.t.Fatalf("%s/%d at offset %d: got %q, want sequence %d", p.output, fetched.Partition, fetched.Offset, r, next)
	}
}

// produceTo returns a sender that writes to a topic with an idempotent Kafka producer.
func produceTo(t *testing.T, bootstrap, topic string, codec kgo.CompressionCodec) func([]record) {
	producer := client(t, bootstrap, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec))
	return func(records []record) {
		var batch []*kgo.Record
		for _, r := range records {
			batch = append(batch, kgo.KeyStringRecord(r.key, r.value))
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		must(t, producer.ProduceSync(ctx, batch...).FirstErr())
	}
}
