package main

import (
	"cmp"
	"context"
	"time"
)

const (
	brokers    = 3
	partitions = 12

	// failoverTimeout is how long every client waits for a silent broker in the failover workloads.
	// The libraries' defaults range from seconds to minutes, and would hide the brokers' recovery.
	failoverTimeout = 2 * time.Second
	// failoverDialTimeout is short because franz-go dials an unreachable broker once for each queued
	// request, and a metadata request may wait behind them all.
	failoverDialTimeout = 200 * time.Millisecond
	// fetchWait is the duration of a long poll, as in Kafka's Java client.
	fetchWait = 500 * time.Millisecond
)

// Names of systems and clusters.
const (
	skeinDefault  = "skein"
	skeinKafka    = "skein-kafka"
	skeinInterval = "skein-interval"
	baseline      = "baseline"
	baselineKafka = "baseline-kafka"
	apacheKafka   = "kafka"
	kafkaFsync    = "kafka-fsync"
	jetStream     = "nats"
	floor         = "floor"
)

// A system is a cluster and the client library that loads it.
type system struct {
	name, title, cluster string
	driver               driver
	mirrors              string // the system whose workloads a baseline or a secured twin runs
}

// runsAs returns the name under which workloads list s.
func (s system) runsAs() string { return cmp.Or(s.mirrors, s.name) }

func (s system) isBaseline() bool { return plainName(s.cluster) == baseline }

var systems = withSecuredTwins([]system{
	{skeinDefault, "Skein", skeinDefault, skeinDriver{}, ""},
	{skeinKafka, "Skein, Kafka port", skeinDefault, kafkaDriver{}, ""},
	{skeinInterval, "Skein, no fsync", skeinInterval, skeinDriver{}, ""},
	{baseline, "Baseline", baseline, skeinDriver{}, skeinDefault},
	{baselineKafka, "Baseline, Kafka port", baseline, kafkaDriver{}, skeinKafka},
	{apacheKafka, "Kafka", apacheKafka, kafkaDriver{}, ""},
	{kafkaFsync, "Kafka, fsync", apacheKafka, kafkaDriver{}, ""},
	{jetStream, "NATS", jetStream, natsDriver{}, ""},
	{floor, "Floor", floor, skeinDriver{}, ""},
})

// A driver adapts a client library. Callbacks may run concurrently and must not block.
type driver interface {
	// producer returns a producer that calls ack with the final outcome of each record.
	producer(ctx context.Context, r round, ack func(value []byte, err error)) (producer, error)
	// consume reads the topic from its start in a new group. It returns when ctx is done.
	consume(ctx context.Context, r round, deliver func(value []byte)) error
	// createQueue prepares a work queue that starts at the beginning of the topic.
	createQueue(ctx context.Context, r round, queue string) error
	// work runs one worker of that queue until ctx is done.
	work(ctx context.Context, r round, queue string, worker int, deliver func(value []byte)) error
}

type producer struct {
	send  func(key, value []byte) error // asynchronous; may retain its arguments
	close func()
}

// A workload is a load and the method of measuring it.
type workload struct {
	name, title string
	systems     []string
	measure     func(context.Context, round) (figures, error)

	size         int    // bytes per value
	codec        string // "zstd", "lz4", "snappy", or empty for no compression
	linger       time.Duration
	inFlight     int    // unacknowledged records at full load
	rate         int    // records per second of a paced load
	extraGroups  int    // read a paced load beside the measured group
	idle         int    // partitions that are subscribed to, but get no records
	software     string // the name that a Kafka client reports instead of its own
	largeBatches bool   // raise Skein's batch size to franz-go's default of 1 MB
	post         bool   // send one HTTP request per record, over inFlight connections
	backlogs     int    // fill the topic beforehand with this multiple of -backlog
	firstRead    bool   // fill a new backlog for each round, because Skein verifies a repeated read less
	workers      int    // consume through a work queue
	batch        int    // jobs per receive
	separateAcks bool   // acknowledge jobs in a request of their own, as a shell script does
	delayed      int    // records before the backlog that are not due
	cold         bool   // start each round on new brokers
	upkeep       bool   // with segment rolls, retention and backups
	cloud        bool   // runs with -cloud, and only then
	forwarded    bool   // send each write to a broker that does not lead its partition
	windows      int    // a round lasts this multiple of -window, if set
	rounds       int    // at most, if set
	scales       string // the workload of which this is a larger version
	fault        func(c *cluster, ctx context.Context, victim int) error
}

