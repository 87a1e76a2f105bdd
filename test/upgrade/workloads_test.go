//go:build cluster

package upgrade

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// workload uses the features of one level while brokers change releases.
type workload interface {
	// step checks that the features work after a broker was restarted.
	step(t *testing.T, restarted *harness.Broker)
	// finish stops the workload and checks everything that it stored.
	finish(t *testing.T)
}

// accountChanges adds a user and an ACL and changes a password through each restarted broker, so
// that both releases write accounts that the other reads.
type accountChanges struct {
	c     *harness.Cluster
	steps int
}

func startAccountChanges(t *testing.T, c *harness.Cluster) *accountChanges {
	a := &accountChanges{c: c}
	a.step(t, c.Broker(0))
	return a
}

func (a *accountChanges) step(t *testing.T, b *harness.Broker) {
	t.Helper()
	a.steps++
	user := fmt.Sprint("user", a.steps)
	addUser(t, b, user, "constant", `{"principal":"`+user+`","resource":"topic","name":"events","operation":"read"}`)
	b.Must(t, 204, "PUT", port, "/v1/users/rotating", fmt.Sprintf(`{"password":"password%d"}`, a.steps))
	a.wantStatus(t, 200, "GET", user, "constant")
	a.wantStatus(t, 403, "GET", "rotating", fmt.Sprint("password", a.steps))
	a.wantStatus(t, 401, "GET", "rotating", fmt.Sprint("password", a.steps-1))
}

func (a *accountChanges) finish(t *testing.T) {
	for i := range a.steps {
		a.wantStatus(t, 200, "GET", fmt.Sprint("user", i+1), "constant")
		a.wantStatus(t, 403, "DELETE", fmt.Sprint("user", i+1), "constant")
	}
}

// wantStatus waits until every broker responds with status to a request for the topic "events".
func (a *accountChanges) wantStatus(t *testing.T, status int, method, user, password string) {
	t.Helper()
	login := "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
	for _, b := range a.c.Live() {
		harness.Eventually(t, settle, fmt.Sprintf("%s by %s:%s gets %d from %s", method, user, password, status, b.Host), func() bool {
			r, err := b.Do(method, port, "/v1/topics/events", nil, "Authorization", login)
			return err == nil && r.Status == status
		})
	}
}

func addUser(t *testing.T, b *harness.Broker, name, password, acls string) {
	t.Helper()
	b.Must(t, 204, "PUT", port, "/v1/users/"+name, `{"password":"`+password+`"}`)
	b.Must(t, 204, "POST", port, "/v1/acls", `{"acls":[`+acls+`]}`)
}

// kafkaLoad runs an idempotent producer and a group of two consumers, as a user with ACLs. Record n
// goes to partition n mod kafkaPartitions of the topic "journal", and updates or deletes a key of
// the compacted topic "table".
type kafkaLoad struct {
	c     *harness.Cluster
	admin *kadm.Client
	stop  func() // waits for the producer

	produced atomic.Int64      // acknowledged in both topics
	table    map[string]string // the expected contents; owned by the producer until stop

	mu       sync.Mutex
	consumed map[string]bool // values
}

const (
	kafkaPartitions = 6
	kafkaGroup      = "auditors"
	tableKeys       = 30
)

func startKafkaLoad(t *testing.T, c *harness.Cluster, security *harness.Security) *kafkaLoad {
	acl := func(resource, name, operation string) string {
		return fmt.Sprintf(`{"principal":"app","resource":%q,"name":%q,"operation":%q}`, resource, name, operation)
	}
	addUser(t, c.Broker(0), "app", "app-password", acl("topic", "journal", "write")+","+acl("topic", "table", "write")+","+
		acl("topic", "journal", "read")+","+acl("group", kafkaGroup, "read"))
	connect := func(user, password string, opts ...kgo.Opt) *kgo.Client {
		var seeds []string
		for _, b := range c.Live() {
			seeds = append(seeds, b.Addr(harness.KafkaPort))
		}
		// Release 0.2.0 closes a connection in its handshake in a way that franz-go does not retry.
		opts = append(opts, kgo.AlwaysRetryEOF())
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(100*time.Millisecond),
			kgo.DialTLSConfig(security.ClientTLS(t, "")), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))...)
		mustAll(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	k := &kafkaLoad{c: c, admin: kadm.NewClient(connect("admin", security.AdminPassword)), table: map[string]string{}, consumed: map[string]bool{}}
	_, err := k.admin.CreateTopic(t.Context(), kafkaPartitions, -1, nil, "journal")
	_, tableErr := k.admin.CreateTopic(t.Context(), kafkaPartitions, -1, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("1000"), "delete.retention.ms": new("1000"),
	}, "table")
	mustAll(t, err, tableErr)

	var consumers, producer sync.WaitGroup
	for range 2 {
		cl := connect("app", "app-password", kgo.ConsumerGroup(kafkaGroup), kgo.ConsumeTopics("journal"),
			kgo.AutoCommitInterval(200*time.Millisecond), kgo.HeartbeatInterval(500*time.Millisecond))
		consumers.Go(func() { k.consume(t.Context(), cl) })
	}
	cl := connect("app", "app-password", kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	running, cancel := context.WithCancel(t.Context())
	producer.Go(func() { k.produce(running, t, cl) })
	k.stop = func() { cancel(); producer.Wait() }
	t.Cleanup(func() { k.stop(); consumers.Wait() })
	return k
}

