package clusterretention

import (
	"context"
	"maps"
	"slices"
	"sync"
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

// longest holds the highest valid values of the settings that may be unknown.
var longest = conf.Limits{
	conf.RetentionAge:    conf.Unlimited,
	conf.BackupRetention: conf.NewLimit((365 * 24 * time.Hour).Milliseconds()),
}

// Cluster is this broker's view of the others.
type Cluster interface {
	Size() int
	Live() []topology.Ordinal     // the peers that are up
	Replicas() []topology.Ordinal // the brokers that replicate a range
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

	// Since is that of localdb.Identity. It changes whenever an older release has used the data directory.
	Since uint64
	// Rebuilt means that the database is new but the logs are not, so Since says nothing about them.
	Rebuilt    bool
	HasBackups bool
}

// Service holds the values in effect. It is safe for concurrent use, and only Run and Raise block.
type Service struct {
	cfg  Config
	ask  call.Call[call.None, report]
	wake chan struct{} // starts a round
	view atomic.Pointer[view]

	mu          sync.Mutex // guards the rest, and changes of view
	saved       file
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
	s := &Service{cfg: cfg, wake: make(chan struct{}, 1), saved: saved, pausedSince: time.Now()}
	s.ask = call.New(cfg.Calls, "retention/report", func(context.Context, call.None) (report, error) { return s.report(), nil })
	s.view.Store(&view{stored: cfg.inherit(saved)})
	s.finish(s.newRound(), time.Now())
	return s, nil
}

// inherit returns the values with which a broker starts. If an older release may have run since they
// were saved, it may have kept more. The default of a setting could then delete records or backups.
func (cfg Config) inherit(saved file) stored {
	isUpgraded := cfg.Since > 1 && cfg.Since != saved.Since
	mayBeUpgraded := cfg.Rebuilt && saved.Since == 0
	if isUpgraded || mayBeUpgraded {
		return stored{Unknown: []conf.RetentionSetting{conf.RetentionAge, conf.BackupRetention}}
	}
	return saved.stored
}

// Raise durably lengthens a value, which the peers adopt in their next rounds. It holds like any stored
// value, until all members set one explicitly.
func (s *Service) Raise(name conf.RetentionSetting, to conf.Limit) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := *s.view.Load()
	if next.limits[name] >= to {
		return nil
	}
	next.stored.Limits = maps.Clone(next.stored.Limits)
	next.stored.Limits[name] = to
	s.view.Store(&next)
	wait.Signal(s.wake)
	return s.store(next.stored)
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
func (s *Service) PeerUp() { wait.Signal(s.wake) }

// Run repeats rounds until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	for {
		began := time.Now()
		r := s.newRound()
		ask := func(peer topology.Ordinal) (report, error) { return s.ask.At(ctx, peer, call.None{}) }
		for _, result := range call.Each(s.cfg.Cluster.Live(), ask) {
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
		case <-s.wake:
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
	members := topology.Brokers(s.cfg.Cluster.Size(), replicas, s.cfg.Cluster.Live(), []topology.Ordinal{s.cfg.Self})
	return round{members: members, replicas: replicas, reports: map[topology.Ordinal]report{s.cfg.Self: s.report()}}
}

// finish stores and publishes the result of a round.
func (s *Service) finish(r round, began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.reports[s.cfg.Self] = s.report() // Raise may have changed it
	last := s.view.Load()
	next := &view{
		stored:         stored{Limits: r.limits(), Confirmed: last.stored.Confirmed || r.confirms(), Unknown: r.unknown()},
		limits:         maps.Clone(s.cfg.Settings),
		confirmedUntil: last.confirmedUntil,
		troubles:       r.disagreements(s.cfg.Self),
	}
	maps.Copy(next.limits, next.stored.Limits)
	for _, name := range next.stored.Unknown {
		next.limits[name] = longest[name]
		matters := name != conf.BackupRetention || s.cfg.HasBackups
		if matters && next.stored.Confirmed { // until then, a peer may know it
			next.troubles = append(next.troubles, unknownTrouble(name))
		}
	}
	next.topics.RetentionMS = new(next.limits[conf.RetentionAge].TopicValue())
	next.topics.RetentionBytes = new(next.limits[conf.RetentionBytes].TopicValue())
	if r.confirms() {
		next.confirmedUntil = began.Add(confirmationLifetime)
		s.pausedSince = began
	} else if began.Sub(s.pausedSince) > reportPauseAfter {
		next.troubles = append(next.troubles, r.pause())
	}

	// The values apply even if they cannot be stored, because a shorter retention is the way out of a full disk.
	err := s.store(next.stored)
	if err != nil && !s.saveFailed {
		s.cfg.Logger.Warn().Err(err).Msg("failed to store the retention in effect; retrying")
	}
	s.saveFailed = err != nil
	s.view.Store(next)
	if next.stored.Confirmed && !last.stored.Confirmed { // as after an upgrade from a release that stored none
		event := s.cfg.Logger.Info()
		for _, name := range conf.RetentionSettings {
			event = event.Str(string(name), name.Format(next.limits[name]))
		}
		event.Msg("no retention was stored; these values take effect")
		for _, trouble := range next.troubles {
			s.cfg.Logger.Warn().Str("problem", trouble.What).Str("remedy", trouble.Do).Msg("a retention setting needs attention")
		}
	}
	for _, name := range conf.RetentionSettings {
		was, known := last.stored.Limits[name]
		if known && was != next.limits[name] {
			s.cfg.Logger.Info().Str("setting", string(name)).Str("from", name.Format(was)).Str("to", name.Format(next.limits[name])).
				Msg("retention in effect changed")
		}
	}
}

// store saves changed values.
func (s *Service) store(values stored) error {
	if values.equal(s.saved.stored) && s.saved.Since == s.cfg.Since {
		return nil
	}
	next := file{stored: values, Since: s.cfg.Since}
	if err := save(s.cfg.Path, next); err != nil {
		return err
	}
	s.saved = next
	return nil
}
