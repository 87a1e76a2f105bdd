//go:build integration || cluster

package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// backedUp is a broker that takes ten cuts a second.
type backedUp struct {
	*nodetest.Broker
	t     *testing.T
	store *storetest.Memory
}

func start(t *testing.T, flags ...string) backedUp {
	t.Parallel()
	store := storetest.NewMemory()
	return backedUp{nodetest.StartWithStore(t, store, append(flags, "--backup-interval=100ms")...), t, store}
}

func (b backedUp) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b backedUp) kafka(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.KafkaAddr), kgo.ProducerLinger(0))...)
	b.must(err)
	b.t.Cleanup(c.Close)
	return c
}

// next waits for a consistent cut that begins after now.
func (b backedUp) next() *cut.Cut {
	b.t.Helper()
	var newest cut.Info
	since := time.Now()
	nodetest.Await(b.t, "a cut", func() bool {
		cuts, err := cut.List(b.t.Context(), b.store)
		b.must(err)
		newest, _ = cut.Select(cuts, time.Time{})
		return newest.Time.After(since)
	})
	c, err := cut.Load(b.t.Context(), b.store, newest.Key)
	b.must(err)
	return c
}

// values returns the values of a topic's first partition in a cut.
func (b backedUp) values(c *cut.Cut, topic string) (values []string) {
	b.t.Helper()
	for _, t := range c.Document.Topics {
		if t.Name == topic {
			b.must(cut.Read(b.t.Context(), b.store, c.Log(topology.LogID{Topic: uuid.MustParse(t.ID)}), 0, func(_ recordbatch.Header, batch []byte) error {
				records, err := new(recordbatch.Decoder).Decode(batch)
				for _, r := range records {
					values = append(values, string(r.Value))
				}
				return err
			}))
		}
	}
	return values
}

func (b backedUp) get(path string) string {
	resp, err := http.Get(b.URL + path)
	b.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	b.must(err)
	return string(text)
}

func TestCutHasTopicsAndGroups(t *testing.T) {
	b := start(t)
	b.Do("POST /v1/topics", `{"name":"t","partitions":1,"config":{"retentionMs":3600000}}`, nil)
	b.Create("empty", 2)
	b.Add("t", 0, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")}, client.Record{Value: []byte("3")})
	b.Do("PATCH /v1/groups/native/config", `{"maxDeliveries":3}`, nil)
	b.Join("native", "c1", "t")
	var poll struct{ PollID string }
	b.Do("POST /v1/consumer/poll?consumerId=c1&format=json&wait=20s", "", &poll)
	b.Do("POST /v1/consumer/nack?consumerId=c1", `{"records":[{"topic":"t","partition":0,"offset":0}],"delay":"1h","reason":"why"}`, nil)
	b.Do("POST /v1/consumer/commit?consumerId=c1&ack="+poll.PollID, "", nil)
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "t", At: 2, LeaderEpoch: -1, Metadata: "note"})
	b.must(kadm.NewClient(b.kafka()).CommitAllOffsets(t.Context(), "kafka", offsets))

	c := b.next()
	doc := c.Document
	if got := b.values(c, "t"); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("values = %q", got)
	}
	if len(doc.Topics) != 2 || doc.Topics[0].Partitions != 2 || *doc.Topics[1].Config.RetentionMS != 3600000 || len(doc.Groups) != 2 {
		t.Fatalf("document = %+v", doc)
	}
	if g := doc.Groups[0]; !g.Kafka || fmt.Sprint(g.Offsets) != fmt.Sprint([]manifest.Offset{{Topic: "t", Offset: 2, Metadata: "note"}}) {
		t.Errorf("Kafka group = %+v", g)
	}
	g := doc.Groups[1]
	settings, _ := json.Marshal(g.Settings)
	if o := g.Offsets[0]; g.Kafka || string(settings) != `{"maxDeliveries":3}` || int(o.Offset) != b.Committed("native", "t", 0) ||
		o.Offset == 0 || len(o.Retries) != 1 || o.Retries[0].Reason != "why" {
		t.Errorf("native group = %+v with %s", g, settings)
	}

	b.Do("POST /v1/consumer/goodbye?consumerId=c1", "", nil) // a member would begin to consume the new topic
	b.Do("DELETE /v1/topics/t", "", nil)
	b.Create("t", 1)
	if after := b.next(); len(after.Logs) > 0 || len(after.Document.Groups) != 1 || len(after.Document.Groups[0].Offsets) > 0 {
		t.Errorf("the new topic has inherited %+v and %+v", after.Logs, after.Document.Groups)
	}
}

