package conf

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Setting is a row of the table.
type Setting struct {
	Name    string // of the flag: "data-dir"
	Default string // as it could be set; "" when there is none, or Help tells how it is found
	Kind    Kind
	Allowed string // what values are, in words
	Help    string // one or two sentences
	Section string // what it belongs to; settings of a section stand together
	Scope   string // the commands that take it, with commas

	rule rule
	set  func(s *Settings, text string) error // refuses with errNotAllowed or a better reason
}

// Kind says how the text of a setting reads.
type Kind string

// The kinds of settings.
const (
	Text     Kind = "text"
	Number   Kind = "number"   // whole, decimal
	Bytes    Kind = "bytes"    // units.ParseSize
	Duration Kind = "duration" // units.ParseDuration
	Switch   Kind = "switch"   // true or false
	Choice   Kind = "choice"   // one of some words
	List     Kind = "list"     // texts with commas between
)

// form tells how values of a kind are written, for those that are not plain.
func (k Kind) form() string {
	switch k {
	case Bytes:
		return "; for example 64MiB, 1GiB or 1048576"
	case Duration:
		return "; for example 500us, 50ms, 24h or 7d"
	default:
		return ""
	}
}

// Env is the environment variable of the setting: "SKEIN_DATA_DIR".
func (s Setting) Env() string {
	return "SKEIN_" + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

// hidden are the settings that exist for tests. They work, but --help and the manual omit them.
var hidden = []string{
	"heartbeat-interval", "lease", "return-delay", "replication-window", "drain-rate", "scrub-interval",
	"linger", "rejoin-grace", "commit-interval", "poll-compression", "lag-stop-least", "stream-heartbeat",
}

// Table is all settings, in the order of the documentation.
func Table() []Setting { return append([]Setting(nil), table...) }

const (
	serve    = "serve"
	everyone = "serve, dev"

	day = 24 * time.Hour
)

// Sections, in the order of the documentation.
const (
	cluster   = "Broker and cluster"
	network   = "Ports and addresses"
	storage   = "Storage"
	topics    = "Topics"
	producing = "Producing"
	consuming = "Consuming"
	process   = "Process"
)

var table = slices.Concat(
	section(cluster, serve,
		number("ordinal", "", 0, topology.Ordinal(token.MaxSize-1), "Zero-based index of this broker in `brokers`. Defaults to 0 for a single broker, otherwise to the "+
			"numeric suffix of the host name, as in a StatefulSet (`skein-2`).",
			func(s *Settings) *topology.Ordinal { return &s.Ordinal }),
		list("brokers", "", "host names and addresses, without ports", "Comma-separated hosts of all brokers, in ordinal order. Leave empty for a single broker.",
			func(s *Settings) *[]string { return &s.Brokers }),
		text("brokers-file", "", "a file", "File that lists one host per line in ordinal order, instead of `brokers`. The broker watches the "+
			"file, so editing it scales the cluster ([Scale a cluster](../operate/scaling.md)).",
			func(s *Settings) *string { return &s.BrokersFile }),
		text("stateful-set", "", "the name of a StatefulSet", "Kubernetes StatefulSet that runs the brokers, instead of `brokers`. The broker watches its replica "+
			"count, so `kubectl scale` scales the cluster ([Install on Kubernetes](../deploy/kubernetes.md#scale-up-or-down)).",
			func(s *Settings) *string { return &s.StatefulSet }),
		Setting{Name: "pod-ip", Kind: Text, Allowed: "an IP address", Help: "Address of this broker's pod, at which Kafka clients reach it while DNS caches may be stale " +
			"([The Helm chart](../deploy/chart.md#dns-caches)).", set: setPodIP},
		matching(zonePattern, text("zone", "", zoneAllowed, "Availability zone or rack of this broker. The replicas of a range are placed in different zones.",
			func(s *Settings) *string { return &s.Zone })),
		text("zone-node", "", "the name of a Kubernetes node", "Node whose `topology.kubernetes.io/zone` label is used if `zone` is empty. Requires permission to get nodes.",
			func(s *Settings) *string { return &s.ZoneNode }),
		text("advertise", "", "a host name or address, without a port", "Host that a single broker advertises to clients. Defaults to the bind address, then the host name. "+
			"If `brokers` is set, those hosts are advertised instead.",
			func(s *Settings) *string { return &s.Advertise }),
		duration("drain-timeout", "10m", time.Second, 7*day, "How long a decommissioning broker waits for other brokers to take over its ranges and replicate its "+
			"data. On timeout it reports the remaining work and exits.", func(s *Settings) *time.Duration { return &s.DrainTimeout }),
	),
	section(cluster, everyone,
		duration("heartbeat-interval", "100ms", 10*time.Millisecond, time.Minute, "Interval between heartbeats from leaders to followers, and between peer health checks.", func(s *Settings) *time.Duration { return &s.HeartbeatInterval }),
		duration("failure-timeout", "1s", 50*time.Millisecond, 10*time.Minute, "How long a broker may be unresponsive before it is considered down and its first follower takes over "+
			"its range. Must be at least 200ms, which is two heartbeats. A killed process is detected immediately.",
			func(s *Settings) *time.Duration { return &s.FailureTimeout }),
		duration("lease", "1s", 50*time.Millisecond, 10*time.Minute, "A leader that has not heard from a quorum of replicas for this long stops serving consumer groups until the quorum responds. This is a maximum: while replicas respond promptly, the lease lasts three times `heartbeat-interval`.", func(s *Settings) *time.Duration { return &s.Lease }),
		duration("return-delay", "3s", 0, time.Hour, "How long a returning broker waits before it resumes leadership of its ranges.",
			func(s *Settings) *time.Duration { return &s.ReturnDelay }),
		automatic("0 for a share of the broker's memory, usually 16MiB and up to 64MiB", size("replication-window", "0", 1<<20, 1<<40,
			"Maximum bytes in flight to a follower. A follower that lags further catches up from disk independently.",
			func(s *Settings) *int64 { return &s.ReplicationWindow })),
		automatic("0 for half of the broker's recent write rate, and at least 32MiB", size("repair-rate", "0", 1<<10, 1<<40,
			"Bytes per second that a broker fetches to repair its replicas after downtime or disk loss.",
			func(s *Settings) *int64 { return &s.RepairRate })),
		size("drain-rate", "1GiB", 1<<10, 1<<40, "Bytes per second that a broker fetches while another broker is decommissioning. "+
			"The higher of this and `repair-rate` applies.", func(s *Settings) *int64 { return &s.DrainRate }),
	),
	section(network, everyone,
		text("bind", "", "an IP address", "Address to listen on. Defaults to this broker's entry in `brokers` if that is an IP address, otherwise all interfaces, "+
			"or 127.0.0.1 while `auth` is not set. "+
			"Unless it is set, `client-port` and `metrics-port` also listen on 127.0.0.1 if they are free there.", func(s *Settings) *string { return &s.Bind }),
		port("client-port", "9250", "Port for discovery and the admin API. It also serves the produce and consume routes, so most clients need only this port.",
			func(s *Settings) *int { return &s.ClientPort }),
		port("producer-port", "9251", "Port for the HTTP produce API.", func(s *Settings) *int { return &s.ProducerPort }),
		port("consumer-port", "9252", "Port for the HTTP consume API.", func(s *Settings) *int { return &s.ConsumerPort }),
		port("metrics-port", "9253", "Port for Prometheus metrics and profiles.", func(s *Settings) *int { return &s.MetricsPort }),
		port("producer-binary-port", "9254", "Port for the binary produce protocol.", func(s *Settings) *int { return &s.ProducerBinaryPort }),
		port("gossip-port", "9255", "Interbroker port for leadership and other control traffic.", func(s *Settings) *int { return &s.GossipPort }),
		port("gossip-data-port", "9256", "Interbroker port for records.", func(s *Settings) *int { return &s.GossipDataPort }),
		number("max-connections", "10000", 1, 1_000_000, "Maximum concurrent connections on each client port. Connections are also "+
			"rejected when the total across ports would leave too few file descriptors for logs (`ulimit -n`).",
			func(s *Settings) *int { return &s.MaxConnections }),
	),
	section(network, everyone, proxyProtocolSettings...),
	section(network, everyone, kafkaSettings...),
	section(storage, everyone,
		text("data-dir", "data", "a folder", "Directory for all broker data. It belongs to one broker and can be used by one process at a time.",
			func(s *Settings) *string { return &s.DataDir }),
		choice("flush", "always", []string{"always", "interval"}, "When to fsync records. `always` syncs before acknowledging, with group commit. `interval` syncs at "+
			"least every `flush-interval`, so a power failure can lose recently acknowledged records.",
			func(s *Settings, word string) { s.FlushAlways = word == "always" }),
		duration("flush-interval", "200ms", time.Millisecond, time.Hour, "With `flush=interval`, how long an acknowledged record may remain unsynced on each replica. Shorter "+
			"intervals cost more I/O, because each flush syncs every modified log.", func(s *Settings) *time.Duration { return &s.FlushInterval }),
		size("segment-bytes", "128MiB", topology.MinSegmentBytes, topology.MaxSegmentBytes, "Size at which a log rolls to a new segment file.", func(s *Settings) *int64 { return &s.SegmentBytes }),
		duration("segment-age", "24h", topology.MinSegmentMS*time.Millisecond, 3650*day, "Age at which a log rolls to a new segment file, regardless of size.",
			func(s *Settings) *time.Duration { return &s.SegmentAge }),
		size("scrub-rate", "8MiB", 0, 1<<40, "Bytes per second that a broker reads in the background to find damage in its logs. 0 turns this off.",
			func(s *Settings) *int64 { return &s.ScrubRate }),
		duration("scrub-interval", "10m", time.Second, 7*day, "Least time between the starts of two scrub passes over all logs.",
			func(s *Settings) *time.Duration { return &s.ScrubInterval }),
		automatic("0 for the larger of 16MiB and 2 % of the disk", size("reserve-bytes", "0", 1<<20, 1<<50, "Disk space that producers cannot use, so that polls, offset commits and leader elections continue when the disk is full.",
			func(s *Settings) *int64 { return &s.ReserveBytes })),
	),
	section(topics, everyone,
		onOff("topic-auto-create", "true", "Create a missing topic when a client produces to it.",
			func(s *Settings) *bool { return &s.TopicAutoCreate }),
		partitions("default-partitions", "0", "Partition count for topics created without one.",
			func(s *Settings) *int { return &s.DefaultPartitions }),
		choice("default-partitioner", "murmur2", topology.SettingKeywords("partitioner"),
			"Partitioner for new topics that name none ([producing.md](../streams/producing.md#choose-a-partitioner)). Existing topics keep theirs.",
			func(s *Settings, word string) { s.DefaultPartitioner = topology.Partitioner(word) }),
		number("max-partitions", "400000", 1, 100_000_000, "Maximum partitions of all topics together. Existing topics above it keep working. Use the same value on all brokers.",
			func(s *Settings) *int { return &s.MaxPartitions }),
		automatic("0 for up to 4/5 of `max-partitions`", number("max-partitions-per-principal", "0", 1, 100_000_000,
			"Maximum partitions of the topics that one principal has created. It applies only with authentication. Use the same value on all brokers.",
			func(s *Settings) *int { return &s.MaxPrincipalPartitions })),
		unbounded(time.Duration(-1), duration("retention-age", "7d", time.Second, 36500*day, "How long records are kept, measured from when they were stored. Topics can override it."+keptIfUnset, func(s *Settings) *time.Duration { return &s.RetentionAge }),
			func(s *Settings) *time.Duration { return &s.RetentionAge }),
		unbounded(int64(-1), size("retention-bytes", "-1", 1, math.MaxInt64, "Partition size above which the oldest records are deleted. Topics can override it."+keptIfUnset, func(s *Settings) *int64 { return &s.RetentionBytes }),
			func(s *Settings) *int64 { return &s.RetentionBytes }),
		automatic("0 for no default", duration("local-retention-age", "0", time.Second, 3650*day,
			"Turns on tiered storage for all topics that are not compacted: older records leave the disks once they are archived. Needs `archive-url`. Topics can override it.",
			func(s *Settings) *time.Duration { return &s.LocalRetentionAge })),
		automatic("0 for no default", size("local-retention-bytes", "0", 1, math.MaxInt64,
			"Like `local-retention-age`, but limits the size of each partition on disk.", func(s *Settings) *int64 { return &s.LocalRetentionBytes })),
		size("max-record-bytes", "1MiB", 1, 32<<20, "Maximum record size, including key, value and headers. For Kafka clients it limits the compressed batch. Topics can override it.",
			func(s *Settings) *int { return &s.MaxRecordBytes }),
	),
	section(producing, everyone,
		size("max-request-bytes", "16MiB", 1<<10, 512<<20, "Maximum request body size after decompression. For Kafka clients it limits the request as sent, and only if it is set; otherwise their limit is 100MiB.",
			func(s *Settings) *int { return &s.MaxRequestBytes }),
		automatic("0 for a share of the broker's memory, usually 64MiB and up to 512MiB", size("memory-budget", "0", 1<<20, 1<<40,
			"Memory for the bodies of produce requests; their parsed records may use three times as much again (32MiB at least). "+
				"Bodies that are still arriving may use as much again (16MiB at least). Further requests wait, and then get 429. "+
				"At least `max-request-bytes`.",
			func(s *Settings) *int64 { return &s.MemoryBudget })),
		duration("produce-timeout", "4s", 10*time.Millisecond, 10*time.Minute, "How long a request waits for a leader or a quorum before it fails with 503 (not written) or 504 (outcome unknown). Behind a burst of other writes, it waits up to 16s longer.",
			func(s *Settings) *time.Duration { return &s.ProduceTimeout }),
		duration("linger", "500us", 0, time.Second, "Maximum time that a record waits to be batched with others when several requests are in flight. A lone request never waits.", func(s *Settings) *time.Duration { return &s.Linger }),
		choice("keyless-routing", "spread", []string{"spread", "zone"}, "Where HTTP records without a key go. `spread` rotates through all partitions. `zone` uses those whose leader is in the "+
			"receiving broker's zone, if there are any.", func(s *Settings, word string) { s.KeylessInZone = word == "zone" }),
		duration("idempotency-window", "10m", time.Second, 7*day, "How long an `Idempotency-Key` is remembered.",
			func(s *Settings) *time.Duration { return &s.IdempotencyWindow }),
		number("max-producers", "50000", 100, 10_000_000, "Maximum producer-partition pairs tracked for sequence number deduplication, at about 0.5 to 5 KiB "+
			"each. The principal that holds the most loses its least recently used entries first; idle entries expire after a day.",
			func(s *Settings) *int { return &s.MaxProducers }),
	),
	section(consuming, everyone,
		duration("consumer-idle-timeout", "2m", time.Second, day, "How long a consumer may be inactive before it is removed from its group.",
			func(s *Settings) *time.Duration { return &s.ConsumerIdleTimeout }),
		duration("rejoin-grace", "3s", 0, time.Hour, "How long a disconnected consumer keeps its partitions, so that it can reconnect without a rebalance. "+
			"Applies to connection-bound consumers and streams. A goodbye releases partitions immediately.", func(s *Settings) *time.Duration { return &s.RejoinGrace }),
		duration("max-poll-wait", "30s", 0, 10*time.Minute, "Maximum time that a poll may wait for records.",
			func(s *Settings) *time.Duration { return &s.MaxPollWait }),
		automatic("0 for 2MiB, or up to 8MiB for a Go client", size("max-poll-bytes", "0", 1<<10, 512<<20, "Maximum poll response size. A larger record batch is returned on its own. A response may also end once 64MiB were decompressed for it.",
			func(s *Settings) *int { return &s.MaxPollBytes })),
		automatic("0 for a share of the broker's memory, usually 64MiB and up to 512MiB", size("read-memory-budget", "0", 1<<20, 1<<40,
			"Memory for responses to polls, reads and streams; responses proxied from other brokers get half as much again, "+
				"and events that wait for streams a quarter. "+
				"As it fills, responses shrink. Then requests queue for up to 5s and are rejected with 429.",
			func(s *Settings) *int64 { return &s.ReadMemoryBudget })),
		duration("commit-interval", "200ms", time.Millisecond, time.Minute, "Minimum interval between writes of offsets committed by polls. Explicit commits are written immediately.", func(s *Settings) *time.Duration { return &s.CommitInterval }),
		automatic("0 to keep groups forever", duration("group-retention", "0", time.Second, 3650*day,
			"How long a consumer group without members keeps its committed offsets and settings. Except for Kafka groups, time counts only while all brokers are up."+keptIfUnset,
			func(s *Settings) *time.Duration { return &s.GroupRetention })),
		number("max-group-offsets", "250000", 100, 1_000_000_000, "Maximum committed offsets of HTTP consumer groups, on the partitions that one broker leads. "+
			"At the limit, existing groups keep working; new groups and topics of groups are rejected with 429.", func(s *Settings) *int { return &s.MaxGroupOffsets }),
		number("max-retries", "1000", 1, 10_000, "Maximum nacked records awaiting redelivery, per group and partition. Further nacks are rejected with 429.", func(s *Settings) *int { return &s.MaxRetries }),
		size("queue-memory", "64MiB", 1<<20, 1<<40, "Memory for queues and their jobs in progress, about 200 bytes each. "+
			"Delayed and retrying jobs may use as much again, and so may the counting of backlogs. "+
			"At the limit, queues stop reading ahead, and new ones are rejected with 429.", func(s *Settings) *int64 { return &s.QueueMemory }),
		choice("poll-compression", "none", []string{"none", "zstd"}, "Compression of binary poll responses.",
			func(s *Settings, word string) { s.PollCompression = word }),
		duration("lag-refresh", "10s", 0, time.Hour, "How often the lag monitor samples group offsets; 0 disables it. The monitor is idle while there are no groups.", func(s *Settings) *time.Duration { return &s.LagRefresh }),
		number("lag-max-partitions", "30000", 1, 10_000_000, "Maximum group-partition pairs that the lag monitor tracks on one broker, divided equally among principals. "+
			"Further groups have no lag metrics.", func(s *Settings) *int { return &s.LagMaxPartitions }),
		onOff("lag-partition-metrics", "true", "Export lag metrics for each group and partition. Turn it off with thousands of groups; the per-group metrics remain.",
			func(s *Settings) *bool { return &s.LagPartitionMetrics }),
		text("lag-cluster", "skein", "a name", "Cluster name that the lag monitor uses in `/v3/kafka` and in metrics.",
			func(s *Settings) *string { return &s.LagCluster }),
		duration("lag-stop-least", "30s", time.Second, 7*24*time.Hour, "Minimum time that records must wait before the lag monitor reports an inactive group as stopped, "+
			"however often the group used to commit.", func(s *Settings) *time.Duration { return &s.LagStopLeast }),
		duration("lag-stop-most", "10m", time.Second, 7*24*time.Hour, "Maximum time that records wait before the lag monitor reports a partition as stopped or stalled, however "+
			"rarely its group used to commit. While its member drains a backlog, also of another topic, it gets only a warning.",
			func(s *Settings) *time.Duration { return &s.LagStopMost }),
		number("max-streams", "1000", 1, 1_000_000, "Maximum concurrent server-sent event streams. Further streams are rejected with 429.",
			func(s *Settings) *int { return &s.MaxStreams }),
		number("stream-partitions", "4096", 1, 4096, "Maximum partitions in a stream without a group. Each event ID encodes the offsets of all of them. No topic grows past it.",
			func(s *Settings) *int { return &s.StreamPartitions }),
		duration("stream-heartbeat", "15s", time.Second, 10*time.Minute, "Interval between heartbeats on an idle stream, capped at 1m. Streams can override it.", func(s *Settings) *time.Duration { return &s.StreamHeartbeat }),
		origins("stream-origins", "Comma-separated web origins that may read streams from a browser, such as `https://shop.example`. "+
			"Other clients are not affected.",
			func(s *Settings) *[]string { return &s.StreamOrigins }),
		origins("allowed-origins", "Comma-separated web origins that may use the whole HTTP API from a browser (CORS). Cross-origin writes from "+
			"other pages get 403. Once this is set, same-origin pages must be listed too, which stops writes through DNS rebinding.",
			func(s *Settings) *[]string { return &s.AllowedOrigins }),
		matching(regexp.MustCompile(`^(https?://[^/?#@\s]+/?)?$`), text("sqs-url", "", "a URL without a path, such as `https://sqs.example:9250`",
			"Address that the URLs of SQS queues begin with. By default it is the scheme and `Host` of each request. "+
				"Set it behind a proxy that terminates TLS.", func(s *Settings) *string { return &s.SQSURL })),
		onOff("sqs-encrypted-volumes", "false", "Declare that the brokers' volumes and archive are encrypted, so that SQS queues accept "+
			"`SqsManagedSseEnabled=true`. The broker encrypts nothing itself.", func(s *Settings) *bool { return &s.SQSEncryptedVolumes }),
	),
	tlsSettings,
	authSettings,
	archiveSettings,
	schemaSettings,
	section("Links", everyone,
		text("links-file", "", "a path", "YAML file with the links that mirror other clusters. All brokers need the same one, and read it at startup.",
			func(s *Settings) *string { return &s.LinksFile }),
	),
	section("Webhooks", everyone,
		text("webhooks-file", "", "a path", "YAML file with the webhooks that queues may push to. All brokers need the same one, and read it at startup.",
			func(s *Settings) *string { return &s.WebhooksFile }),
	),
	section(process, everyone,
		choice("log-level", "info", []string{"debug", "info", "warn", "error"}, "Minimum level of log messages.",
			func(s *Settings, word string) { s.LogLevel = word }),
		choice("log-format", "json", []string{"json", "console"}, "Log format: one JSON object per line, or human-readable text.",
			func(s *Settings, word string) { s.LogFormat = word }),
		onOff("pprof", "false", "Serve profiles under `/debug/pprof/` on `metrics-port`.",
			func(s *Settings) *bool { return &s.Pprof }),
		duration("shutdown-quorum-timeout", "0", 0, 7*day, "How long a broker postpones its shutdown while another replica of its "+
			"ranges is down or catching up. 0 disables the wait.", func(s *Settings) *time.Duration { return &s.ShutdownQuorumTimeout }),
		duration("shutdown-delay", "0", 0, 10*time.Minute, "How long the broker keeps serving after a stop signal while reporting not ready, so that load balancers can remove it.", func(s *Settings) *time.Duration { return &s.ShutdownDelay }),
		duration("shutdown-timeout", "25s", time.Second, time.Hour, "How long in-flight requests may take to finish during shutdown, once the broker stops accepting new ones.",
			func(s *Settings) *time.Duration { return &s.ShutdownTimeout }),
	),
)

// rule is what the Helm chart needs to validate a setting before a broker sees it. A value is valid
// if it is one of Words, or if it has the setting's kind and meets Min, Max and Pattern.
type rule struct {
	Words   []string `json:"words,omitempty"` // in lower case, without hyphens and underscores
	Min     float64  `json:"min,omitempty"`   // in bytes or nanoseconds, if the kind has a unit
	Max     float64  `json:"max,omitempty"`
	Pattern string   `json:"pattern,omitempty"`
}

const zoneAllowed = "up to 63 letters, digits, hyphens, underscores and dots"

// zonePattern admits every Kubernetes label value.
var zonePattern = regexp.MustCompile(`^[\w.-]{0,63}$`)
