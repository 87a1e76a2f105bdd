// Package schedules implements core.Schedules: records that the cluster writes at set times (S1-S3).
//
// A schedule's name selects a partition of topology.SchedulesTopic. The leader of that partition runs a
// timetable.Machine, which stores the schedule and decides when a tick fires. This package carries
// requests to that leader, and performs the machine's effects.
package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
	"github.com/skeinmq/skein/internal/schedules/timetable"
	"github.com/skeinmq/skein/internal/schedules/timing"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
	"golang.org/x/sync/errgroup"
)

const (
	feature = "a schedule"
	// memoryBytes bounds the schedules that one broker coordinates: about 30,000 with small records.
	memoryBytes = 32 << 20
	minLogBytes = 1 << 20
	// deleteTimeout bounds a deletion with its retries, as call.AtLeader bounds the other requests.
	deleteTimeout = 8 * time.Second
)

// Config holds the dependencies of a Service. All but Registerer are required.
type Config struct {
	statelog.Config
	Topics Topics
	Sealer Sealer
	Writer Writer
	Queues Queues
	// CheckJoined returns topology.ErrUnavailable until this broker has joined its cluster.
	CheckJoined func() error
	// Authorize returns nil if the creator of a schedule may write size bytes to a topic now.
	Authorize  func(creator core.PushOwner, topic string, size int) error
	Registerer prometheus.Registerer
}

// Topics is the topic catalog.
type Topics interface {
	// Find fails with topology.ErrUnknownTopic, and never creates a topic.
	Find(ctx context.Context, name string) (topology.Topic, error)
	// Lookup reads this broker's copy of the catalog.
	Lookup(name string) (topology.Topic, bool)
}

// Sealer validates and encodes records. producing.Sealer documents its method.
type Sealer interface {
	Seal(ctx context.Context, c core.Caller, r *core.OutboxRequest, keyless token.Token) ([]core.SealedBatch, error)
}

// Writer stores a batch exactly once. outbox.Writer documents its methods.
type Writer interface {
	Floor(ctx context.Context, b core.SealedBatch) (topology.Offset, error)
	Write(ctx context.Context, w redo.Write) (redo.WriteResult, error)
}

// Service implements core.Schedules. It is safe for concurrent use.
type Service struct {
	cfg    Config
	driver *statelog.Driver[*timetable.Machine]

	// The calls to a coordinator (docs/internals/interbroker.md).
	*call.Set
	put      call.Call[core.SchedulePut, putResult]
	pause    call.Call[pauseRequest, lookup]
	delete   call.Call[core.ScheduleTarget, lookup]
	run      call.Call[core.ScheduleTarget, runResult]
	describe call.Call[string, lookup]
	list     call.Call[listRequest, core.SchedulePage]
	restore  call.Call[[]core.Schedule, call.None]
	replace  call.Call[[]timetable.Replacement, call.None]
}

type putResult struct {
	Status  core.ScheduleStatus `json:"status"`
	Created bool                `json:"created,omitempty"`
}

// lookup is the response to a call for an existing schedule. Peer calls do not carry topology.ErrNotFound.
type lookup struct {
	Status  core.ScheduleStatus `json:"status,omitzero"`
	Missing bool                `json:"missing,omitempty"`
}

func newLookup(status core.ScheduleStatus, err error) (lookup, error) {
	if errors.Is(err, topology.ErrNotFound) {
		return lookup{Missing: true}, nil
	}
	return lookup{Status: status}, err
}

// result returns the outcome of a call that has returned l and err.
func (l lookup) result(name string, err error) (core.ScheduleStatus, error) {
	if err == nil && l.Missing {
		err = fmt.Errorf("schedule %q %w", name, topology.ErrNotFound)
	}
	return l.Status, err
}

type pauseRequest struct {
	core.ScheduleTarget
	Paused bool `json:"paused"`
}

type listRequest struct {
	core.ScheduleQuery
	Partition int `json:"partition"`
}

// New returns a Service, which serves while Run is running.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, Set: call.NewSet(cfg.Self, cfg.Cluster)}
	memory := fair.NewPool("schedule_bytes", memoryBytes)
	memory.Register(cfg.Registerer)
	counts := metric.With(cfg.Registerer).GaugeVec("skein_schedules", "Schedules that this broker coordinates, by state: active, paused or failing.", "state")
	for _, state := range []timetable.State{timetable.Active, timetable.Paused, timetable.Failing} {
		counts.WithLabelValues(string(state))
	}
	count := func(state timetable.State, n int) { counts.WithLabelValues(string(state)).Add(float64(n)) }
	s.driver = statelog.New(cfg.Config, statelog.Spec[*timetable.Machine]{
		Name: feature, Topic: topology.SchedulesTopic, Perform: newPerformer(&s.cfg).perform,
		New: func(p topology.Partition) *timetable.Machine {
			return timetable.New(timetable.Config{Partition: p, Memory: memory, MinLogBytes: minLogBytes, Count: count})
		},
	})
	s.put = call.New(s.Set, "schedules/put", s.handlePut)
	s.pause = call.New(s.Set, "schedules/pause", s.handlePause)
	s.delete = call.New(s.Set, "schedules/delete", s.handleDelete)
	s.run = call.New(s.Set, "schedules/run", s.handleRun)
	s.describe = call.New(s.Set, "schedules/describe", s.handleDescribe)
	s.list = call.New(s.Set, "schedules/list", s.handleList)
	s.restore = call.New(s.Set, "schedules/restore", s.handleRestore)
	s.replace = call.New(s.Set, "schedules/replace", s.handleReplace)
	return s
}

