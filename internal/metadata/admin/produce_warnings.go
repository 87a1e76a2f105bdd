package admin

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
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
	// A broker reports one stored and one rejected request per topic in every warningInterval, so that
	// a harmless warning hides no lost batch. It shows the latest for warningRetention.
	warningInterval  = 10 * time.Minute
	warningRetention = time.Hour
	// maxWarnedTopics is as many as a cluster can have. It matters if topics come and go.
	maxWarnedTopics = 20_000
	// warningShareTimeout is short because the request that caused the warning waits for it.
	warningShareTimeout = 200 * time.Millisecond
)

// ProduceWarningsConfig holds the dependencies of ProduceWarnings. All are required.
type ProduceWarningsConfig struct {
	Lookup  func(name string) (topology.Topic, bool)
	Members discovery.Discoverer
	Peers   call.Transport
	Logger  zerolog.Logger
}

// ProduceWarnings tells operators about senders that ignore warnings and errors in responses. It logs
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
	stored   time.Time           // when this broker last reported a stored request itself
	rejected time.Time           // and a rejected one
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

// Report records a warning about a principal's request. The topic of a rejected one need not exist.
func (w *ProduceWarnings) Report(topic, principal, text string, isRejected bool) {
	t, exists := w.cfg.Lookup(topic)
	if !exists { // senders choose such names freely, so they share 256 rate limits
		t.ID = uuid.UUID{byte(crc32.ChecksumIEEE([]byte(topic)))}
		t.Name = fmt.Sprintf("%.255s", topic)
	}
	self := w.cfg.Members.Self()
	report := topicWarning{t.ID, core.ProduceWarning{Text: text, Time: time.Now().UTC(), Broker: self}}
	if !w.store(report, true, isRejected) {
		return
	}
	w.cfg.Logger.Warn().Str("topic", t.Name).Str("principal", principal).Str("warning", text).
		Msg("a produce request was probably not stored as its sender meant")
	if !exists {
		return
	}
	peers := slices.DeleteFunc(topology.Brokers(w.cfg.Members.Cluster().Size()), func(o topology.Ordinal) bool { return o == self })
	w.shareCall.WithTimeout(warningShareTimeout).AtEach(context.Background(), peers, report)
}

func (w *ProduceWarnings) handleShared(_ context.Context, report topicWarning) (call.None, error) {
	w.store(report, false, false)
	return call.None{}, nil
}

// store makes a warning the latest of its topic. It returns false if the warning was dropped.
func (w *ProduceWarnings) store(report topicWarning, isOwn, isRejected bool) bool {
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
	reported := &state.stored
	if isRejected {
		reported = &state.rejected
	}
	if isOwn {
		if now.Sub(*reported) < warningInterval {
			return false
		}
		*reported = now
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
