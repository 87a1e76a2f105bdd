package clusterretention

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	roundInterval = 5 * time.Second
	retryInterval = 500 * time.Millisecond // after a round that has confirmed nothing
	// confirmationLifetime outlasts two rounds that wait for a hung peer.
	confirmationLifetime = 20 * time.Second
	// reportPauseAfter keeps a start of the cluster from showing a trouble.
	reportPauseAfter = time.Minute
)

// Cluster is this broker's view of the others.
type Cluster interface {
	Size() int
	Live() []topology.Ordinal     // the peers that are up
	Replicas() []topology.Ordinal // the brokers that replicate a range
	// SupportedLevel returns the highest feature level of a peer's release.
	SupportedLevel(peer topology.Ordinal) topology.FeatureLevel
	// SharedSettings returns a peer's conf.Settings.Shared.
	SharedSettings(ctx context.Context, peer topology.Ordinal) (map[string]string, error)
}

// Config holds the dependencies of a Service. All are required.
type Config struct {
	Self     topology.Ordinal
	Settings conf.Limits             // with the defaults of those that are not explicit
	Explicit []conf.RetentionSetting // those that were given
	Path     string                  // of the file
	Cluster  Cluster
	Calls    *call.Set
	Logger   zerolog.Logger
}

// Service holds the values in effect. It is safe for concurrent use, and only Run blocks.
type Service struct {
	cfg    Config
	ask    call.Call[call.None, report]
	peerUp chan struct{}
	view   atomic.Pointer[view]

	// Only rounds use the remaining fields.
	saved       stored
	saveFailed  bool
	pausedSince time.Time // the start of the broker, or of the last round that has confirmed
}

// A view is the immutable result of a round.
type view struct {
	stored         stored
	limits         conf.Limits          // stored.Limits, completed with this broker's defaults
	topics         topology.TopicConfig // two of them, as the settings of a topic
	confirmedUntil time.Time
	troubles       []topology.Trouble
}

// New reads the stored values, and completes a round without asking anybody. That confirms the values
// of a single broker.
func New(cfg Config) (*Service, error) {
	saved, err := load(cfg.Path)
	if err != nil {
		return nil, err
	}
	s := &Service{cfg: cfg, peerUp: make(chan struct{}, 1), saved: saved, pausedSince: time.Now()}
	s.ask = call.New(cfg.Calls, "retention/report", func(context.Context, call.None) (report, error) { return s.report(), nil })
	s.view.Store(&view{stored: saved})
	s.finish(s.newRound(), time.Now())
	return s, nil
}

// Limits returns the values in effect, as far as this broker knows them. Nothing may be deleted by
// them unless they are confirmed. The map is read-only.
func (s *Service) Limits() (_ conf.Limits, confirmed bool) {
	v := s.view.Load()
	return v.limits, time.Now().Before(v.confirmedUntil)
}

// TopicDefaults is Limits for RetentionMS and RetentionBytes. It does not allocate.
func (s *Service) TopicDefaults() (_ topology.TopicConfig, confirmed bool) {
	v := s.view.Load()
	return v.topics, time.Now().Before(v.confirmedUntil)
}

// Period returns Limits for one setting that is a duration, where 0 is unlimited.
func (s *Service) Period(name conf.RetentionSetting) func() (_ time.Duration, confirmed bool) {
	return func() (time.Duration, bool) {
		limits, confirmed := s.Limits()
		return limits[name].Duration(), confirmed
	}
}

// Troubles reports this broker's settings that are not in effect, and a lasting lack of confirmation.
func (s *Service) Troubles() []topology.Trouble { return s.view.Load().troubles }

// PeerUp starts a round, because the peer may have other settings than before.
func (s *Service) PeerUp() { wait.Signal(s.peerUp) }

