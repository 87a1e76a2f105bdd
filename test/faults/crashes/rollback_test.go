//go:build faults

package crashes

import (
	"encoding/base64"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/test/harness"
)

var rollbackKills = flag.Int("rollback-kills", 5, "how often TestKillRollsNothingBack kills")

const adminPassword = "the administrator's password"

var asAdmin = []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:"+adminPassword))}

// TestKillRollsNothingBack changes every kind of replicated state on a single broker, kills it as
// soon as the changes are acknowledged, and expects all of them after the restart. The checkpointed
// high watermarks are then behind the logs. The wide topic slows the opening of the new generation,
// which gives a service time to load its state too early.
func TestKillRollsNothingBack(t *testing.T) {
	t.Parallel()
	rng, _ := random(t)
	passwordFile := filepath.Join(t.TempDir(), "password")
	noError(t, os.WriteFile(passwordFile, []byte(adminPassword), 0o600))
	o := harness.Options{Dir: t.TempDir(), Host: harness.FreeHost(t), Env: map[string]string{
		"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_AUTH": "optional", "SKEIN_ADMIN_PASSWORD_FILE": passwordFile,
		"SKEIN_LEASE": "100ms", "SKEIN_HEARTBEAT_INTERVAL": "20ms", // each start waits for the previous lease
	}}
	states := []durableState{&kafkaCommits{}, &nativeCommits{}, &schemaIDs{}, &users{}, &topicNames{}, &httpTransactions{}, &kafkaTransactions{epoch: -1}}
	for round := 0; round <= *rollbackKills && !t.Failed(); round++ {
		t.Run(strconv.Itoa(round), func(t *testing.T) { // its cleanup kills the broker
			b := startKafkaBroker(t, o)
			if round == 0 {
				b.createTopics(t)
			}
			rng.Shuffle(len(states), func(i, j int) { states[i], states[j] = states[j], states[i] })
			for _, s := range states {
				if round > 0 {
					s.check(t, b, round-1)
				}
			}
			for _, s := range states {
				s.change(t, b, round)
			}
			b.Kill()
		})
	}
}

// durableState is one kind of state. check expects the result of change in the same round.
type durableState interface {
	change(t *testing.T, b kafkaBroker, round int)
	check(t *testing.T, b kafkaBroker, round int)
}

type kafkaBroker struct {
	*harness.Broker
	kafka *kgo.Client
}

func startKafkaBroker(t *testing.T, o harness.Options) kafkaBroker {
	b := kafkaBroker{Broker: harness.Start(t, o)}
	b.kafka = b.connect(t)
	return b
}

func (b kafkaBroker) connect(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.DisableClientMetrics())...)
	noError(t, err)
	t.Cleanup(c.Close)
	return c
}

func (b kafkaBroker) createTopics(t *testing.T) {
	const partitions = 1000
	b.CreateTopic(t, "wide", partitions, "")
	for _, name := range []string{"consumed", "http", "kafka"} {
		b.CreateTopic(t, name, 1, "")
	}
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "wide", Partition: p, Value: []byte("0")})
	}
	noError(t, b.kafka.ProduceSync(t.Context(), records...).FirstErr())
}

