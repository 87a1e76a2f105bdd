package admin

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Topics is the catalogue. topics.Catalogue is one; its errors are in the terms of topology.
type Topics interface {
	// Find asks whoever knows where the topic is not known here (T2).
	Find(ctx context.Context, name string) (topology.Topic, error)
	List() []topology.Topic // by name
	EffectiveConfig(t topology.Topic) topology.TopicConfig
	// Ensure makes a topic that is not there, as a first produce does and where that may.
	Ensure(ctx context.Context, name string) (topology.Topic, error)
	Create(ctx context.Context, name string, partitions int, cfg topology.TopicConfig) (_ topology.Topic, created bool, _ error)
	Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error)
	Delete(ctx context.Context, name string) error
}

// Logs is what is stored. data.Store is one.
type Logs interface {
	TopicInfo(topic uuid.UUID) map[topology.Partition]data.LogInfo
	Damaged(log topology.LogID) []data.OffsetRange
	Room() data.Room

	// What replicas are compared by.
	Logs() []topology.LogID // by topic and partition
	Info(log topology.LogID) data.LogInfo
	Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange
	ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
}

// Groups are the consumer groups. An unknown group is false, or topology.ErrUnknownGroup; one with live members that may
// not be changed is topology.ErrConflict.
type Groups interface {
	Groups(ctx context.Context) []topology.GroupSummary
	Group(ctx context.Context, name string) (topology.GroupDetail, bool)
	Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error)
	DeleteGroup(ctx context.Context, group string) error
	GroupSettings(ctx context.Context, group string) (topology.GroupSettings, error)
	PatchGroup(ctx context.Context, group string, patch []byte) (topology.GroupSettings, error)
	Redeliver(ctx context.Context, group string, r topology.RedeliverRequest) error
}

// Ownership is who leads what.
type Ownership interface {
	ClusterID() uuid.UUID
	Leader(start token.Token) (topology.Generation, bool) // the open generation that covers start, as far as it is known here
	Generations() []topology.Generation                   // committed ones, oldest first
}

// Broker is what this broker says of itself.
type Broker struct {
	Version string
	Disk    uuid.UUID // id of its database (O12)
	Run     uuid.UUID // id of this process start (O15)
	Started time.Time
	Ports   Ports
	Dir     string // data folder
	Flush   string // flush policy: "always", "interval"

	DrainRate    int64 // bytes per second
	DrainTimeout time.Duration
}

// Ports are where its doors are; 0 is a door that is closed.
type Ports struct {
	Client         int
	Producer       int
	Consumer       int
	Metrics        int
	ProducerBinary int
}

func (p Ports) named() map[string]int {
	return map[string]int{
		"client": p.Client, "producer": p.Producer, "consumer": p.Consumer, "metrics": p.Metrics, "producerBinary": p.ProducerBinary,
	}
}

// Check is one condition of readiness.
type Check struct {
	Name  string       // what is checked, in a word or two: "topics"
	Ready func() error // nil, or why not; it must be quick
}

// Config holds what the API is made of. Topics, Logs, Groups, Ownership and Members are required.
type Config struct {
	Topics      Topics
	Logs        Logs
	Groups      Groups
	Ownership   Ownership
	Members     discovery.Discoverer
	Broker      Broker
	StoredBytes func() int64 // of all segments; nil shows 0
	Checks      []Check      // ready means that all are; in the order that is told
	// Founding tells what the first decision of the cluster waits for, "" once there is one; nil: nothing.
	Founding func() string

	// CaughtUp is the additional check of /healthz/ready?caughtUp=true. Optional.
	CaughtUp func(context.Context) error
	// StopRequested reports whether the broker has received a stop signal. Optional.
	StopRequested func() bool

	// Troubles is what else an operator should know of this broker; nil: nothing.
	Troubles func() []topology.Trouble

	// Ranges are the ranges of the ring as this broker knows them; nil shows none.
	Ranges func() []topology.RangeStatus
	// Ends asks who leads the logs of a topic where they begin and end (Start, HighWatermark), for those that others lead; nil
	// for a broker alone. It is asked only where this broker holds no copy of some of them.
	Ends func(ctx context.Context, t topology.Topic) map[topology.Partition]data.LogInfo
	// Others asks the other brokers for their status, until ctx ends; nil for a broker alone.
	Others func(ctx context.Context) []topology.BrokerStatus
	// Forward sends a request on to another broker; nil for a broker alone. Errors are those of topology.
	Forward func(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error)
	// Recover declares disks lost for good (O17); nil: nobody can.
	Recover func(ctx context.Context, r topology.Recover) (topology.Recovered, error)
	// Levels returns this broker's feature levels, and Upgrade raises those of the cluster.
	Levels  func() topology.FeatureLevels
	Upgrade func(ctx context.Context) error
	OpenAPI []byte // the document, YAML; nil: not served

	Gatherer prometheus.Gatherer // nil: /metrics is empty
	Pprof    bool                // profiles on the metrics port

	Logger zerolog.Logger
}

