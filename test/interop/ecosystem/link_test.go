//go:build ecosystem

package ecosystem

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// sourceKafka is an Apache Kafka broker that can be killed and restarted.
type sourceKafka struct {
	t              *testing.T
	dir, classPath string
	port           int
	cmd            *exec.Cmd
	process        *harness.Process
}

func (k *sourceKafka) addr() string { return fmt.Sprint("127.0.0.1:", k.port) }

func (k *sourceKafka) start() {
	log := filepath.Join(k.dir, "kafka.log")
	must(k.t, os.RemoveAll(log))
	k.cmd = exec.CommandContext(k.t.Context(), "bash", "../lagmonitor/start.sh", k.dir, strconv.Itoa(k.port))
	k.cmd.Env = append(os.Environ(), "SKEIN_KAFKA_CLASSPATH="+tempFile(k.t, k.classPath))
	k.process = harness.StartProcess(k.t, "Kafka", timeout, k.cmd)
	k.process.Await("it is ready", func() bool {
		conn, err := net.Dial("tcp", k.addr())
		return err == nil && conn.Close() == nil && k.serves()
	})
}

// serves reports whether every partition has a leader that responds.
func (k *sourceKafka) serves() bool {
	c, err := kgo.NewClient(kgo.SeedBrokers(k.addr()))
	must(k.t, err)
	defer c.Close()
	brokers, err := kadm.NewClient(c).ListBrokers(k.t.Context())
	ends, err2 := kadm.NewClient(c).ListEndOffsets(k.t.Context())
	return err == nil && len(brokers) > 0 && err2 == nil && ends.Error() == nil
}

func (k *sourceKafka) stop(signal syscall.Signal) {
	must(k.t, k.cmd.Process.Signal(signal))
	<-k.process.Done()
}

// committed describes the committed records of a topic, by partition, once each has the value "end".
func committed(t *testing.T, bootstrap, topic string, partitions int) [][]string {
	c := client(t, bootstrap, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer c.Close()
	records := make([][]string, partitions)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for ended := 0; ended < partitions; {
		fetches := c.PollFetches(ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			records[r.Partition] = append(records[r.Partition], fmt.Sprintf("%d %d %q %q %q", r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers))
			if string(r.Value) == "end" {
				ended++
			}
		})
	}
	return records
}