// Run fires the ticks of the schedules that this broker coordinates, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	version, err := timing.ZoneData()
	if err != nil {
		s.cfg.Logger.Error().Err(err).Msg("cannot read the time zone data in ZONEINFO")
	}
	s.cfg.Logger.Info().Str("version", version).Msg("loaded time zone data")
	s.driver.Run(ctx)
	return nil
}

func (s *Service) checkName(name string) error {
	return cmp.Or(s.cfg.CheckJoined(), topology.CheckName("schedule name", name))
}

// request runs fn on the machine of a shard, and returns its result once that is on a quorum.
func request[T any](ctx context.Context, shard *statelog.Shard[*timetable.Machine], fn func(*timetable.Machine) (T, error)) (T, error) {
	return statelog.Request(ctx, shard, time.Now(), func(m *timetable.Machine, reply journal.Reply[T]) {
		journal.Hold(m.Journal(), reply)(fn(m))
	})
}

// normalize validates a definition as far as that does not depend on its topic.
func normalize(d *core.ScheduleDefinition) (err error) {
	if err := topology.CheckTopicName(d.Topic, false); err != nil {
		return err
	}
	if size := d.RecordBytes(); size > core.MaxScheduleRecordBytes {
		return fmt.Errorf("the key, value and headers have %d bytes; a schedule may have %d: %w", size, core.MaxScheduleRecordBytes, topology.ErrTooLarge)
	}
	if slices.ContainsFunc(d.Headers, func(h core.ScheduleHeader) bool { return h.Name == topology.HeaderScheduledAt }) {
		return core.Invalid("headers: each tick sets %s", topology.HeaderScheduledAt)
	}
	d.ScheduleTiming, err = timing.Normalize(d.ScheduleTiming, time.Now())
	return err
}

// PutSchedule implements core.Schedules. Like a produce request, it may create the topic.
func (s *Service) PutSchedule(ctx context.Context, c core.Caller, r core.SchedulePut) (core.ScheduleStatus, bool, error) {
	if err := cmp.Or(s.checkName(r.Name), normalize(&r.Definition)); err != nil {
		return core.ScheduleStatus{}, false, err
	}
	sample := core.OutboxRequest{
		Topics:    []core.OutboxRecords{{Topic: r.Definition.Topic, Records: []core.OutboxRecord{recordOf(&r.Definition, time.Now().UnixMilli(), -1)}}},
		MayCreate: r.MayCreate,
	}
	if _, err := s.cfg.Sealer.Seal(ctx, c, &sample, 0); err != nil {
		return core.ScheduleStatus{}, false, err
	}
	result, err := s.put.AtLeader(ctx, call.Idempotent, s.driver.ShardOf(r.Name), r)
	return result.Status, result.Created, err
}

func (s *Service) handlePut(ctx context.Context, r core.SchedulePut) (putResult, error) {
	return request(ctx, s.driver.ShardOf(r.Name), func(m *timetable.Machine) (putResult, error) {
		status, created, err := m.Put(time.Now(), r)
		return putResult{status, created}, err
	})
}

// PauseSchedule implements core.Schedules.
func (s *Service) PauseSchedule(ctx context.Context, _ core.Caller, target core.ScheduleTarget, paused bool) (core.ScheduleStatus, error) {
	if err := s.checkName(target.Name); err != nil {
		return core.ScheduleStatus{}, err
	}
	found, err := s.pause.AtLeader(ctx, call.Idempotent, s.driver.ShardOf(target.Name), pauseRequest{target, paused})
	s.markStandby(&found.Status)
	return found.result(target.Name, err)
}

func (s *Service) handlePause(ctx context.Context, r pauseRequest) (lookup, error) {
	return request(ctx, s.driver.ShardOf(r.Name), func(m *timetable.Machine) (lookup, error) {
		return newLookup(m.Pause(time.Now(), r.ScheduleTarget, r.Paused))
	})
}

