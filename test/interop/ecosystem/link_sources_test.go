//go:build ecosystem

package ecosystem

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// mirror is one broker with the link "old", which selects all topics and groups.
type mirror struct {
	*harness.Broker
	t       *testing.T
	options harness.Options
}

func startMirror(t *testing.T, source string) *mirror {
	file := tempFile(t, fmt.Sprintf("links: [{name: old, servers: %q, topics: '*'}]", source))
	m := &mirror{t: t, options: harness.Options{
		Host: harness.FreeHost(t), Dir: t.TempDir(), Env: map[string]string{"SKEIN_LINKS_FILE": file, "SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort)},
	}}
	m.Broker = harness.Start(t, m.options)
	return m
}

func (m *mirror) restart() {
	_, err := m.Stop(timeout)
	must(m.t, err)
	m.Broker = harness.Start(m.t, m.options)
}

// expect runs "broker link", which must succeed and print want.
func (m *mirror) expect(want string, args ...string) {
	m.t.Helper()
	binary, _ := harness.Binary() // the broker runs it
	cmd := exec.CommandContext(m.t.Context(), binary, append([]string{"link", "--broker", m.Host}, args...)...)
	cmd.Env = []string{"SKEIN_LINKS_FILE=" + m.options.Env["SKEIN_LINKS_FILE"]}
	out, err := cmd.CombinedOutput()
	if m.t.Logf("link %s:\n%s", args[0], out); err != nil || !strings.Contains(string(out), want) {
		m.t.Fatalf("link %s: want %q: %v", args, want, err)
	}
}

// awaitContact waits until every partition lacks nothing, by a fetch that began after the call.
func (m *mirror) awaitContact() {
	since := time.Now()
	harness.Eventually(m.t, timeout, "the mirror has caught up", func() bool {
		var links []report.Link
		m.MustJSON(m.t, &links, "GET", harness.AdminPort, "/v1/links", "")
		return len(links[0].Topics) > 0 && !slices.ContainsFunc(links[0].Topics[0].Partitions, func(p report.Partition) bool {
			return p.Lag() > 0 || p.Problem != "" || p.Contact.Before(since)
		})
	})
}

func (m *mirror) fetchedBytes() float64 {
	return m.Metric(m.t, "skein_link_fetched_bytes_total")
}

// finish checks that an idle link fetches no records, and that the promoted topic t equals the source's.
func (m *mirror) finish(source string, partitions int) {
	target := m.Addr(harness.KafkaPort)
	harness.Eventually(m.t, timeout, "the mirror is verified", func() bool {
		return !strings.Contains(m.Must(m.t, 200, "POST", harness.AdminPort, "/v1/links/old/promote", `{"dryRun":true,"quiet":"0s"}`).Body, "problem")
	})
	idle := m.fetchedBytes()
	for range 10 {
		m.awaitContact()
	}
	if n := m.fetchedBytes() - idle; n > 0 {
		m.t.Errorf("the idle link fetched %.0f bytes", n)
	}
	m.expect("t is promoted", "promote", "old", "--quiet-period=1s")
	if want, got := committed(m.t, source, "t", partitions), committed(m.t, target, "t", partitions); !slices.EqualFunc(got, want, slices.Equal) {
		m.t.Error("the mirror differs from the source")
	}
}

// fill writes a record to each partition of topic t.
func fill(t *testing.T, bootstrap string, partitions int, value []byte, timestamp time.Time) {
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: value, Timestamp: timestamp})
	}
	must(t, client(t, bootstrap, kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), records...).FirstErr())
}

// The last batches of the partitions exceed the quota's window of ten seconds, so a restarted link is
// throttled before it has compared them all.
func TestLinkUnderQuota(t *testing.T) {
	const partitions, batchBytes, quota = 48, 500_000, 1_000_000
	k := &sourceKafka{t: t, dir: t.TempDir(), port: testport.Reserve(t, 3), classPath: maven(t, "../lagmonitor/pom.xml", "dependency:copy-dependencies -DoutputDirectory=.") + "/*"}
	k.start()
	ctx, c := t.Context(), client(t, k.addr())
	_, err := kadm.NewClient(c).CreateTopic(ctx, partitions, 1, nil, "t")
	must(t, err)
	_, err = kadm.NewClient(c).AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("skein-link-old")}}, Ops: []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: quota}},
	}})
	must(t, err)
	join := kmsg.NewPtrShareGroupHeartbeatRequest()
	join.GroupID, join.MemberID, join.SubscribedTopicNames = "workers", "AAAAAAAAAAAAAAAAAAAAAQ", []string{"t"}
	k.process.Await("the share group exists", func() bool {
		resp, err := join.RequestWith(ctx, c)
		return err == nil && resp.ErrorCode == 0
	})
	noise := make([]byte, batchBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	fill(t, k.addr(), partitions, noise, time.Now())

	began := time.Now()
	m := startMirror(t, k.addr())
	m.expect("share group or queue workers", "check")
	for _, phase := range []string{"the copy", "the comparison after a restart"} {
		harness.Eventually(t, timeout, phase, func() bool { return m.fetchedBytes() >= partitions*batchBytes })
		m.awaitContact()
		if t.Logf("%s fetched %.1f MB in %.0f s", phase, m.fetchedBytes()/1e6, time.Since(began).Seconds()); m.fetchedBytes() > 1.1*partitions*batchBytes {
			t.Errorf("%s fetched batches twice", phase)
		}
		if began = time.Now(); phase == "the copy" {
			m.restart()
		}
	}
	fill(t, k.addr(), partitions, []byte("end"), time.Now())
	m.finish(k.addr(), partitions)
}

// Kafka 3.6 offers fetches by topic ID, but has no IDs with this protocol version. It also accepts any
// timestamp by default.
func TestLinkFromOldProtocolVersion(t *testing.T) {
	const partitions = 3
	host, classPath := harness.FreeHost(t), jars(t, "kafka-3.6")
	zookeeper, source := host+":12181", host+":19092"
	java(t, "ZooKeeper", classPath, "org.apache.zookeeper.server.ZooKeeperServerMain",
		tempFile(t, "dataDir="+t.TempDir(), "clientPortAddress="+host, "clientPort=12181", "admin.enableServer=false"),
	).Await("it listens", func() bool { return listens(zookeeper) })
	java(t, "Kafka", classPath, "kafka.Kafka", tempFile(t, "broker.id=1", "zookeeper.connect="+zookeeper, "listeners=PLAINTEXT://"+source, "log.dirs="+t.TempDir(),
		"inter.broker.protocol.version=2.7", "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "log.cleaner.enable=false", "zookeeper.connection.timeout.ms=120000"),
	).Await("it has the topic", func() bool {
		if !listens(source) {
			return false
		}
		admin := kadm.NewClient(client(t, source))
		_, _ = admin.CreateTopic(t.Context(), partitions, 1, nil, "t") // an earlier attempt may have succeeded
		ends, err := admin.ListEndOffsets(t.Context(), "t")
		return err == nil && ends.Error() == nil && len(ends["t"]) == partitions
	})
	future := time.Now().Add(2 * time.Hour)
	fill(t, source, partitions, []byte("at the source"), time.Now())

	m := startMirror(t, source)
	m.expect("would copy 1 topic,", "check")
	m.awaitContact()
	fill(t, m.Addr(harness.KafkaPort), partitions, []byte("forwarded"), future)
	m.restart()
	fill(t, source, partitions, []byte("end"), time.Now())
	m.finish(source, partitions)
	fill(t, m.Addr(harness.KafkaPort), partitions, []byte("after the promotion"), future)
}
