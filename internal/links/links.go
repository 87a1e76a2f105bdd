// Package links mirrors Kafka-compatible clusters with the same offsets (M4-M16).
//
// Every broker has the same links, and each runs them for the partitions that it leads:
//
//   - The leader of a link's name copies topics and configs (sync.go). It copies committed offsets
//     (groups.go), ACLs and schemas (schemas.go) beside them (parts.go).
//   - A partition's leader opens a mirror for its generation (link.go), fetches committed batches
//     from the source and imports them (fetch.go, and refetch.go while it cannot).
//   - Until the topic is promoted, it sends the writes of Kafka clients to the source, and
//     acknowledges them when they have come back (forward.go).
//   - With "jobs", both also copy queues and schedules (jobs.go, and package standby).
//   - Such a link also sets aside the mirrors of deleted topics (deletions.go and retire.go), and
//     does not follow a source back in time (history.go).
//   - Any broker can coordinate a promotion or a failover (promote.go, and package cutover).
//
// The topic catalog and the logs hold all state, so failover and scaling need no code here.
package links

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/links/standby"
	"github.com/skeinmq/skein/internal/metadata/margins"
	"github.com/skeinmq/skein/internal/producing/importing"
)

// Catalog is the topic catalog.
type Catalog interface {
	manifest.Target
	List() []topology.Topic
	MoveImport(ctx context.Context, t *topology.Topic, state topology.ImportState) (topology.Topic, error)
	FinishMirror(ctx context.Context, t *topology.Topic, margins []topology.Margins, ends []topology.Offset) (topology.Topic, error)
	AmendImport(ctx context.Context, t *topology.Topic, amended topology.TopicImport) (topology.Topic, error)
	Current(ctx context.Context, name string) (topology.Topic, error)
	EnforcedConfig(t topology.Topic) topology.TopicConfig
	Retire(ctx context.Context, t *topology.Topic) (topology.Topic, error)
	DeleteByID(ctx context.Context, name string, id uuid.UUID) error
}

// Cluster reports leadership and carries calls to peers.
type Cluster interface {
	call.Transport
	Leader(start token.Token) (topology.Ordinal, error)
	Lead(start token.Token) (topology.Version, error)
	Live() []topology.Ordinal
}

// Config configures a Service.
type Config struct {
	Self    topology.Ordinal
	Cluster Cluster
	Ring    call.Ring
	// Recoveries returns the decisions that an operator has forced (O17).
	Recoveries func() []topology.Decision
	// ReadLog reads a log, taking the ranges that are missing locally from other replicas.
	ReadLog      func(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	FeatureLevel func() topology.FeatureLevel
	Logger       zerolog.Logger

	Links     []source.Link
	Converter source.Converter
	Catalog   Catalog
	Offsets   standby.LocalGroups
	Schemas   Registry // nil if this cluster uses an external registry
	Jobs      standby.Cluster
	Margins   margins.Recorder
	Importer  *importing.Importer
	Led       importing.Logs
	Copies    Copies
	// FetchMemory is the bytes for fetched batches, of which each link gets an equal share.
	FetchMemory int64
	// Confirm returns nil if this broker still led the range at since (P12).
	Confirm   func(ctx context.Context, start token.Token, since time.Time) error
	ClusterID func() uuid.UUID
	// Authorize checks a permission on the cluster. It is nil if authentication is off.
	Authorize func(core.Caller, core.Operation) error
	// RemovedACLs returns the ACLs that the Catalog does not import, because this cluster has removed them.
	// It is required with Authorize.
	RemovedACLs func([]core.ACL) ([]core.ACL, error)
	Registerer  prometheus.Registerer
}

// Service runs the links of one broker, and implements report.Admin.
type Service struct {
	cfg     Config
	links   map[string]*link
	metrics *metrics
	groups  *standby.Groups
	skips   finishedSkips

	*call.Set
	statusCall   call.Query[statusRequest, map[string]localStatus]
	syncCall     call.Call[string, synced]
	askCall      call.Call[question, []answer]
	progressCall call.Query[progressRequest, []string]
}

// New returns a Service. It contacts no source.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, links: map[string]*link{}, Set: call.NewSet(cfg.Self, cfg.Cluster)}
	s.metrics = newMetrics(s, cfg.Registerer)
	s.statusCall = call.NewQuery(s.Set, "links/status", cfg.Ring, call.Lease, s.localStatus)
	s.syncCall = call.New(s.Set, "links/sync", s.syncHere)
	s.askCall = call.New(s.Set, "links/ask", s.answer)
	s.progressCall = call.NewQuery(s.Set, "links/progress", cfg.Ring, call.Lease, s.handleProgress)
	s.groups = standby.NewGroups(s.Set, cfg.Ring, cfg.Offsets)
	for _, l := range cfg.Links {
		s.links[l.Name] = newLink(s, l)
	}
	return s
}

// Run runs the links until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, l := range s.links {
		src, err := source.Open(l.Link, s.cfg.Converter)
		if err != nil {
			return err
		}
		running.Go(func() { l.run(ctx, src) })
	}
	s.sweep(ctx)
	return nil
}

// isMirror reports whether a link created t, which may since have been promoted, but not deleted at
// the source.
func isMirror(t *topology.Topic) bool {
	switch t.Import.State {
	case "", topology.ImportRestoring, topology.ImportRetiring, topology.ImportRetired:
		return false
	}
	return source.IsLinkName(t.Import.Source)
}

// topicsOf returns the topics that a link created.
func (s *Service) topicsOf(name string) []topology.Topic {
	return slices.DeleteFunc(s.cfg.Catalog.List(), func(t topology.Topic) bool { return t.Import.Source != name || !isMirror(&t) })
}

// isFollowing reports whether the source still decides on the link's metadata, which it does until all
// topics are open or orphans.
func (l *link) isFollowing(ctx context.Context) bool {
	topics := l.s.topicsOf(l.Name)
	hasOpen := slices.ContainsFunc(topics, func(t topology.Topic) bool { return !t.Import.Closed() })
	return !hasOpen || slices.ContainsFunc(topics, func(t topology.Topic) bool { return t.Import.Closed() && !l.isOrphan(ctx, &t) })
}

func (s *Service) authorize(c core.Caller, op core.Operation) error {
	if s.cfg.Authorize == nil {
		return nil
	}
	return s.cfg.Authorize(c, op)
}

func (s *Service) link(name string) (*link, error) {
	if l := s.links[name]; l != nil {
		return l, nil
	}
	return nil, fmt.Errorf("link %.70q %w in the links file of broker %d (SKEIN_LINKS_FILE)", name, topology.ErrNotFound, s.cfg.Self)
}

// lastBatch returns the stored batch that ends at end, or false if it has been deleted.
func (s *Service) lastBatch(ctx context.Context, t *topology.Topic, p topology.Partition, end topology.Offset) (data.Batch, bool, error) {
	if end <= s.cfg.Led.Info(t.Log(p)).Start {
		return data.Batch{}, false, nil
	}
	r, _, err := s.cfg.ReadLog(ctx, t.Log(p), t.Layout(), end-1, 1, nil)
	if err != nil || len(r.Batches) == 0 {
		return data.Batch{}, false, err
	}
	return r.Batches[0], true, nil
}

// signal wakes the one goroutine that waits for it.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() { wait.Signal(s) }

// await waits for a notification or the limit, and reports whether ctx is still live.
func (s signal) await(ctx context.Context, limit time.Duration) bool {
	select {
	case <-s:
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