// DeleteSchedule implements core.Schedules.
func (s *Service) DeleteSchedule(ctx context.Context, _ core.Caller, target core.ScheduleTarget) error {
	if err := s.checkName(target.Name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	return call.Retry(ctx, call.Idempotent, deleteTimeout, func(inDoubt bool) error {
		leader, err := s.driver.ShardOf(target.Name).Leader()
		if err != nil {
			return err
		}
		found, err := s.delete.At(ctx, leader, target)
		if inDoubt && found.Missing { // the earlier attempt may have deleted it
			return nil
		}
		_, err = found.result(target.Name, err)
		return err
	})
}

func (s *Service) handleDelete(ctx context.Context, target core.ScheduleTarget) (lookup, error) {
	return request(ctx, s.driver.ShardOf(target.Name), func(m *timetable.Machine) (lookup, error) {
		return newLookup(core.ScheduleStatus{}, m.Delete(target))
	})
}

// DescribeSchedule implements core.Schedules.
func (s *Service) DescribeSchedule(ctx context.Context, _ core.Caller, name string) (core.ScheduleStatus, error) {
	if err := s.checkName(name); err != nil {
		return core.ScheduleStatus{}, err
	}
	found, err := s.describe.AtLeader(ctx, call.Read, s.driver.ShardOf(name), name)
	s.markStandby(&found.Status)
	return found.result(name, err)
}

func (s *Service) handleDescribe(ctx context.Context, name string) (lookup, error) {
	return request(ctx, s.driver.ShardOf(name), func(m *timetable.Machine) (lookup, error) {
		return newLookup(m.Describe(name))
	})
}

// ListSchedules implements core.Schedules.
func (s *Service) ListSchedules(ctx context.Context, _ core.Caller, q core.ScheduleQuery) (core.SchedulePage, error) {
	if err := s.cfg.CheckJoined(); err != nil {
		return core.SchedulePage{}, err
	}
	shards := s.driver.Shards()
	// Names are spread evenly, so twice a shard's share almost always fills the page.
	share := q
	share.Limit = min(q.Limit, 2*q.Limit/len(shards)+16)
	pages := make([]core.SchedulePage, len(shards))
	var g errgroup.Group
	for p, shard := range shards {
		g.Go(func() (err error) {
			pages[p], err = s.list.AtLeader(ctx, call.Read, shard, listRequest{share, p})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return core.SchedulePage{}, err
	}
	page := merge(pages, q.Limit)
	for i := range page.Schedules {
		s.markStandby(&page.Schedules[i])
	}
	return page, nil
}

// merge returns the first schedules of all pages. It stops at the end of a page that has more, because
// the names after that are not all known.
func merge(pages []core.SchedulePage, limit int) (merged core.SchedulePage) {
	ends := map[string]bool{}
	for _, page := range pages {
		merged.Schedules = append(merged.Schedules, page.Schedules...)
		if page.More {
			ends[page.Schedules[len(page.Schedules)-1].Name] = true
		}
	}
	slices.SortFunc(merged.Schedules, func(a, b core.ScheduleStatus) int { return cmp.Compare(a.Name, b.Name) })
	for i := range merged.Schedules {
		isFull := i+1 == limit && limit < len(merged.Schedules)
		if isFull || ends[merged.Schedules[i].Name] {
			return core.SchedulePage{Schedules: merged.Schedules[:i+1], More: true}
		}
	}
	return merged
}

func (s *Service) handleList(ctx context.Context, r listRequest) (core.SchedulePage, error) {
	shards := s.driver.Shards()
	if r.Partition < 0 || r.Partition >= len(shards) || r.Limit < 1 {
		return core.SchedulePage{}, core.Invalid("list of partition %d with limit %d", r.Partition, r.Limit)
	}
	return request(ctx, shards[r.Partition], func(m *timetable.Machine) (core.SchedulePage, error) {
		return m.List(r.ScheduleQuery), nil
	})
}

// Export returns all schedules, for a backup.
func (s *Service) Export(ctx context.Context) (all []core.Schedule, _ error) {
	for p, shard := range s.driver.Shards() {
		r := listRequest{core.ScheduleQuery{Limit: core.MaxSchedulePage}, p}
		for more := true; more; {
			page, err := s.list.AtLeader(ctx, call.Read, shard, r)
			if err != nil {
				return nil, fmt.Errorf("list schedules: %w", err)
			}
			for _, status := range page.Schedules {
				all = append(all, status.Schedule)
				r.After = status.Name
			}
			more = page.More
		}
	}
	return all, nil
}

// Import adds the schedules of a backup whose names are free. It can be repeated.
func (s *Service) Import(ctx context.Context, list []core.Schedule) error {
	byShard := map[*statelog.Shard[*timetable.Machine]][]core.Schedule{}
	for _, schedule := range list {
		if err := cmp.Or(s.checkName(schedule.Name), normalize(&schedule.ScheduleDefinition)); err != nil {
			return fmt.Errorf("%.255q: %w", schedule.Name, err)
		}
		shard := s.driver.ShardOf(schedule.Name)
		byShard[shard] = append(byShard[shard], schedule)
	}
	var g errgroup.Group
	for shard, part := range byShard {
		g.Go(func() error {
			_, err := s.restore.AtLeader(ctx, call.Idempotent, shard, part)
			return err
		})
	}
	return g.Wait()
}

// handleRestore imports schedules that have one coordinator.
func (s *Service) handleRestore(ctx context.Context, list []core.Schedule) (call.None, error) {
	if len(list) == 0 {
		return call.None{}, nil
	}
	return request(ctx, s.driver.ShardOf(list[0].Name), func(m *timetable.Machine) (call.None, error) {
		for _, schedule := range list {
			if err := m.Import(time.Now(), schedule); err != nil {
				return call.None{}, err
			}
		}
		return call.None{}, nil
	})
}
