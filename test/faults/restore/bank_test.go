//go:build kafka

package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The bank has two topics of orders, each with a group of the same name. For each order, its group
// writes a debit and a credit to the ledger, in one transaction with its offset. A consistent state
// therefore has postings for exactly the orders below the committed offsets.
const (
	viaKafka, viaHTTP = "orders-kafka", "orders-http"
	ledger            = "ledger"
	orderPartitions   = 2
	ledgerPartitions  = 4
)

type order struct{ ID, From, To, Amount int }

type posting struct{ Order, Account, Amount int }

func (o order) postings() []posting {
	return []posting{{o.ID, o.From, -o.Amount}, {o.ID, o.To, o.Amount}}
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // numbers always encode
	return text
}

func decode[T any](c cluster, text []byte) (v T) {
	if err := json.Unmarshal(text, &v); err != nil {
		c.t.Errorf("record %s: %v", text, err)
	}
	return v
}

type location struct {
	topic     string
	partition int32
	offset    int64
}

type observation struct {
	value string
	at    time.Time // when it was acknowledged or read
}

// bank runs the workload, and remembers the committed records that it has seen.
type bank struct {
	cluster
	kafkaCommits, httpCommits atomic.Int64

	mu   sync.Mutex
	seen map[location]observation

	cancel  context.CancelFunc
	workers sync.WaitGroup
}

func (c cluster) createBank() {
	c.any().CreateTopic(c.t, viaKafka, orderPartitions, "")
	c.any().CreateTopic(c.t, viaHTTP, orderPartitions, "")
	c.any().CreateTopic(c.t, ledger, ledgerPartitions, "")
}

// openBank starts the workload, whose orders are numbered from firstID.
func (c cluster) openBank(firstID int) *bank {
	ctx, cancel := context.WithCancel(c.t.Context())
	b := &bank{cluster: c, seen: map[location]observation{}, cancel: cancel}
	c.t.Cleanup(b.close)
	producer, auditor := c.kafkaClient(), c.kafkaClient(kgo.ConsumeTopics(ledger), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	session, err := kgo.NewGroupTransactSession(c.kafka(
		kgo.WithContext(ctx), kgo.TransactionalID("teller"), kgo.ConsumerGroup(viaKafka), kgo.ConsumeTopics(viaKafka),
	)...)
	must(c.t, err)
	b.workers.Go(func() { b.placeOrders(ctx, producer, firstID) })
	b.workers.Go(func() { b.postWithKafka(ctx, session) })
	b.workers.Go(func() { b.postWithHTTP(ctx, c.any()) })
	b.workers.Go(func() {
		for ctx.Err() == nil {
			auditor.PollFetches(ctx).EachRecord(b.observe)
		}
	})
	return b
}

func (b *bank) close() {
	b.cancel()
	b.workers.Wait()
}

// awaitCommits waits until both groups have committed some more transactions.
func (b *bank) awaitCommits() {
	kafka, http := b.kafkaCommits.Load(), b.httpCommits.Load()
	harness.Eventually(b.t, timeout, "more transactions", func() bool { return b.kafkaCommits.Load() > kafka+3 && b.httpCommits.Load() > http+3 })
}

func (b *bank) observe(r *kgo.Record) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.seen[location{r.Topic, r.Partition, r.Offset}] = observation{string(r.Value), time.Now()}
}

func (b *bank) observations() map[location]observation {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.seen)
}

func (b *bank) placeOrders(ctx context.Context, producer *kgo.Client, id int) {
	for r := rand.New(rand.NewPCG(1, 1)); wait.Sleep(ctx, 4*time.Millisecond); id++ {
		o := order{ID: id, From: r.IntN(20), To: r.IntN(20), Amount: 1 + r.IntN(1000)}
		producer.Produce(ctx, &kgo.Record{Topic: []string{viaKafka, viaHTTP}[id%2], Key: encode(id), Value: encode(o)}, func(r *kgo.Record, err error) {
			if err == nil {
				b.observe(r)
			}
		})
	}
}

// postWithKafka aborts every fourth transaction, and then reads its orders again.
func (b *bank) postWithKafka(ctx context.Context, session *kgo.GroupTransactSession) {
	defer session.Close()
	for round := 1; ctx.Err() == nil; round++ {
		orders := session.PollFetches(ctx).Records()
		if len(orders) == 0 || session.Begin() != nil {
			continue
		}
		var postings []*kgo.Record
		for _, r := range orders {
			for _, p := range decode[order](b.cluster, r.Value).postings() {
				postings = append(postings, &kgo.Record{Topic: ledger, Key: encode(p.Account), Value: encode(p)})
			}
		}
		written := make(chan error, 1)
		go func() { written <- session.ProduceSync(ctx, postings...).FirstErr() }() // an idempotent request outlives its context
		select {
		case err := <-written:
			if committed, _ := session.End(ctx, kgo.TransactionEndTry(err == nil && round%4 != 0)); committed {
				b.kafkaCommits.Add(1)
			}
		case <-ctx.Done():
		}
	}
}