// A pairing is a workload on a system.
type pairing struct {
	system   system
	workload workload
}

func (p pairing) String() string { return p.workload.name + " on " + p.system.name }

const (
	linger   = 5 * time.Millisecond
	inFlight = 4096
	workers  = 18
)

var (
	posts           = []string{skeinDefault, floor}
	kafkaPorts      = []string{skeinKafka, apacheKafka}
	kafkaProducers  = []string{skeinKafka, apacheKafka, kafkaFsync}
	batchingSystems = []string{skeinDefault, skeinKafka, skeinInterval, apacheKafka, kafkaFsync}
	allSystems      = append(batchingSystems, jetStream)
	products        = []string{skeinDefault, skeinKafka, apacheKafka, jetStream} // as they are installed
	cloudSystems    = []string{skeinDefault, skeinKafka, apacheKafka, kafkaFsync}
	cloudWriters    = append([]string{floor}, cloudSystems...)
)

// workloads run in this order. Light ones come first, because processes release memory slowly, and
// SIGKILL and cold starts come last, because they replace the warm processes.
var workloads = []workload{
	{name: "post-500", title: "500 POSTs/s", systems: posts,
		measure: measurePosts, post: true, size: 100, inFlight: 12, rate: 500, windows: 3},
	{name: "e2e", title: "Produce and consume 500 records/s", systems: allSystems,
		measure: measureEndToEnd, size: 1024, codec: "zstd", rate: 500},
	{name: "idle", title: "500 records/s, 12 of 1,000 partitions", systems: kafkaPorts, scales: "e2e",
		measure: measureEndToEnd, size: 1024, codec: "zstd", rate: 500, idle: 1000 - partitions},
	{name: "tail", title: "2,000 records/s, one group", systems: kafkaPorts,
		measure: measureEndToEnd, size: 1024, codec: "zstd", linger: linger, rate: 2000},
	{name: "tail-10x", title: "2,000 records/s, ten groups", systems: kafkaPorts, scales: "tail",
		measure: measureEndToEnd, size: 1024, codec: "zstd", linger: linger, rate: 2000, extraGroups: 9},
	{name: "post", title: "Single POST, 100 B", systems: append(posts, skeinInterval),
		measure: measureProduce, size: 100, inFlight: 64, post: true},
	{name: "post-10x", title: "Single POST, 10× connections", systems: []string{skeinDefault},
		measure: measureProduce, size: 100, inFlight: 640, post: true, scales: "post"},
	{name: "100b", title: "Produce 100 B, zstd", systems: allSystems,
		measure: measureProduce, size: 100, codec: "zstd", linger: linger, inFlight: inFlight},
	{name: "1k-zstd", title: "Produce 1 KiB, zstd", systems: batchingSystems,
		measure: measureProduce, size: 1024, codec: "zstd", linger: linger, inFlight: inFlight},
	{name: "1k-lz4", title: "Produce 1 KiB, lz4", systems: kafkaProducers,
		measure: measureProduce, size: 1024, codec: "lz4", linger: linger, inFlight: inFlight},
	{name: "1k-snappy", title: "Produce 1 KiB, snappy", systems: kafkaProducers,
		measure: measureProduce, size: 1024, codec: "snappy", linger: linger, inFlight: inFlight},
	{name: "1k-none", title: "Produce 1 KiB, uncompressed", systems: allSystems,
		measure: measureProduce, size: 1024, linger: linger, inFlight: inFlight},
	{name: "txn", title: "Transactions of 100 records", systems: kafkaPorts,
		measure: measureTransactions, size: 1024, codec: "zstd", linger: linger},
	{name: "drain", title: "Drain a backlog", systems: products,
		measure: measureDrain, size: 1024, codec: "zstd", linger: linger, inFlight: inFlight, backlogs: 1},
	{name: "drain-10x", title: "Drain a 10× backlog", systems: []string{skeinDefault, skeinKafka, apacheKafka}, scales: "drain",
		measure: measureDrain, size: 1024, codec: "zstd", linger: linger, inFlight: inFlight, backlogs: 10},
	{name: "drain-lz4", title: "Drain lz4 as kafka-python", systems: kafkaPorts, software: "kafka-python", firstRead: true,
		measure: measureDrain, size: 1024, codec: "lz4", linger: linger, inFlight: inFlight, backlogs: 1},
	{name: "job-wait", title: "100 jobs/s, waiting workers", systems: products,
		measure: measureEndToEnd, size: 100, rate: 100, workers: 6, batch: 1},
	jobs("job-1", "Jobs, 1 per receive", "", func(w *workload) { w.batch = 1 }),
	jobs("job-1-ack", "Jobs, 1 per receive, separate ack", "", func(w *workload) {
		w.batch = 1
		w.separateAcks = true
		w.systems = []string{skeinDefault}
	}),
	jobs("job-workers-10x", "Jobs, 1 per receive, 10× workers", "job-1", func(w *workload) { w.batch, w.workers = 1, 10*workers }),
	jobs("job-100", "Jobs, 100 per receive", "", func(*workload) {}),
	jobs("job-500", "Jobs, 500 per fetch", "", func(w *workload) { w.batch, w.systems = 500, kafkaPorts }),
	jobs("job-backlog-10x", "Jobs, 100 per receive, 10× backlog", "job-100", func(w *workload) { w.backlogs = 10 }),
	jobs("job-delayed", "Jobs behind 20,000 delayed ones", "", func(w *workload) { w.delayed, w.systems = 20_000, []string{skeinDefault} }),
	jobs("job-delayed-10x", "Jobs behind 200,000 delayed ones", "job-delayed", func(w *workload) { w.delayed = 200_000 }),
	{name: "large", title: "Produce 1 KiB, large batches", systems: batchingSystems,
		measure: measureProduce, size: 1024, linger: 20 * linger, inFlight: 8 * inFlight, largeBatches: true},
	{name: "cut", title: "Silent network cut", systems: products,
		measure: measureFailover, size: 1024, codec: "zstd", rate: 500, rounds: failoverRounds, fault: (*cluster).disconnect},
	{name: "kill", title: "SIGKILL", systems: products,
		measure: measureFailover, size: 1024, codec: "zstd", rate: 500, rounds: failoverRounds, fault: (*cluster).kill},
	{name: "post-cold", title: "500 POSTs/s, first 20 s", systems: posts,
		measure: measurePosts, post: true, size: 100, inFlight: 12, rate: 500, windows: 10, cold: true},
	{name: "post-long", title: "500 POSTs/s, first 5 min, with backups", systems: posts,
		measure: measurePosts, post: true, size: 100, inFlight: 12, rate: 500, windows: 150, cold: true, upkeep: true, rounds: 1},

	{name: "cloud-lone", title: "Cloud: a lone write at the leader", systems: cloudWriters, cloud: true,
		measure: measureWrites, size: 100, inFlight: 1, rate: 200},
	{name: "cloud-busy", title: "Cloud: 1,500 writes/s at the leaders", systems: cloudWriters, cloud: true, scales: "cloud-lone",
		measure: measureWrites, size: 100, inFlight: 36, rate: 1500},
	{name: "cloud-lone-fwd", title: "Cloud: a lone write, forwarded", systems: []string{skeinDefault}, cloud: true,
		measure: measureWrites, size: 100, inFlight: 1, rate: 200, forwarded: true},
	{name: "cloud-busy-fwd", title: "Cloud: 1,500 writes/s, forwarded", systems: []string{skeinDefault}, cloud: true, scales: "cloud-lone-fwd",
		measure: measureWrites, size: 100, inFlight: 36, rate: 1500, forwarded: true},
	{name: "cloud-job", title: "Cloud: 100 jobs/s, waiting workers", systems: cloudSystems, cloud: true,
		measure: measureEndToEnd, size: 100, rate: 100, workers: 6, batch: 1},
}

// jobs returns a workload that drains a backlog through a work queue. Only Skein runs a larger version.
func jobs(name, title, scales string, edit func(*workload)) workload {
	w := workload{name: name, title: title, systems: products, scales: scales, firstRead: true,
		measure: measureDrain, size: 100, linger: linger, inFlight: inFlight, backlogs: 1, workers: workers, batch: 100}
	if scales != "" {
		w.systems = []string{skeinDefault}
	}
	edit(&w)
	return w
}