func (k *kafkaLoad) produce(running context.Context, t *testing.T, cl *kgo.Client) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for n := 0; running.Err() == nil; n++ {
		partition, key := int32(n%kafkaPartitions), fmt.Sprint("k", n%tableKeys)
		entry := &kgo.Record{Topic: "journal", Partition: partition, Value: []byte(strconv.Itoa(n))}
		update := &kgo.Record{Topic: "table", Partition: partition, Key: []byte(key), Value: entry.Value}
		if k.table[strconv.Quote(key)] = string(entry.Value); n%7 == 0 {
			update.Value = nil
			delete(k.table, strconv.Quote(key))
		}
		if err := cl.ProduceSync(t.Context(), entry, update).FirstErr(); err != nil {
			if t.Context().Err() == nil {
				t.Errorf("produce record %d: %v", n, err)
			}
			return
		}
		k.produced.Add(1)
		<-tick.C
	}
}

func (k *kafkaLoad) consume(ctx context.Context, cl *kgo.Client) {
	for ctx.Err() == nil {
		poll, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // the next poll marks records for commit
		records := cl.PollFetches(poll).Records()
		cancel()
		k.mu.Lock()
		for _, r := range records {
			k.consumed[string(r.Value)] = true
		}
		k.mu.Unlock()
	}
}

func (k *kafkaLoad) step(t *testing.T, _ *harness.Broker) {
	t.Helper()
	k.awaitCommits(t, k.produced.Load()+kafkaPartitions)
}

// awaitCommits waits until the group has committed at least n records.
func (k *kafkaLoad) awaitCommits(t *testing.T, n int64) {
	t.Helper()
	harness.Eventually(t, settle, fmt.Sprintf("the Kafka group commits %d records", n), func() bool {
		offsets, err := k.admin.FetchOffsets(t.Context(), kafkaGroup)
		var sum int64
		offsets.Each(func(o kadm.OffsetResponse) { sum += o.At })
		return err == nil && sum >= n
	})
}

func (k *kafkaLoad) finish(t *testing.T) {
	k.awaitCommits(t, 4*tableKeys) // enough updates for compaction to remove most
	k.stop()
	produced := int(k.produced.Load())
	k.awaitCommits(t, int64(produced))
	k.mu.Lock()
	if len(k.consumed) != produced {
		t.Errorf("the Kafka group received %d of %d records", len(k.consumed), produced)
	}
	k.mu.Unlock()

	for _, b := range k.c.Live() {
		k.c.WaitAlike(t, "journal")
		stored := 0
		for p, records := range b.ReadAll(t, "journal", kafkaPartitions) {
			for i, r := range records {
				if want := strconv.Itoa(i*kafkaPartitions + p); string(r.Value) != want {
					t.Fatalf("%s has %s at journal/%d@%d, want %s", b.Host, r.Value, p, r.Offset, want)
				}
			}
			stored += len(records)
		}
		if stored != produced {
			t.Errorf("%s has %d records in journal, want %d", b.Host, stored, produced)
		}

		k.c.WaitAlike(t, "table")
		var records []harness.Record
		harness.Eventually(t, settle, b.Host+" has compacted the table", func() bool {
			records = slices.Concat(b.ReadAll(t, "table", kafkaPartitions)...)
			return len(records) < produced/2
		})
		table := map[string]string{}
		for _, r := range records {
			if table[string(r.Key)] = string(r.Value); string(r.Value) == "null" {
				delete(table, string(r.Key))
			}
		}
		if !maps.Equal(table, k.table) {
			t.Errorf("%s has the table %v, want %v", b.Host, table, k.table)
		}
	}
	t.Logf("%d Kafka records acknowledged", produced)
}