func (b *bank) postWithHTTP(ctx context.Context, broker *harness.Broker) {
	const member = "?consumerId=teller"
	for ctx.Err() == nil {
		polled, pollID, err := broker.Poll("teller", "wait=100ms&ack=none")
		if err != nil && wait.Sleep(ctx, 20*time.Millisecond) {
			_, _ = broker.Do("PUT", harness.AdminPort, "/v1/consumer/register"+member+"&group="+viaHTTP+"&topic="+viaHTTP, nil)
		}
		var body []byte
		for _, r := range polled {
			for _, p := range decode[order](b.cluster, r.Value).postings() {
				body = fmt.Appendf(body, `{"topic":%q,"key":"%d","value":%s}`+"\n", ledger, p.Account, encode(p))
			}
		}
		if body != nil {
			if r, err := broker.Do("POST", harness.AdminPort, "/v1/transactions"+member+"&ack="+pollID, body); err == nil && r.Status == http.StatusOK {
				b.httpCommits.Add(1)
			}
		}
	}
}

// books are the records of the bank, by topic and partition.
type books map[string][][]harness.Record

// audit checks that the ledger has the postings of exactly the orders below the committed offsets.
func (c cluster) audit() (_ books, problem string) {
	t, b := c.t, c.any()
	all := books{viaKafka: b.ReadAll(t, viaKafka, orderPartitions), viaHTTP: b.ReadAll(t, viaHTTP, orderPartitions), ledger: b.ReadAll(t, ledger, ledgerPartitions)}
	committed := map[location]int64{}
	client, err := kgo.NewClient(c.kafka()...)
	must(t, err)
	defer client.Close()
	offsets, err := kadm.NewClient(client).FetchOffsets(t.Context(), viaKafka)
	must(t, err)
	offsets.Each(func(o kadm.OffsetResponse) { committed[location{topic: o.Topic, partition: o.Partition}] = o.At })
	var group topology.GroupDetail
	b.MustJSON(t, &group, "GET", harness.AdminPort, "/v1/groups/"+viaHTTP, "")
	for _, p := range group.Partitions {
		if p.Committed != nil {
			committed[location{topic: p.Topic, partition: int32(p.Partition)}] = int64(*p.Committed)
		}
	}

	missing, balances := map[posting]int{}, map[int]int{}
	for _, topic := range []string{viaKafka, viaHTTP} {
		for p, records := range all[topic] {
			end := committed[location{topic: topic, partition: int32(p)}]
			if end == 0 {
				return all, fmt.Sprintf("no committed offset on %s/%d", topic, p)
			}
			for _, r := range records {
				for _, p := range decode[order](c, r.Value).postings() {
					if r.Offset < end {
						missing[p]++
						balances[p.Account] += p.Amount
					}
				}
			}
		}
	}
	for _, r := range slices.Concat(all[ledger]...) {
		p := decode[posting](c, r.Value)
		missing[p]--
		balances[p.Account] -= p.Amount
	}
	maps.DeleteFunc(missing, func(_ posting, n int) bool { return n == 0 })
	maps.DeleteFunc(balances, func(_, n int) bool { return n == 0 })
	if len(missing) > 0 {
		problem = fmt.Sprintf("accounts are off by %v; missing (1) and surplus (-1) postings: %.500s", balances, strings.TrimPrefix(fmt.Sprint(missing), "map"))
	}
	return all, problem
}

// compare checks that the books have each observed record at its offset, unless it is newer than the
// cut. It returns how many newer ones they lack.
func (all books) compare(c cluster, seen map[location]observation, cut time.Time) (lost int) {
	restored := map[location]string{}
	for topic, partitions := range all {
		for p, records := range partitions {
			for _, r := range records {
				restored[location{topic, int32(p), r.Offset}] = string(r.Value)
			}
		}
	}
	for at, o := range seen {
		if value, ok := restored[at]; !ok && !o.at.Before(cut) {
			lost++
		} else if value != o.value {
			c.t.Fatalf("%+v is %q, but was %q at %s before the cut", at, value, o.value, cut.Sub(o.at))
		}
	}
	return lost
}