// TestLink moves from Apache Kafka to three brokers. The link logs in over TLS, with the credentials
// of a client.properties file.
func TestLink(t *testing.T) {
	const high = 5_000_000_000
	tools := jars(t, "tools")
	k := &sourceKafka{t: t, dir: t.TempDir(), port: testport.Reserve(t, 3), classPath: maven(t, "../lagmonitor/pom.xml", "dependency:copy-dependencies -DoutputDirectory=.") + "/*"}
	k.start()
	ctx, admin := t.Context(), kadm.NewClient(client(t, k.addr()))
	for topic, configs := range map[string]map[string]*string{
		"plain": nil, "stamped": {"message.timestamp.type": new("LogAppendTime")}, "moved": nil,
		"table": {"cleanup.policy": new("compact"), "segment.ms": new("100"), "min.cleanable.dirty.ratio": new("0.01")},
	} {
		_, err := admin.CreateTopic(ctx, 3, 1, configs, topic)
		must(t, err)
	}
	// The name of its first segment sets the start of an empty log.
	k.process.Await("the logs exist", k.serves)
	k.stop(syscall.SIGTERM)
	files, err := filepath.Glob(filepath.Join(k.dir, "data", "plain-0", "0*"))
	must(t, err)
	for _, file := range files {
		must(t, os.Rename(file, filepath.Join(filepath.Dir(file), fmt.Sprintf("%020d%s", high, filepath.Ext(file)))))
	}
	k.start()

	topics, rounds := []string{"plain", "stamped", "table"}, 0
	write := func(c *kgo.Client, value string, n int) {
		var records []*kgo.Record
		for i := range 3 * 3 * n {
			records = append(records, &kgo.Record{
				Topic: topics[i%3], Partition: int32(i / 3 % 3), Key: fmt.Append(nil, value, i/9*(i/9%2*rounds+1)), Value: []byte(value),
				Timestamp: time.Now().Add(-time.Duration(i) * time.Second), Headers: []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, i)}, {Key: "null"}},
			})
		}
		must(t, c.ProduceSync(ctx, records...).FirstErr())
	}
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	round := func() {
		rounds++
		for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
			write(client(t, k.addr(), manual, kgo.ProducerBatchCompression(codec)), strings.Repeat("value", 20), 20)
		}
		txn := client(t, k.addr(), manual, kgo.TransactionalID(fmt.Sprint("txn", rounds)))
		for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryAbort} {
			must(t, txn.BeginTransaction())
			write(txn, fmt.Sprint("committed: ", commit), 5)
			must(t, txn.EndTransaction(ctx, commit))
		}
	}
	round()
	k.process.Await("the table is compacted", func() bool {
		write(client(t, k.addr(), manual), "roll", 1)
		checkpoint, _ := os.ReadFile(filepath.Join(k.dir, "data", "cleaner-offset-checkpoint"))
		return strings.Count(string(checkpoint), "table") == 3
	})

	truststore := filepath.Join(k.dir, "truststore.p12")
	must(t, exec.CommandContext(ctx, "keytool", "-importcert", "-noprompt", "-file", filepath.Join(k.dir, "cert.pem"), "-keystore", truststore, "-storepass", "changeit").Run())
	properties := tempFile(t, fmt.Sprint("bootstrap.servers=127.0.0.1:", k.port+2), "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512",
		`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \`, `  username="monitor" password="hush";`,
		"ssl.truststore.location="+truststore, "ssl.truststore.password=changeit")
	file, port := tempFile(t, "links:", "- name: old", "  topics: ['*']", "  properties-file: "+properties), strconv.Itoa(harness.KafkaPort)
	brokers := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": port, "SKEIN_LINKS_FILE": file}})
	c := &cluster{brokers, t, strings.Join(brokers.Hosts, ":"+port+",") + ":" + port}
	link := func(args ...string) {
		binary, _ := harness.Binary() // the cluster runs it
		out, err := exec.CommandContext(ctx, binary, append([]string{"link", "--broker", c.live().Host}, args...)...).CombinedOutput()
		t.Logf("link %s:\n%s", args[0], out)
		must(t, err)
	}
	link("check", "--file", file)
	link("sync", "old")
	killLeader := func(topic string, meanwhile func()) {
		c.WaitWhole(t, timeout)
		victim := c.live().Topic(t, topic).Logs[0].Leader
		c.Kill(victim)
		meanwhile()
		must(t, c.Start(t, victim).WaitReady(timeout))
	}
	killLeader("plain", round)
	k.stop(syscall.SIGKILL)
	k.start()
	round()
	write(client(t, k.addr(), manual), "end", 1)
	for _, topic := range topics {
		want, got := committed(t, k.addr(), topic, 3), committed(t, c.bootstrap, topic, 3)
		for p := range want {
			if topic == "table" { // each side compacts its own copy
				got[p], want[p] = lastOfEachKey(got[p]), lastOfEachKey(want[p])
			}
			if !slices.Equal(got[p], want[p]) {
				t.Errorf("%s/%d: the mirror has %d records and the source %d, or they differ", topic, p, len(got[p]), len(want[p]))
			}
		}
		t.Logf("%s/0: %d records from %.30s", topic, len(got[0]), got[0][0])
	}
	harness.Eventually(t, time.Minute, "the log start is mirrored", func() bool { return c.live().Topic(t, "plain").Logs[0].Start == high })
	link("status")

	// The producer moves, then the consumer, and then the topic.
	produce := func(bootstrap string, prefix int) *verifiable {
		return startVerifiable(t, tools, "Producer", "--bootstrap-server", bootstrap, "--throughput", "300", "--value-prefix", strconv.Itoa(prefix), "--acks", "-1",
			"--command-config", tempFile(t, "enable.idempotence=true", "retries=2147483647"))
	}
	consume := func(bootstrap string) *verifiable {
		return startVerifiable(t, tools, "Consumer", "--bootstrap-server", bootstrap, "--group-id", "billing", "--verbose")
	}
	oldProducer, oldConsumer := produce(k.addr(), 1), consume(k.addr())
	oldConsumer.await("record_data", 300)
	oldProducer.stop()
	newProducer := produce(c.bootstrap, 2)
	newProducer.await("producer_send_success", 600)
	killLeader("moved", func() { newProducer.await("producer_send_success", 600) })
	oldConsumer.stop()
	link("sync", "old", "billing")
	newConsumer := consume(c.bootstrap)
	newConsumer.await("record_data", 300)
	c.WaitWhole(t, timeout)
	began := time.Now().UnixMilli()
	link("promote", "old", "--quiet-period=3s")
	newProducer.await("producer_send_success", 900)
	var pause, last int64
	for _, e := range newProducer.events("producer_send_success") {
		if last > 0 && e.Timestamp > began {
			pause = max(pause, e.Timestamp-last)
		}
		last = e.Timestamp
	}
	if t.Logf("the longest gap between acknowledgements was %d ms", pause); pause >= 5000 {
		t.Error("the promotion paused writes for too long")
	}
	killLeader("moved", func() { newProducer.await("producer_send_success", 600) })
	newProducer.stop()

	acked := append(oldProducer.events("producer_send_success"), newProducer.events("producer_send_success")...)
	consumed := func() []event { return append(oldConsumer.events("record_data"), newConsumer.events("record_data")...) }
	ends := map[int]int64{}
	for _, e := range acked {
		if e.Offset != ends[e.Partition] {
			t.Fatalf("%+v follows offset %d", e, ends[e.Partition]-1)
		}
		ends[e.Partition]++
	}
	seen := map[event]bool{}
	newConsumer.Await("it has read everything", func() bool {
		for _, e := range consumed() {
			seen[event{Partition: e.Partition, Offset: e.Offset, Value: e.Value}] = true
		}
		return len(seen) >= len(acked)
	})
	for _, e := range acked {
		if !seen[event{Partition: e.Partition, Offset: e.Offset, Value: e.Value}] {
			t.Fatalf("%+v was not consumed", e)
		}
	}
	resumeAt := map[int]int64{}
	for _, e := range oldConsumer.events("record_data") {
		resumeAt[e.Partition] = e.Offset + 1
	}
	for _, e := range newConsumer.events("record_data") {
		if e.Offset < resumeAt[e.Partition] {
			t.Fatalf("%+v was consumed in both clusters", e)
		}
	}
	if failed := newProducer.events("producer_send_error"); len(failed) > 0 || len(seen) != len(acked) {
		t.Errorf("%d sends failed; %d records were acknowledged and %d consumed", len(failed), len(acked), len(seen))
	}
	t.Logf("%d records were acknowledged and consumed", len(acked))
}

func lastOfEachKey(records []string) (kept []string) {
	seen := map[string]bool{}
	for _, r := range slices.Backward(records) {
		if key := strings.Split(r, `"`)[1]; !seen[key] {
			seen[key], kept = true, append(kept, r)
		}
	}
	return kept
}