// Admin answers the API. Its methods may be called from any goroutine.
type Admin struct {
	cfg     Config
	log     zerolog.Logger
	summing chan []byte // the buffer of the one who sums now
}

// New checks cfg.
func New(cfg Config) (*Admin, error) {
	if cfg.Topics == nil || cfg.Logs == nil || cfg.Groups == nil || cfg.Ownership == nil || cfg.Members == nil {
		return nil, errors.New("admin: Topics, Logs, Groups, Ownership and Members are required")
	}
	a := &Admin{cfg: cfg, log: cfg.Logger.With().Str("component", "admin").Logger(), summing: make(chan []byte, 1)}
	a.summing <- nil
	return a, nil
}

// Register adds the paths of port 9250, but for /v1/brokers (discovery.Handler) and /status (Status), which are of that
// port as a door.
func (a *Admin) Register(r *httpd.Router) {
	r.HandleFunc("GET /v1/topics", a.listTopics)
	r.HandleFunc("POST /v1/topics", answer(a.createTopic))
	r.HandleFunc("GET /v1/topics/{topic}", answer(a.describeTopic))
	r.HandleFunc("PUT /v1/topics/{topic}", answer(a.ensureTopic))
	r.HandleFunc("PATCH /v1/topics/{topic}", answer(a.patchTopic))
	r.HandleFunc("DELETE /v1/topics/{topic}", answer(a.deleteTopic))

	r.HandleFunc("GET /v1/groups", a.listGroups)
	r.HandleFunc("GET /v1/groups/{group}", answer(a.describeGroup))
	r.HandleFunc("POST /v1/groups/{group}/seek", answer(a.seekGroup))
	r.HandleFunc("DELETE /v1/groups/{group}", answer(a.deleteGroup))
	r.HandleFunc("GET /v1/groups/{group}/config", answer(a.groupSettings))
	r.HandleFunc("PATCH /v1/groups/{group}/config", answer(a.patchGroup))
	r.HandleFunc("POST /v1/groups/{group}/redeliver", answer(a.redeliver))

	r.HandleFunc("GET /v1/cluster", a.cluster)
	r.HandleFunc("GET /v1/generations", answer(a.generations))
	r.HandleFunc("GET /v1/brokers/{ordinal}", a.at(a.survey))
	r.HandleFunc("GET /v1/brokers/{ordinal}/logs", a.at(a.holdings))
	r.HandleFunc("GET /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum", a.at(a.sum))
	r.HandleFunc("POST /v1/cluster/recover", answer(a.recover))
	r.HandleFunc("POST /v1/cluster/upgrade", answer(a.upgrade))
	if a.cfg.OpenAPI != nil {
		r.HandleFunc("GET /v1/openapi.yaml", a.openAPI)
	}
	a.registerHealth(r)
}

// answer is a handler whose errors are refusals.
func answer(h func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := h(w, r); err != nil {
			httpd.RefuseError(w, err)
		}
	}
}

// RegisterMetrics adds the paths of port 9253: /metrics, the health paths once more, and profiles under /debug/pprof
// where Config.Pprof says so.
func (a *Admin) RegisterMetrics(r *httpd.Router) {
	r.Handle("GET /metrics", a.metricsHandler())
	a.registerHealth(r)
	if a.cfg.Pprof {
		registerPprof(r)
	}
}

func (a *Admin) registerHealth(r *httpd.Router) {
	r.HandleFunc("GET /healthz/live", a.live)
	r.HandleFunc("GET /healthz/ready", a.ready)
}
