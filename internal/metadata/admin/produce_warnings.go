package admin

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// A broker reports one warning per topic in every warningInterval, and shows it for warningRetention.
	warningInterval  = 10 * time.Minute
	warningRetention = time.Hour
	// maxWarnedTopics is as many as a cluster can have. It matters if topics come and go.
	maxWarnedTopics = 20_000
	// warningShareTimeout is short because the request that caused the warning waits for it.
	warningShareTimeout = 200 * time.Millisecond
)

// ProduceWarningsConfig holds the dependencies of ProduceWarnings. All are required.
type ProduceWarningsConfig struct {
	Lookup       func(name string) (topology.Topic, bool)
	Members      discovery.Discoverer
	Peers        call.Transport
	FeatureLevel func() topology.FeatureLevel
	Logger       zerolog.Logger
}

// ProduceWarnings tells operators about senders that ignore the warnings in their responses. It logs
// a warning and sends it to the other brokers, so that describing a topic needs no further call.
// Warnings are kept only in memory: a broker that misses one gets the next.
type ProduceWarnings struct {
	cfg ProduceWarningsConfig
	*call.Set
	shareCall call.Call[topicWarning, call.None]

	mu     sync.Mutex
	topics map[uuid.UUID]warningState
	swept  time.Time
}

type warningState struct {
	latest   core.ProduceWarning // of any broker
	received time.Time           // of latest, by this broker's clock
	reported time.Time           // when this broker last reported one itself
}

type topicWarning struct {
	Topic   uuid.UUID           `json:"topic"`
	Warning core.ProduceWarning `json:"warning"`
}

// NewProduceWarnings returns a ProduceWarnings without warnings.
func NewProduceWarnings(cfg ProduceWarningsConfig) *ProduceWarnings {
	w := &ProduceWarnings{cfg: cfg, Set: call.NewSet(cfg.Members.Self(), cfg.Peers), topics: map[uuid.UUID]warningState{}}
	w.shareCall = call.New(w.Set, "admin/produce-warning", w.handleShared)
	return w
}

// Report records a warning about a request that a principal has stored in a topic.
func (w *ProduceWarnings) Report(topic, principal, text string) {
	t, ok := w.cfg.Lookup(topic)
	if !ok {
		return
	}
	self := w.cfg.Members.Self()
	report := topicWarning{t.ID, core.ProduceWarning{Text: text, Time: time.Now().UTC(), Broker: self}}
	if !w.store(report, true) {
		return
	}
	w.cfg.Logger.Warn().Str("topic", t.Name).Str("principal", principal).Str("warning", text).
		Msg("a produce request was probably not stored as its sender meant")
	if w.cfg.FeatureLevel() < topology.Level8 {
		return
	}
	var peers []topology.Ordinal
	for o := range topology.Ordinal(w.cfg.Members.Cluster().Size()) {
		if o != self {
			peers = append(peers, o)
		}
	}
	w.shareCall.WithTimeout(warningShareTimeout).AtEach(context.Background(), peers, report)
}

func (w *ProduceWarnings) handleShared(_ context.Context, report topicWarning) (call.None, error) {
	w.store(report, false)
	return call.None{}, nil
}

// store makes a warning the latest of its topic. It returns false if the warning was dropped.
func (w *ProduceWarnings) store(report topicWarning, isOwn bool) bool {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.swept) >= warningInterval {
		maps.DeleteFunc(w.topics, func(_ uuid.UUID, s warningState) bool { return now.Sub(s.received) >= warningRetention })
		w.swept = now
	}
	state, isKnown := w.topics[report.Topic]
	if !isKnown && len(w.topics) >= maxWarnedTopics {
		return false
	}
	if isOwn {
		if now.Sub(state.reported) < warningInterval {
			return false
		}
		state.reported = now
	}
	state.latest = report.Warning
	state.received = now
	w.topics[report.Topic] = state
	return true
}

// Latest returns a topic's most recent warning, or nil if it has none that is still shown.
func (w *ProduceWarnings) Latest(topic uuid.UUID) *core.ProduceWarning {
	w.mu.Lock()
	defer w.mu.Unlock()
	state, ok := w.topics[topic]
	if !ok || time.Since(state.received) >= warningRetention {
		return nil
	}
	return &state.latest
}