// verifiable is Kafka's VerifiableProducer or VerifiableConsumer.
type verifiable struct {
	*harness.Process
	cmd *exec.Cmd
}

// event is a line of its output.
type event struct {
	Name, Value       string
	Timestamp, Offset int64
	Partition         int
}

func startVerifiable(t *testing.T, classPath, kind string, args ...string) *verifiable {
	cmd := exec.CommandContext(t.Context(), "java", slices.Concat(strings.Fields(jvmFlags), []string{
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classPath, "org.apache.kafka.tools.Verifiable" + kind, "--topic", "moved"}, args)...)
	return &verifiable{harness.StartProcess(t, kind, timeout, cmd), cmd}
}

func (v *verifiable) events(name string) (events []event) {
	for line := range strings.Lines(v.Output()) {
		if e := (event{}); strings.Contains(line, name) && json.Unmarshal([]byte(line), &e) == nil {
			events = append(events, e)
		}
	}
	return events
}

// await waits for n more events.
func (v *verifiable) await(name string, n int) {
	goal := strings.Count(v.Output(), name) + n
	v.Await(fmt.Sprint(n, " more of ", name), func() bool { return strings.Count(v.Output(), name) >= goal })
}

func (v *verifiable) stop() {
	_ = v.cmd.Process.Signal(syscall.SIGTERM) // it may have exited
	<-v.Done()
}
