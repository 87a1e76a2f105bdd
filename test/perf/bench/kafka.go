package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// jvmOptions has the heap and collector settings of Kafka's start script. In addition, compiler
// threads never exit, so that their CPU time can be read, and compiled code survives idle periods.
const jvmOptions = `-server -Xms1G -Xmx1G -XX:+UseG1GC -XX:MaxGCPauseMillis=20
	-XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15
	-XX:-UseDynamicNumberOfCompilerThreads -XX:-UseCodeCacheFlushing -XX:+PerfDisableSharedMem
	-Dorg.slf4j.simpleLogger.defaultLogLevel=warn -Dorg.slf4j.simpleLogger.showDateTime=true
	-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS`

const kafkaProperties = `process.roles=broker,controller
node.id=%[1]d
log.dirs=%[2]s
controller.quorum.voters=0@%[3]s:9093,1@%[4]s:9093,2@%[5]s:9093
controller.listener.names=CONTROLLER
min.insync.replicas=2
auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
# Idle partitions add to the cost of every replica fetch.
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
share.coordinator.state.topic.num.partitions=3
# Spread the partitions over the members of a share group soon after they join.
group.share.min.heartbeat.interval.ms=200
group.share.heartbeat.interval.ms=200
group.share.assignment.interval.ms=0
# Remove a deleted topic before the next round.
log.segment.delete.delay.ms=100
log.initial.task.delay.ms=1000
# Let the kernel size the socket buffers, as the other systems do.
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
`

const kafkaPlainListeners = "listeners=PLAINTEXT://%[1]s:9092,CONTROLLER://%[1]s:9093\n"

// kafkaSecuredListeners has clients log in with SCRAM, and brokers with a certificate. The cipher is the
// one that Go selects for the other systems; Java would prefer the slower AES-256.
const kafkaSecuredListeners = `listeners=CLIENT://%[1]s:9092,CONTROLLER://%[1]s:9093,PEER://%[1]s:9094
listener.security.protocol.map=CLIENT:SASL_SSL,CONTROLLER:SSL,PEER:SSL
inter.broker.listener.name=PEER
ssl.cipher.suites=TLS_AES_128_GCM_SHA256
ssl.keystore.type=PEM
ssl.keystore.location=%[3]s
ssl.truststore.type=PEM
ssl.truststore.location=%[4]s
listener.name.controller.ssl.client.auth=required
listener.name.peer.ssl.client.auth=required
listener.name.client.ssl.keystore.type=PEM
listener.name.client.ssl.keystore.location=%[2]s
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=%[5]s;User:%[6]s
`

func isKafkaCluster(name string) bool { return plainName(name) == apacheKafka }

type kafkaAdmin struct {
	access
	certs           certificates
	java, classpath string
}

func (a kafkaAdmin) configure(ctx context.Context, i int, dir string) ([]string, error) {
	file := dir + ".properties"
	properties := fmt.Appendf(nil, kafkaProperties, i, dir, a.addrs[0], a.addrs[1], a.addrs[2])
	format := []string{a.java, "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", a.classpath,
		"kafka.tools.StorageTool", "format", "--cluster-id", "c2tlaW4tYmVuY2htYXJrcw", "--config", file}
	if a.secured() {
		properties = fmt.Appendf(properties, kafkaSecuredListeners, a.addrs[i],
			a.certs.clientPorts.keyAndCert, a.certs.peerPorts.keyAndCert, a.certs.peerPorts.ca, peerCommonName, adminUser)
		for _, user := range []string{adminUser, loadUser} {
			format = append(format, "--add-scram", fmt.Sprintf("SCRAM-SHA-512=[name=%s,password=%s]", user, password))
		}
	} else {
		properties = fmt.Appendf(properties, kafkaPlainListeners, a.addrs[i])
	}
	if err := os.WriteFile(file, properties, 0o644); err != nil {
		return nil, err
	}
	_, err := execute(ctx, format...)
	return slices.Concat([]string{a.java, "-Djava.io.tmpdir=" + dir + "/.."}, strings.Fields(jvmOptions),
		[]string{"-cp", a.classpath, "kafka.Kafka", file}), err
}

// newKafkaClient returns a client that reaches the cluster through a.
func newKafkaClient(a access, opts ...kgo.Opt) (*kgo.Client, error) {
	opts = append(opts, kgo.SeedBrokers(a.addrs...), kgo.DisableClientMetrics())
	if a.secured() {
		opts = append(opts, kgo.DialTLSConfig(a.tls), kgo.SASL(scram.Auth{User: a.user, Pass: password}.AsSha512Mechanism()))
	}
	return kgo.NewClient(opts...)
}

// call runs f with a new client, which has no cached metadata or broken connections.
func (a kafkaAdmin) call(f func(*kgo.Client) error) error {
	c, err := newKafkaClient(a.access)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(c)
}

// createAccount adds the ACLs. The user exists since the disks were formatted.
func (a kafkaAdmin) createAccount(ctx context.Context) error {
	return a.call(func(c *kgo.Client) error {
		acls := kadm.NewACLs().Allow("User:" + loadUser).AllowHosts("*").Topics("*").Groups("*").
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)
		created, err := kadm.NewClient(c).CreateACLs(ctx, acls)
		for _, acl := range created {
			err = errors.Join(err, acl.Err)
		}
		return err
	})
}

