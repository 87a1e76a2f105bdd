package main

import (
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
	skeinInterval = "skein"
	skeinKafka    = "skein-kafka"
	skeinAlways   = "skein-always"
	baseline      = "baseline"
	apacheKafka   = "kafka"
	jetStream     = "nats"
)

// A system is a cluster and the client library that loads it.
type system struct {
	name, title, cluster string
	driver               driver
}

var systems = []system{
	{skeinInterval, "Skein", skeinInterval, skeinDriver{}},
	{skeinKafka, "Skein, Kafka port", skeinInterval, kafkaDriver{}},
	{skeinAlways, "Skein, fsync", skeinAlways, skeinDriver{}},
	{baseline, "Baseline", baseline, skeinDriver{}},
	{apacheKafka, "Kafka", apacheKafka, kafkaDriver{}},
	{jetStream, "NATS", jetStream, natsDriver{}},
}

// A driver adapts a client library. Callbacks may run concurrently and must not block.
type driver interface {
	// producer returns a producer that calls ack with the final outcome of each record.
	producer(ctx context.Context, r round, ack func(value []byte, err error)) (producer, error)
	// consume reads the topic from its start in a new group. It returns when ctx is done.
	consume(ctx context.Context, r round, deliver func(value []byte)) error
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

	size         int // bytes per value
	zstd         bool
	linger       time.Duration
	inFlight     int    // unacknowledged records at full load
	largeBatches bool   // raise Skein's batch size to franz-go's default of 1 MB
	post         bool   // send one HTTP request per record, over inFlight connections
	backlogs     int    // fill the topic beforehand with this multiple of -backlog
	scales       string // the workload of which this is the tenfold version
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
)

var (
	allSystems      = []string{skeinInterval, skeinKafka, skeinAlways, apacheKafka, jetStream}
	batchingSystems = []string{skeinInterval, skeinKafka, skeinAlways, apacheKafka}
)

// workloads run in this order. Light ones come first, because processes release memory slowly, and
// SIGKILL comes last, because a restarted JVM is cold.
var workloads = []workload{
	{name: "e2e", title: "Produce and consume 500 records/s", systems: allSystems,
		measure: measureEndToEnd, size: 1024, zstd: true},
	{name: "post", title: "Single POST, 100 B", systems: []string{skeinInterval, skeinAlways, baseline},
		measure: measureProduce, size: 100, inFlight: 64, post: true},
	{name: "post-10x", title: "Single POST, 10× connections", systems: []string{skeinInterval},
		measure: measureProduce, size: 100, inFlight: 640, post: true, scales: "post"},
	{name: "100b", title: "Produce 100 B, zstd", systems: allSystems,
		measure: measureProduce, size: 100, zstd: true, linger: linger, inFlight: inFlight},
	{name: "1k-zstd", title: "Produce 1 KiB, zstd", systems: batchingSystems,
		measure: measureProduce, size: 1024, zstd: true, linger: linger, inFlight: inFlight},
	{name: "1k-none", title: "Produce 1 KiB, uncompressed", systems: allSystems,
		measure: measureProduce, size: 1024, linger: linger, inFlight: inFlight},
	{name: "drain", title: "Drain a backlog", systems: allSystems,
		measure: measureDrain, size: 1024, zstd: true, linger: linger, inFlight: inFlight, backlogs: 1},
	{name: "drain-10x", title: "Drain a 10× backlog", systems: []string{skeinInterval}, scales: "drain",
		measure: measureDrain, size: 1024, zstd: true, linger: linger, inFlight: inFlight, backlogs: 10},
	{name: "large", title: "Produce 1 KiB, large batches", systems: batchingSystems,
		measure: measureProduce, size: 1024, linger: 20 * linger, inFlight: 8 * inFlight, largeBatches: true},
	{name: "cut", title: "Silent network cut", systems: allSystems,
		measure: measureFailover, size: 1024, zstd: true, fault: (*cluster).disconnect},
	{name: "kill", title: "SIGKILL", systems: allSystems,
		measure: measureFailover, size: 1024, zstd: true, fault: (*cluster).kill},
}