func TestCutHasAccounts(t *testing.T) {
	file := t.TempDir() + "/password"
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	b := start(t, "--auth=required", "--admin-password-file="+file)
	b.URL = strings.Replace(b.URL, "//", "//admin:secret@", 1)
	b.Do("PUT /v1/users/ann", `{"password":"plain-password"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"t","operation":"read"}]}`, nil)
	a := b.next().Document.Accounts
	if user := string(a.Users["ann"]); user == "" || strings.Contains(user, "plain-password") || len(a.ACLs) != 1 {
		t.Errorf("accounts = %s", a.Users)
	}
}

// Each transaction writes its number to two topics, so a cut must have the same values in both (A12).
func TestCutsHaveWholeTransactions(t *testing.T) {
	b := start(t)
	for _, topic := range []string{"kafka-a", "kafka-b", "http-a", "http-b"} {
		b.Create(topic, 1)
	}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for worker := range 3 {
		c := b.kafka(kgo.TransactionalID(fmt.Sprint(worker)))
		load.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				commit := i%3 > 0
				value := fmt.Appendf(nil, "%v-%d-%d", commit, worker, i)
				_ = c.BeginTransaction() // the produce fails too
				err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "kafka-a", Value: value}, &kgo.Record{Topic: "kafka-b", Value: value}).FirstErr()
				if err == nil {
					err = c.EndTransaction(t.Context(), kgo.TransactionEndTry(commit))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
		load.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				body := fmt.Sprintf(`{"topic":"http-a","value":"%d-%d"} {"topic":"http-b","value":"%[1]d-%d"}`, worker, i)
				if resp, err := http.Post(b.URL+"/v1/transactions", "application/json", strings.NewReader(body)); err == nil {
					_, _ = io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
			}
		})
	}
	for checked := 0; checked < 16 && !t.Failed(); {
		c := b.next()
		for _, kind := range []string{"kafka", "http"} {
			first, second := b.values(c, kind+"-a"), b.values(c, kind+"-b")
			slices.Sort(first)
			if slices.Sort(second); !slices.Equal(first, second) || len(first) > 0 && strings.HasPrefix(first[0], "false") {
				t.Fatalf("the cut has %d and %d %s records, beginning with %q", len(first), len(second), kind, first[:min(1, len(first))])
			}
			checked += min(1, len(first))
		}
	}
}

func TestHangingStoreDelaysOnlyCuts(t *testing.T) {
	b := start(t)
	b.Create("t", 1)
	b.next()
	if page := b.get("/ui/cluster/backups"); !strings.Contains(page, "every 100ms, kept for ") || strings.Contains(page, "Unreachable") {
		t.Errorf("console: %s", page)
	}
	hanging := make(chan struct{})
	hang := sync.OnceFunc(func() { close(hanging) })
	b.store.SetFaults(func(_ storetest.Op, key string) storetest.Fault {
		if strings.HasPrefix(key, "packs/") {
			hang()
		}
		if strings.HasPrefix(key, "cuts/") {
			return storetest.None
		}
		return storetest.Hang
	})
	b.Add("t", 0, client.Record{Value: []byte("0")})
	<-hanging

	b.Add("t", 0, client.Record{Value: []byte("1")})
	b.Do("POST /v1/transactions", `{"topic":"t","value":2}`, nil)
	c := b.kafka(kgo.TransactionalID("x"))
	b.must(c.BeginTransaction())
	b.must(c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("3")}).FirstErr())
	b.must(c.EndTransaction(t.Context(), kgo.TryCommit))

	b.store.SetFaults(func(storetest.Op, string) storetest.Fault { return storetest.Fail })
	nodetest.Await(t, "the error in the console", func() bool { return strings.Contains(b.get("/ui/cluster/backups"), storetest.ErrInjected.Error()) })
	b.store.SetFaults(nil)
	if got := b.values(b.next(), "t"); !slices.Equal(got, []string{"0", "1", "2", "3"}) {
		t.Errorf("values = %q", got)
	}
}

func TestConsoleWithoutAStore(t *testing.T) {
	t.Parallel()
	if page := (backedUp{nodetest.Start(t), t, nil}).get("/ui/cluster/backups"); !strings.Contains(page, "No object store") {
		t.Errorf("console: %s", page)
	}
}
