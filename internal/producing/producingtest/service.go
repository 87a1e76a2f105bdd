// Package producingtest runs the produce service over fakes, for the tests of transports.
package producingtest

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// Service is the produce service of a single broker that has fixture.TopicA.
type Service struct {
	*producing.Coalescer
	Producer *producing.Producer
	Store    *fixture.Store // unused if the configuration has a Replicator
	Router   *fixture.Router
	Topics   *fixture.Topics

	metrics *prometheus.Registry
}

// Start runs a Service until the test ends. cfg.Replicator is nil or a *fixture.Replicator.
func Start(t testing.TB, cfg producing.CoalescerConfig) *Service {
	t.Helper()
	s := &Service{Store: fixture.NewStore(), Router: &fixture.Router{}, Topics: fixture.NewTopics(fixture.TopicA), metrics: prometheus.NewRegistry()}
	if cfg.Replicator == nil {
		cfg.Replicator = fixture.Replicate(s.Store)
	}
	var peers fixture.NoPeers
	cfg.Router, cfg.Logs, cfg.Registerer = s.Router, s.Store, s.metrics
	cfg.Forwarder, cfg.Known, cfg.Learn = peers, peers.Known, peers.Learn
	var err error
	if s.Coalescer, err = producing.NewCoalescer(cfg); err != nil {
		t.Fatal(err)
	}
	cfg.Replicator.(*fixture.Replicator).Release = s.Release
	s.Producer, err = producing.NewProducer(producing.ProducerConfig{Coalescer: s.Coalescer, Topics: s.Topics})
	if err != nil {
		t.Fatal(err)
	}
	fixture.Run(t, s.Run)
	return s
}

// AwaitNoMemory waits until every reservation is released.
func (s *Service) AwaitNoMemory(t testing.TB) {
	t.Helper()
	fixture.Until(t, "all memory is released", func() bool {
		families, _ := s.metrics.Gather()
		for _, f := range families {
			if f.GetName() == "skein_produce_workspace_bytes" {
				return f.Metric[0].Gauge.GetValue() == 0 && s.Budget().Used() == 0
			}
		}
		return false
	})
}
