package conf

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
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

	set func(s *Settings, text string) error // refuses with errNotAllowed or a better reason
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
		return "; written as 64MiB, 1GiB or 1048576"
	case Duration:
		return "; written as 500us, 50ms, 24h or 7d"
	default:
		return ""
	}
}

// Env is the environment variable of the setting: "SKEIN_DATA_DIR".
func (s Setting) Env() string {
	return "SKEIN_" + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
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
	cluster   = "The broker and its cluster"
	network   = "Ports and addresses"
	storage   = "Storage"
	topics    = "Topics"
	producing = "Producing"
	consuming = "Consuming"
	process   = "The process"
)

var table = slices.Concat(
	section(cluster, serve,
		number("ordinal", "", 0, topology.Ordinal(token.MaxSize-1), "Number of this broker: its place in `brokers`, from 0. "+
			"Without it, a broker alone is 0, and one of several takes the number that its host name ends in, as those of a "+
			"StatefulSet do (`skein-2`).",
			func(s *Settings) *topology.Ordinal { return &s.Ordinal }),
		list("brokers", "", "host names and addresses, without ports", "Hosts of all brokers of the cluster, in the order of their "+
			"ordinals, with commas between. Empty for a broker alone.",
			func(s *Settings) *[]string { return &s.Brokers }),
		text("brokers-file", "", "a file", "File that lists the hosts instead of `brokers`, one a line in the order of their ordinals. It is "+
			"followed while the broker runs: the cluster grows and shrinks with it ([operations.md](operations.md#growing-and-shrinking)).",
			func(s *Settings) *string { return &s.BrokersFile }),
		text("stateful-set", "", "the name of a StatefulSet", "On Kubernetes, instead of `brokers`: the StatefulSet whose pods the brokers are. Its replicas "+
			"are followed while the broker runs: the cluster grows and shrinks with `kubectl scale` ([operations.md](operations.md#on-kubernetes)).",
			func(s *Settings) *string { return &s.StatefulSet }),
		text("advertise", "", "a host name or address, without a port", "Host by which clients reach a broker that is alone. Without it, "+
			"they are told the address it binds to, else its host name. Where `brokers` is set, that is what they are told.",
			func(s *Settings) *string { return &s.Advertise }),
		duration("drain-timeout", "10m", time.Second, 7*day, "How long a broker that leaves the cluster waits until others lead its ranges and hold "+
			"all that it holds. After that it ends, and says what is left.", func(s *Settings) *time.Duration { return &s.DrainTimeout }),
	),
	section(cluster, everyone,
		duration("heartbeat-interval", "100ms", 10*time.Millisecond, time.Minute, "How often a leader tells its followers that it is there, "+
			"and brokers ask each other.", func(s *Settings) *time.Duration { return &s.HeartbeatInterval }),
		duration("failure-timeout", "1s", 50*time.Millisecond, 10*time.Minute, "A broker that is silent for this long counts as down, and the "+
			"first follower takes its range over. At least twice `heartbeat-interval`. A killed process is noticed at once.",
			func(s *Settings) *time.Duration { return &s.FailureTimeout }),
		duration("lease", "1s", 50*time.Millisecond, 10*time.Minute, "A leader that no majority of its replicas has answered for this long "+
			"serves no groups until one does.", func(s *Settings) *time.Duration { return &s.Lease }),
		duration("return-delay", "3s", 0, time.Hour, "How long a broker that is back waits until it takes its range over again.",
			func(s *Settings) *time.Duration { return &s.ReturnDelay }),
		automatic("0 for a 32nd part of the memory limit of the container or process, 16MiB at most", size("replication-window", "0", 1<<20, 1<<40,
			"Bytes that may be on their way to a follower. One that is further behind is served from disk, and waits for nobody.",
			func(s *Settings) *int64 { return &s.ReplicationWindow })),
		size("repair-rate", "32MiB", 1<<10, 1<<40, "Bytes a second that a broker fetches from others to hold all that it should, after it "+
			"was away or lost its disk.", func(s *Settings) *int64 { return &s.RepairRate }),
		size("drain-rate", "1GiB", 1<<10, 1<<40, "Bytes per second that a broker fetches while another broker is decommissioning. "+
			"The higher of this and `repair-rate` applies.", func(s *Settings) *int64 { return &s.DrainRate }),
	),
	section(network, everyone,
		text("bind", "", "an address", "Address to listen on. Without it, the broker's own entry of `brokers` when that is an address, "+
			"else all interfaces.", func(s *Settings) *string { return &s.Bind }),
		port("client-port", "9250", "Discovery, the admin API, and the produce and consume paths too, so one port is enough for most users.",
			func(s *Settings) *int { return &s.ClientPort }),
		port("producer-port", "9251", "Produce over HTTP.", func(s *Settings) *int { return &s.ProducerPort }),
		port("consumer-port", "9252", "Consume over HTTP.", func(s *Settings) *int { return &s.ConsumerPort }),
		port("metrics-port", "9253", "Metrics for Prometheus, and profiles.", func(s *Settings) *int { return &s.MetricsPort }),
		port("producer-binary-port", "9254", "Produce by the binary protocol.", func(s *Settings) *int { return &s.ProducerBinaryPort }),
		port("gossip-port", "9255", "Between brokers: who leads what.", func(s *Settings) *int { return &s.GossipPort }),
		port("gossip-data-port", "9256", "Between brokers: records.", func(s *Settings) *int { return &s.GossipDataPort }),
		number("max-connections", "10000", 1, 1_000_000, "Connections at one time, on each HTTP port and the binary one. Further ones are refused, and so are those of all ports together that would leave the process too few files for its logs (`ulimit -n`).",
			func(s *Settings) *int { return &s.MaxConnections }),
	),
	section(storage, everyone,
		text("data-dir", "data", "a folder", "Folder of all that the broker stores. It belongs to one broker, and one process at a time.",
			func(s *Settings) *string { return &s.DataDir }),
		choice("flush", "always", []string{"always", "interval"}, "When records are flushed to disk: `always` before they are "+
			"acknowledged, all that wait together; `interval` at least each `flush-interval`, so that the loss of power may "+
			"take what was acknowledged last.",
			func(s *Settings, word string) { s.FlushAlways = word == "always" }),
		duration("flush-interval", "200ms", time.Millisecond, time.Hour, "With `flush=interval`, how long an acknowledged record may be "+
			"in memory only, on each of its brokers. A shorter one costs more: each flushes every log that was written meanwhile.", func(s *Settings) *time.Duration { return &s.FlushInterval }),
		size("segment-bytes", "128MiB", topology.MinSegmentBytes, topology.MaxSegmentBytes, "Size at which the file of a log is closed and "+
			"the next begins. Retention removes whole files.", func(s *Settings) *int64 { return &s.SegmentBytes }),
		duration("segment-age", "24h", topology.MinSegmentMS*time.Millisecond, 3650*day, "Age at which that happens to a file that is smaller.",
			func(s *Settings) *time.Duration { return &s.SegmentAge }),
		automatic("0 for the larger of 16MiB and 2 % of the disk", size("reserve-bytes", "0", 1<<20, 1<<50, "Room on disk that is kept "+
			"back from produce, so that polls, commits and decisions go on when the disk is full.",
			func(s *Settings) *int64 { return &s.ReserveBytes })),
	),
	section(topics, everyone,
		onOff("topic-auto-create", "true", "Whether producing to a topic that does not exist creates it.",
			func(s *Settings) *bool { return &s.TopicAutoCreate }),
		partitions("default-partitions", "0", "Partitions of a topic that names none.",
			func(s *Settings) *int { return &s.DefaultPartitions }),
		unbounded(time.Duration(-1), duration("retention-age", "7d", time.Second, 36500*day, "Age at which records are removed, by when "+
			"they were stored. A topic can say otherwise.", func(s *Settings) *time.Duration { return &s.RetentionAge }),
			func(s *Settings) *time.Duration { return &s.RetentionAge }),
		unbounded(int64(-1), size("retention-bytes", "-1", 1, math.MaxInt64, "Bytes above which the oldest records of a partition are removed. "+
			"A topic can say otherwise.", func(s *Settings) *int64 { return &s.RetentionBytes }),
			func(s *Settings) *int64 { return &s.RetentionBytes }),
		size("max-record-bytes", "1MiB", 1, 32<<20, "Largest record: key, value and headers. A topic can say otherwise.",
			func(s *Settings) *int { return &s.MaxRecordBytes }),
	),
	section(producing, everyone,
		size("max-request-bytes", "16MiB", 1<<10, 512<<20, "Largest body of a request, after unpacking.",
			func(s *Settings) *int { return &s.MaxRequestBytes }),
		automatic("0 for a quarter of the memory limit of the container or process, 64MiB at most", size("memory-budget", "0", 1<<20, 1<<40,
			"Memory for the bodies of produce requests; their parsed records may use three times as much again (32MiB at least). "+
				"Further requests get 429. At least `max-request-bytes`.",
			func(s *Settings) *int64 { return &s.MemoryBudget })),
		duration("produce-timeout", "4s", 10*time.Millisecond, 10*time.Minute, "How long a request may wait for a leader, or for a majority of "+
			"replicas, before it is answered with 503 (not written) or 504 (unknown).",
			func(s *Settings) *time.Duration { return &s.ProduceTimeout }),
		duration("linger", "500us", 0, time.Second, "Longest time that a record waits for others, to be stored with them, when several "+
			"requests are in flight. A request alone never waits.", func(s *Settings) *time.Duration { return &s.Linger }),
		duration("idempotency-window", "10m", time.Second, 7*day, "How long an `Idempotency-Key` is remembered.",
			func(s *Settings) *time.Duration { return &s.IdempotencyWindow }),
		number("idempotency-keys", "10000", 1, 10_000_000, "How many of them are remembered per partition; the oldest go first.",
			func(s *Settings) *int { return &s.IdempotencyKeys }),
		number("max-producers", "50000", 100, 10_000_000, "How many pairs of a producer that numbers its batches and a partition are remembered; "+
			"about 0.5 to 5 KiB each. Those that sent nothing for longest go first, and all after a day.",
			func(s *Settings) *int { return &s.MaxProducers }),
	),
	section(consuming, everyone,
		duration("consumer-idle-timeout", "2m", time.Second, day, "A consumer that sends nothing for this long leaves its group.",
			func(s *Settings) *time.Duration { return &s.ConsumerIdleTimeout }),
		duration("rejoin-grace", "3s", 0, time.Hour, "A consumer whose connection closes keeps its partitions for this long: it has them when it "+
			"is back by then, and nobody else is given them meanwhile. It is for consumers that their connection stands for and for streams; a goodbye hands the "+
			"partitions on at once.", func(s *Settings) *time.Duration { return &s.RejoinGrace }),
		duration("max-poll-wait", "30s", 0, 10*time.Minute, "Longest time that a poll may wait for records.",
			func(s *Settings) *time.Duration { return &s.MaxPollWait }),
		size("max-poll-bytes", "2MiB", 1<<10, 512<<20, "Largest answer to a poll. A chunk that is larger comes alone.",
			func(s *Settings) *int { return &s.MaxPollBytes }),
		automatic("0 for an eighth of the memory limit of the container or process, 64MiB at most", size("read-memory-budget", "0", 1<<20, 1<<40,
			"Memory for responses to polls, reads and streams; responses proxied from other brokers get half as much again. "+
				"As it fills, responses shrink. Then requests queue for up to 5s and are rejected with 429.",
			func(s *Settings) *int64 { return &s.ReadMemoryBudget })),
		duration("commit-interval", "200ms", time.Millisecond, time.Minute, "Positions that polls commit are written at most this often. "+
			"A commit that is asked for is written at once.", func(s *Settings) *time.Duration { return &s.CommitInterval }),
		automatic("0 to keep groups forever", duration("group-retention", "0", time.Second, 3650*day,
			"How long a consumer group without members keeps its committed offsets and settings. Time counts only while all brokers are up.",
			func(s *Settings) *time.Duration { return &s.GroupRetention })),
		number("max-retries", "1000", 1, 10_000, "How many refused records of a group may wait on a partition to be delivered again. Further ones are "+
			"refused with 429.", func(s *Settings) *int { return &s.MaxRetries }),
		choice("poll-compression", "none", []string{"none", "zstd"}, "Compression of binary polls.",
			func(s *Settings, word string) { s.PollCompression = word }),
		duration("lag-refresh", "10s", 0, time.Hour, "How often the lag monitor looks where groups stand; 0 turns it off. "+
			"It costs nothing while there are no groups.", func(s *Settings) *time.Duration { return &s.LagRefresh }),
		text("lag-cluster", "skein", "a name", "What the lag monitor calls this cluster, in `/v3/kafka` and in metrics.",
			func(s *Settings) *string { return &s.LagCluster }),
		duration("lag-stop-least", "30s", time.Second, 7*24*time.Hour, "Records wait for at least this long before the lag monitor says that a silent group has "+
			"stopped, however often it has committed before.", func(s *Settings) *time.Duration { return &s.LagStopLeast }),
		duration("lag-stop-most", "10m", time.Second, 7*24*time.Hour, "And for at most this long, however seldom.",
			func(s *Settings) *time.Duration { return &s.LagStopMost }),
		number("max-streams", "1000", 1, 1_000_000, "Streams (server-sent events) at one time. Further ones are refused with 429.",
			func(s *Settings) *int { return &s.MaxStreams }),
		number("stream-partitions", "256", 1, 4096, "Partitions of a stream without a group. The id of each event tells where all of them stand.",
			func(s *Settings) *int { return &s.StreamPartitions }),
		duration("stream-heartbeat", "15s", time.Second, 10*time.Minute, "How often a stream gives a sign of life that has nothing to tell. "+
			"A stream can say otherwise.", func(s *Settings) *time.Duration { return &s.StreamHeartbeat }),
		origins("stream-origins", "Web pages of other origins that may read streams, "+
			"`https://shop.example`, with commas between. Programs that are no browsers need none.",
			func(s *Settings) *[]string { return &s.StreamOrigins }),
		origins("allowed-origins", "Comma-separated web origins that may use the whole HTTP API from a browser (CORS). Cross-origin writes from "+
			"other pages get 403. Once this is set, same-origin pages must be listed too, which stops writes through DNS rebinding.",
			func(s *Settings) *[]string { return &s.AllowedOrigins }),
	),
	section(process, everyone,
		choice("log-level", "info", []string{"debug", "info", "warn", "error"}, "Lines below this level are left out of the log.",
			func(s *Settings, word string) { s.LogLevel = word }),
		choice("log-format", "json", []string{"json", "console"}, "Form of the log: one JSON object a line, or text for people.",
			func(s *Settings, word string) { s.LogFormat = word }),
		onOff("pprof", "false", "Whether `metrics-port` serves profiles, under `/debug/pprof/`.",
			func(s *Settings) *bool { return &s.Pprof }),
		duration("shutdown-quorum-timeout", "0", 0, 7*day, "How long a broker postpones its shutdown while another replica of its "+
			"ranges is down or catching up. 0 disables the wait.", func(s *Settings) *time.Duration { return &s.ShutdownQuorumTimeout }),
		duration("shutdown-delay", "0", 0, 10*time.Minute, "How long the broker goes on serving, but not ready, after the signal to stop, so "+
			"that load balancers notice.", func(s *Settings) *time.Duration { return &s.ShutdownDelay }),
		duration("shutdown-timeout", "25s", time.Second, time.Hour, "How long requests in flight may take to end after that.",
			func(s *Settings) *time.Duration { return &s.ShutdownTimeout }),
	),
)