// Run repeats rounds until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	for {
		began := time.Now()
		r := s.newRound()
		for _, result := range call.Each(s.cfg.Cluster.Live(), func(peer topology.Ordinal) (report, error) { return s.fetch(ctx, peer) }) {
			if result.Err == nil && slices.Contains(r.members, result.Broker) {
				r.reports[result.Broker] = result.Value
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		s.finish(r, began)

		interval := roundInterval
		if !r.confirms() {
			interval = retryInterval
		}
		select {
		case <-time.After(interval):
		case <-s.peerUp:
		case <-ctx.Done():
			return nil
		}
	}
}

func (s *Service) report() report {
	return report{Settings: s.cfg.Settings, Explicit: s.cfg.Explicit, Stored: s.view.Load().stored}
}

// newRound returns a round with only this broker's report. A decommissioning broker is a member until
// it is gone.
func (s *Service) newRound() round {
	replicas := s.cfg.Cluster.Replicas()
	members := slices.Concat(replicas, s.cfg.Cluster.Live(), []topology.Ordinal{s.cfg.Self})
	for broker := range topology.Ordinal(s.cfg.Cluster.Size()) {
		members = append(members, broker)
	}
	slices.Sort(members)
	return round{members: slices.Compact(members), replicas: replicas, reports: map[topology.Ordinal]report{s.cfg.Self: s.report()}}
}

// fetch returns a peer's report. The previous release has none, but shows the settings that it applies.
func (s *Service) fetch(ctx context.Context, peer topology.Ordinal) (report, error) {
	if s.cfg.Cluster.SupportedLevel(peer) >= topology.Level9 {
		return s.ask.At(ctx, peer, call.None{})
	}
	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	shared, err := s.cfg.Cluster.SharedSettings(ctx, peer)
	if err != nil {
		return report{}, err
	}
	limits, err := conf.ParseLimits(shared)
	return report{Stored: stored{Limits: limits}, previousRelease: true}, err
}

// finish stores and publishes the result of a round.
func (s *Service) finish(r round, began time.Time) {
	last := s.view.Load()
	next := &view{
		stored:         stored{Limits: r.limits(), Confirmed: last.stored.Confirmed || r.confirms()},
		limits:         maps.Clone(s.cfg.Settings),
		confirmedUntil: last.confirmedUntil,
		troubles:       r.disagreements(s.cfg.Self),
	}
	maps.Copy(next.limits, next.stored.Limits)
	next.topics.RetentionMS = new(next.limits[conf.RetentionAge].TopicValue())
	next.topics.RetentionBytes = new(next.limits[conf.RetentionBytes].TopicValue())
	if r.confirms() {
		next.confirmedUntil = began.Add(confirmationLifetime)
		s.pausedSince = began
	} else if began.Sub(s.pausedSince) > reportPauseAfter {
		next.troubles = append(next.troubles, r.pause())
	}

	s.store(next.stored)
	s.view.Store(next)
	if next.stored.Confirmed && !last.stored.Confirmed { // as after an upgrade from a release that stored none
		event := s.cfg.Logger.Info()
		for _, name := range conf.RetentionSettings {
			event = event.Str(string(name), name.Format(next.limits[name]))
		}
		event.Msg("no retention was stored; these values take effect")
	}
	for _, name := range conf.RetentionSettings {
		was, known := last.stored.Limits[name]
		if known && was != next.limits[name] {
			s.cfg.Logger.Info().Str("setting", string(name)).Str("from", name.Format(was)).Str("to", name.Format(next.limits[name])).
				Msg("retention in effect changed")
		}
	}
}

// store saves changed values, or leaves that to the next round. They apply even if it fails, because a
// shorter retention is the way out of a full disk.
func (s *Service) store(values stored) {
	if values.equal(s.saved) {
		return
	}
	err := save(s.cfg.Path, values)
	if err == nil {
		s.saved = values
	} else if !s.saveFailed {
		s.cfg.Logger.Warn().Err(err).Msg("failed to store the retention in effect; retrying")
	}
	s.saveFailed = err != nil
}