// wantRounds expects one record for each round up to last in a topic of one partition.
func (b kafkaBroker) wantRounds(t *testing.T, topic string, last int) {
	t.Helper()
	var got []string
	harness.Eventually(t, 30*time.Second, "the transaction in "+topic+" is readable", func() bool { // markers follow the commit
		records, _, _ := b.ReadPartition(t, topic, 0, 0)
		got = got[:0]
		for _, r := range records {
			got = append(got, string(r.Value))
		}
		return len(got) > last
	})
	for i, value := range got {
		if i > last || value != strconv.Itoa(i) {
			t.Fatalf("topic %s has %v, want 0 to %d once each", topic, got, last)
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// kafkaCommits uses enough groups to reach several coordinator partitions.
type kafkaCommits struct{}

var kafkaGroups = strings.Fields("a b c d e f g h")

func (kafkaCommits) change(t *testing.T, b kafkaBroker, round int) {
	for _, group := range kafkaGroups {
		var offsets kadm.Offsets
		offsets.AddOffset("wide", 0, int64(round+1), -1)
		noError(t, kadm.NewClient(b.kafka).CommitAllOffsets(t.Context(), group, offsets))
	}
}

func (kafkaCommits) check(t *testing.T, b kafkaBroker, round int) {
	for group, r := range kadm.NewClient(b.kafka).FetchManyOffsets(t.Context(), kafkaGroups...) {
		noError(t, r.Err)
		if got, _ := r.Fetched.Lookup("wide", 0); got.At != int64(round+1) {
			t.Errorf("Kafka group %s has offset %d, want %d", group, got.At, round+1)
		}
	}
}

type nativeCommits struct{}

func (nativeCommits) change(t *testing.T, b kafkaBroker, round int) {
	b.MustProduce(t, "consumed", "key", strconv.Itoa(round))
	b.Register(t, "member", "native", "consumed")
	records, _, err := b.Poll("member", "wait=20s")
	if err != nil || len(records) != 1 || records[0].Offset != int64(round) {
		t.Fatalf("the native group polled %v, %v; want offset %d only", records, err, round)
	}
	b.Must(t, http.StatusNoContent, "POST", harness.ConsumePort, "/v1/consumer/commit?consumerId=member", "")
}

func (nativeCommits) check(t *testing.T, b kafkaBroker, round int) {
	var group struct{ Partitions []struct{ Committed int } }
	b.MustJSON(t, &group, "GET", harness.AdminPort, "/v1/groups/native", "")
	if len(group.Partitions) != 1 || group.Partitions[0].Committed != round+1 {
		t.Errorf("the native group has the offsets %v, want %d", group.Partitions, round+1)
	}
}

// schemaIDs registers one schema in each round.
type schemaIDs struct{ lastID int }

func schemaOf(round int) string {
	return fmt.Sprintf(`{"type":"fixed","name":"Round%d","size":1}`, round)
}

func (s *schemaIDs) change(t *testing.T, b kafkaBroker, round int) {
	var registered struct{ ID int }
	b.MustJSON(t, &registered, "POST", harness.AdminPort, fmt.Sprintf("/registry/subjects/round%d/versions", round),
		fmt.Sprintf(`{"schema":%q}`, schemaOf(round)), "Content-Type", "application/json")
	if registered.ID <= s.lastID {
		t.Errorf("a new schema got id %d after id %d", registered.ID, s.lastID)
	}
	s.lastID = registered.ID
}

func (s *schemaIDs) check(t *testing.T, b kafkaBroker, round int) {
	r, err := b.Do("GET", harness.AdminPort, fmt.Sprintf("/registry/schemas/ids/%d/schema", s.lastID), nil)
	if err != nil || !strings.Contains(r.Body, fmt.Sprintf(`"Round%d"`, round)) {
		t.Errorf("schema %d is %s, %v; want %s", s.lastID, r.Body, err, schemaOf(round))
	}
}

// users replaces the user of the previous round.
type users struct{}

func (users) change(t *testing.T, b kafkaBroker, round int) {
	b.Must(t, http.StatusNoContent, "PUT", harness.AdminPort, fmt.Sprint("/v1/users/round", round), `{"password":"long enough"}`, asAdmin...)
	if round > 0 {
		b.Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, fmt.Sprint("/v1/users/round", round-1), "", asAdmin...)
	}
}

func (users) check(t *testing.T, b kafkaBroker, round int) { b.wantListed(t, "/v1/users", round) }

// topicNames replaces the topic of the previous round.
type topicNames struct{}

func (topicNames) change(t *testing.T, b kafkaBroker, round int) {
	b.CreateTopic(t, fmt.Sprint("round", round), 1, "")
	if round > 0 {
		b.Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, fmt.Sprint("/v1/topics/round", round-1), "")
	}
}

func (topicNames) check(t *testing.T, b kafkaBroker, round int) { b.wantListed(t, "/v1/topics", round) }

// wantListed expects a list to have the name of one round, and of no other.
func (b kafkaBroker) wantListed(t *testing.T, path string, round int) {
	t.Helper()
	list := b.Must(t, http.StatusOK, "GET", harness.AdminPort, path, "", asAdmin...).Body
	if !strings.Contains(list, fmt.Sprintf(`"round%d"`, round)) || strings.Count(list, `"round`) != 1 {
		t.Errorf("%s lists %s, want round%d and no other round", path, list, round)
	}
}

// httpTransactions repeats the last transaction after the kill, as a client without a response would.
type httpTransactions struct{}

func (httpTransactions) send(t *testing.T, b kafkaBroker, round int) harness.Response {
	body := fmt.Sprintf(`{"topic":"http","value":%d} {"topic":"wide","value":%[1]d}`, round)
	return b.Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/transactions", body, "Idempotency-Key", strconv.Itoa(round))
}

func (h httpTransactions) change(t *testing.T, b kafkaBroker, round int) { h.send(t, b, round) }

func (h httpTransactions) check(t *testing.T, b kafkaBroker, round int) {
	if h.send(t, b, round).Header.Get("Skein-Duplicate") == "" {
		t.Errorf("the repetition of HTTP transaction %d is not a duplicate", round)
	}
	b.wantRounds(t, "http", round)
}

// kafkaTransactions commits under one transactional id. If an epoch were issued twice, the batches
// of its second producer would be dropped as duplicates.
type kafkaTransactions struct{ epoch int16 }

func (k *kafkaTransactions) change(t *testing.T, b kafkaBroker, round int) {
	ctx, c := t.Context(), b.connect(t, kgo.TransactionalID("rounds"))
	noError(t, c.BeginTransaction())
	_, epoch, err := c.ProducerID(ctx)
	noError(t, err)
	if epoch <= k.epoch {
		t.Errorf("the transactional id got epoch %d after epoch %d", epoch, k.epoch)
	}
	k.epoch = epoch
	noError(t, c.ProduceSync(ctx, &kgo.Record{Topic: "kafka", Value: []byte(strconv.Itoa(round))}).FirstErr())
	noError(t, c.EndTransaction(ctx, kgo.TryCommit))
}

func (k *kafkaTransactions) check(t *testing.T, b kafkaBroker, round int) {
	b.wantRounds(t, "kafka", round)
}
