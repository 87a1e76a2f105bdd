package replication

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Knowledge is what this broker knows of a topic (T3).
type Knowledge int

const (
	TopicUnknown Knowledge = iota
	TopicKnown
	TopicDeleted
)

// TopicView answers from the memory of this broker, at once. Internal topics and the companion logs of positions are
// topics here too, known when the topic that they belong to is.
type TopicView interface {
	// Deleted reports whether Known returns TopicDeleted. It is cheap enough to call for every log.
	Deleted(topic uuid.UUID) bool
	Known(topic uuid.UUID) Knowledge
	Layout(topic uuid.UUID) topology.Layout // 0: not known
}

// CoreConfig tunes a Core. Self, Disk, Run and Topics are required; any other zero field means its default.
type CoreConfig struct {
	Self   topology.Ordinal
	Disk   uuid.UUID // O12
	Run    uuid.UUID // O15
	Topics TopicView
	Level  func() topology.FeatureLevel // the active one; must not block; default Level1

	Layouts map[uuid.UUID]topology.Layout // of topics, as Store has persisted them before; the Core keeps it

	Window         int64         // bytes in flight to a follower, and of rounds that are not done; default 16 MiB
	Lease          time.Duration // P8; default 1s
	Heartbeat      time.Duration // default 100ms
	FailureTimeout time.Duration // default 1s
	IdleAfter      time.Duration // a log is retired after 1 to 2 times this long without use (P10); default 2s
	FlushOnSeal    bool          // the store acknowledges from the page cache, so a seal must flush (P5)
	Started        time.Time     // by the clock of Step: leases of an earlier run may run from then on
}

func (cfg *CoreConfig) setDefaults() {
	if cfg.Layouts == nil {
		cfg.Layouts = map[uuid.UUID]topology.Layout{}
	}
	if cfg.Level == nil {
		cfg.Level = func() topology.FeatureLevel { return topology.Level1 }
	}
	if cfg.Window <= 0 {
		cfg.Window = 16 << 20
	}
	if cfg.IdleAfter <= 0 {
		cfg.IdleAfter = 2 * time.Second
	}
	if cfg.Lease <= 0 {
		cfg.Lease = time.Second
	}
	if cfg.Heartbeat <= 0 {
		cfg.Heartbeat = 100 * time.Millisecond
	}
	if cfg.FailureTimeout <= 0 {
		cfg.FailureTimeout = time.Second
	}
}
