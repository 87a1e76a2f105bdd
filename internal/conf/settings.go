package conf

import (
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Settings are the settings of one broker, checked and resolved. Sizes are in bytes.
type Settings struct {
	// Who the broker is.

	Ordinal      topology.Ordinal // place in Hosts; where ListChanges it may lie beyond the list
	Brokers      []string         // hosts in ordinal order, as set; nil for a broker alone
	BrokersFile  string           // that lists them, and is followed; "" without one
	Zone         string           // failure domain of this broker; "" for none
	ZoneNode     string           // Kubernetes node whose label supplies an unset Zone
	StatefulSet  string           // whose pods they are, and is followed; "" without one
	PodIP        netip.Addr       // of this broker's pod; may be zero
	Advertise    string           // as set; see Hosts
	Hosts        []string         // Brokers, or the one host that clients are told; nil where ListChanges, else never empty
	DrainTimeout time.Duration    // a broker that leaves the cluster ends after this long, whatever is left

	// How brokers watch and copy each other.

	HeartbeatInterval time.Duration // between heartbeats of a leader, and pings
	FailureTimeout    time.Duration // a broker that is silent for this long is down; >= 2 HeartbeatInterval
	Lease             time.Duration // a leader that a majority did not answer for this long serves no group (P8)
	ReturnDelay       time.Duration // a natural leader that is back takes over after this long
	ReplicationWindow int64         // bytes in flight to a follower, above which it is served from disk
	DrainRate         int64         // repair bytes per second while a broker is decommissioning
	RepairRate        int64         // bytes a second that a replica fetches for repair; 0 follows the write rate

	// Where it listens. Port 0 takes a free one.

	Bind               string // address to bind; "" is all interfaces, or LocalHost if Auth.LocalOnly
	Loopback           bool   // bind was not set, so the client and metrics ports also listen on 127.0.0.1
	ClientPort         int    // discovery, admin, and the produce and consume paths
	ProducerPort       int    // produce over HTTP
	ConsumerPort       int    // consume over HTTP
	MetricsPort        int    // Prometheus, and profiles when Pprof
	ProducerBinaryPort int    // binary produce protocol
	GossipPort         int    // between brokers: ownership
	GossipDataPort     int    // between brokers: records
	MaxConnections     int    // at one time, on each HTTP port

	Kafka, KafkaExternal     KafkaListener
	KafkaGroupMemory         int64 // bytes
	TransactionMemory        int64 // bytes
	TransactionMaxTimeout    time.Duration
	TransactionalIDRetention time.Duration
	KafkaFetchZstd           string // auto, always or never
	KafkaFetchVerify         string // auto or always

	TLS, PeerTLS  TLS
	ProxyProtocol ProxyProtocol

	// How records are stored.

	DataDir       string
	FlushAlways   bool          // durable before the acknowledgement (P5); else at least every FlushInterval
	FlushInterval time.Duration // > 0
	SegmentBytes  int64         // a segment file rolls at this size
	SegmentAge    time.Duration // and at this age
	ScrubRate     int64         // bytes per second; 0 is off
	ScrubInterval time.Duration
	ReserveBytes  int64 // space on disk kept back from produce; 0: the larger of 16 MiB and 2 %

	MaxPartitions          int // of all topics
	MaxPrincipalPartitions int // of the topics that one principal created; 0: its fair share

	// What a topic has that does not say otherwise.

	TopicAutoCreate    bool // produce creates topics
	DefaultPartitioner topology.Partitioner
	DefaultPartitions  int           // 1 or 3·2^k; 0 where ListChanges: by the number of brokers when the topic is made
	RetentionAge       time.Duration // records older than this go; negative: none
	RetentionBytes     int64         // kept per partition; negative: no bound
	MaxRecordBytes     int           // key, value and headers of a record

	// ExplicitRetention lists the retention settings that were given. Only those can shorten the
	// cluster's retention; see RetentionSetting.
	ExplicitRetention []RetentionSetting

	// Either limit makes topics tiered by default; 0: none.
	LocalRetentionAge   time.Duration
	LocalRetentionBytes int64

	// How records are taken in.

	MaxRequestBytes    int           // body of a request, unpacked; >= MaxRecordBytes
	KafkaFrameBytes    int           // of a Kafka Produce request; derived
	KafkaBufferedBytes int           // of any other Kafka request; derived, <= KafkaFrameBytes
	MemoryBudget       int64         // of requests and batches in flight; > 0, >= MaxRequestBytes
	ProduceTimeout     time.Duration // a request whose range has no leader, or no majority, is answered after this long
	KeylessInZone      bool          // keyless records prefer leaders in this broker's zone
	Linger             time.Duration // longest wait for others when several requests are in flight; 0: none
	IdempotencyWindow  time.Duration // how long a key is remembered
	MaxProducers       int           // that number their batches

	// How they are read.

	ConsumerIdleTimeout time.Duration // a consumer that is not heard of for this long leaves its groups
	RejoinGrace         time.Duration // and one whose connection closed is waited for this long; 0: not at all
	MaxPollWait         time.Duration // longest wait of a poll for data
	ReadMemoryBudget    int64         // for responses to polls, reads and streams; > 0
	MaxPollBytes        int           // of a poll response, unless one record is larger; 0 leaves it to the read service
	CommitInterval      time.Duration // commits by polls are written at most this often
	GroupRetention      time.Duration // a group without members is deleted after this long; 0: never
	MaxGroupOffsets     int           // of HTTP consumer groups on one broker
	QueueMemory         int64         // for the definitions and entries of queues
	MaxRetries          int           // records of a group and partition that wait to be delivered again
	PollCompression     string        // of binary polls: none or zstd
	LagMaxPartitions    int           // group-partition pairs that one broker monitors
	LagRefresh          time.Duration // between two looks at where groups stand; 0: never
	LagPartitionMetrics bool          // export lag series for each partition
	LagCluster          string        // what the lag monitor calls this cluster
	LagStopLeast        time.Duration // records wait at least this long before a silent group has stopped
	LagStopMost         time.Duration // and at most this long; >= LagStopLeast
	MaxStreams          int           // streams at one time
	StreamPartitions    int           // of a stream without a group
	StreamHeartbeat     time.Duration // between signs of life of a stream that has nothing to tell
	AllowedOrigins      []string      // web origins that may use the whole API; "*" is all
	StreamOrigins       []string      // of web pages that may read streams; "*" is all
	SQSURL              string        // that the URLs of SQS queues begin with; empty means the request's host
	SQSEncryptedVolumes bool          // the operator declares that stored records are encrypted

	Auth            Auth
	securitySetting string // flag or variable of a TLS or authentication setting that was given, if any

	// The process.

	LogLevel        string // debug, info, warn or error
	LogFormat       string // json or console
	Archive         Archive
	BackupInterval  time.Duration // 0: no cuts
	BackupRetention time.Duration
	SchemaRegistry  SchemaRegistry
	LinksFile       string
	WebhooksFile    string
	Pprof           bool          // profiles on MetricsPort
	ShutdownDelay   time.Duration // serving goes on for this long after the signal to stop
	ShutdownTimeout time.Duration // the end of a drain

	ShutdownQuorumTimeout time.Duration // longest wait for other replicas before a shutdown; 0 disables it
}

// ListChanges tells that the list of brokers is no setting: it is read elsewhere, and may change while the broker runs.
func (s Settings) ListChanges() bool { return s.BrokersFile != "" || s.StatefulSet != "" }

// GossipConfig is what brokers need to talk to each other.
type GossipConfig struct {
	Bind       string // address to bind; "" is all interfaces
	GossipPort int
	DataPort   int

	HeartbeatInterval time.Duration
	FailureTimeout    time.Duration
}

// Gossip is the part of s that brokers need to talk to each other.
func (s Settings) Gossip() GossipConfig {
	return GossipConfig{
		Bind: s.Bind, GossipPort: s.GossipPort, DataPort: s.GossipDataPort,
		HeartbeatInterval: s.HeartbeatInterval, FailureTimeout: s.FailureTimeout,
	}
}

// Addr is where the broker listens for port, in the form of package net.
func (s Settings) Addr(port int) string { return net.JoinHostPort(s.Bind, strconv.Itoa(port)) }