func (a kafkaAdmin) createTopic(ctx context.Context, t topic) error {
	return a.call(func(c *kgo.Client) error {
		// A broker that is still starting would be assigned replicas, but no leadership.
		if live, err := kadm.NewClient(c).ListBrokers(ctx); len(live) < brokers {
			return errors.Join(err, fmt.Errorf("only %d brokers are up", len(live)))
		}
		configs := map[string]*string{}
		if t.fsync {
			configs["flush.messages"] = new("1")
		}
		_, err := kadm.NewClient(c).CreateTopic(ctx, int32(t.partitions), brokers, configs, t.name)
		return ignore(err, kerr.TopicAlreadyExists)
	})
}

func (a kafkaAdmin) deleteTopic(ctx context.Context, t topic) error {
	return a.call(func(c *kgo.Client) error {
		_, err := kadm.NewClient(c).DeleteTopic(ctx, t.name)
		return ignore(err, kerr.UnknownTopicOrPartition)
	})
}

func (a kafkaAdmin) balance(ctx context.Context, t topic) error {
	return a.call(func(c *kgo.Client) error {
		topics, err := kadm.NewClient(c).ListTopicsWithInternal(ctx)
		if len(topics[t.name].Partitions) != t.partitions {
			return errors.Join(err, fmt.Errorf("topic %s is not listed", t.name))
		}
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.ISR) != brokers || p.Leader != p.Replicas[0] {
				err = fmt.Errorf("%s/%d has leader %d and in-sync replicas %v", p.Topic, p.Partition, p.Leader, p.ISR)
			}
		})
		if err != nil {
			_, electErr := kadm.NewClient(c).ElectLeaders(ctx, kadm.ElectPreferredReplica, topics.TopicsSet())
			return errors.Join(err, electErr)
		}
		// A reconnected broker can serve outdated metadata, so the leaders must confirm it.
		ends, err := kadm.NewClient(c).ListEndOffsets(ctx, t.name)
		return errors.Join(err, ends.Error())
	})
}

func (a kafkaAdmin) controller(ctx context.Context) (leader int, err error) {
	err = a.call(func(c *kgo.Client) error {
		req := kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
			{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
		}}
		res, err := req.RequestWith(ctx, c)
		if err != nil || len(res.Topics) == 0 || len(res.Topics[0].Partitions) == 0 {
			return errors.Join(err, errors.New("cannot describe the metadata quorum"))
		}
		leader = int(res.Topics[0].Partitions[0].LeaderID)
		return kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
	})
	return leader, err
}

func ignore(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

// kafkaDriver uses franz-go, which by default is idempotent and waits for acks=all.
type kafkaDriver struct{}

func (kafkaDriver) connect(r round, opts ...kgo.Opt) (*kgo.Client, error) {
	const backoff = 100 * time.Millisecond // the default of up to 5 s would dominate a failover
	opts = append(opts, kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	if r.software != "" {
		opts = append(opts, kgo.SoftwareNameAndVersion(r.software, "3.0"), kgo.ClientID(r.software))
	}
	if r.fault != nil {
		const half = failoverTimeout / 2
		opts = append(opts, kgo.DialTimeout(failoverDialTimeout),
			kgo.ProduceRequestTimeout(half), kgo.RequestTimeoutOverhead(half))
	}
	return newKafkaClient(r.cluster.access, opts...)
}

func producerOptions(r round) []kgo.Opt {
	codec := map[string]kgo.CompressionCodec{
		"":       kgo.NoCompression(),
		"lz4":    kgo.Lz4Compression(),
		"snappy": kgo.SnappyCompression(),
		"zstd":   kgo.ZstdCompression().WithLevel(1), // the encoder and level of Skein's client
	}[r.codec]
	opts := []kgo.Opt{kgo.ProducerLinger(r.linger), kgo.ProducerBatchCompression(codec), kgo.UnknownTopicRetries(-1)}
	if r.idle > 0 {
		first := func(key []byte, _ int) int { return int(crc32.ChecksumIEEE(key) % partitions) }
		opts = append(opts, kgo.RecordPartitioner(kgo.StickyKeyPartitioner(first)))
	}
	return opts
}

func (d kafkaDriver) producer(ctx context.Context, r round, ack func([]byte, error)) (producer, error) {
	c, err := d.connect(r, producerOptions(r)...)
	if err != nil {
		return producer{}, err
	}
	done := func(record *kgo.Record, err error) { ack(record.Value, err) }
	send := func(key, value []byte) error {
		c.Produce(ctx, &kgo.Record{Topic: r.topic.name, Key: key, Value: value}, done)
		return nil
	}
	return producer{send, c.Close}, nil
}

func (d kafkaDriver) consume(ctx context.Context, r round, deliver func([]byte)) error {
	c, err := d.connect(r, kgo.ConsumerGroup(rand.Text()), kgo.ConsumeTopics(r.topic.name),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(fetchWait))
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		fetches := c.PollFetches(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := fetches.Err(); err != nil {
			log.Printf("retrying a fetch: %v", err)
		}
		fetches.EachRecord(func(record *kgo.Record) { deliver(record.Value) })
	}
}
