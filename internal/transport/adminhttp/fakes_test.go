package adminhttp_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/metadata/admin"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/views/groups"
)

var (
	topicA = topology.Topic{
		Name: "orders", ID: uuid.MustParse("11111111-1111-4111-8111-111111111111"), Partitions: 3, State: topology.TopicActive,
		Config:  topology.TopicConfig{RetentionMS: new(int64(3600000))},
		Created: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Updated: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
	}
	defaults = topology.TopicConfig{
		RetentionMS: new(int64(604800000)), RetentionBytes: new(int64(-1)), MaxRecordBytes: new(1 << 20),
		SegmentBytes: new(int64(128 << 20)), SegmentMS: new(int64(86400000)),
	}
)

// world is everything behind the API; err, when set, is what each change answers.
type world struct {
	admin.Topics // for the dry runs, which the tests of the CLI cover

	topics map[string]topology.Topic
	groups map[string]topology.GroupDetail
	err    error
	leads  error
	full   bool
	broken error // of the check "disk"

	patch       topology.TopicPatch // the last one asked for
	seek        topology.SeekRequest
	settings    topology.GroupSettingsChange
	redelivered []topology.RedeliverRequest
	leader      topology.Ordinal // of all ranges
	asked       error            // what the leader says of a topic that is not known here
}

func (*world) Expired(context.Context, topology.LogID, data.Policy) (data.OffsetRange, bool, error) {
	return data.OffsetRange{}, true, nil
}

func newWorld() *world {
	return &world{
		topics: map[string]topology.Topic{"orders": topicA},
		groups: map[string]topology.GroupDetail{"billing": {
			Name: "billing", Epoch: 3,
			Members:    []topology.GroupMember{{ID: "c1", Topics: []string{"orders"}, Registered: topicA.Created, LastSeen: topicA.Updated, Partitions: 3}},
			Partitions: []topology.GroupPartition{{Topic: "orders", Partition: 0, Token: token.Min, Committed: new(topology.Offset(4)), End: 10, Lag: 6, Owner: "c1"}},
		}},
	}
}

func (w *world) Find(_ context.Context, name string) (topology.Topic, error) {
	if name == "__topics" {
		return topology.TopicsTopic, nil
	}
	t, ok := w.topics[name]
	if !ok && w.asked != nil {
		return topology.Topic{}, w.asked
	}
	if !ok {
		return t, fmt.Errorf("%w: %q", topology.ErrUnknownTopic, name)
	}
	return t, nil
}

func (w *world) CatchUp(context.Context) error { return nil }

func (w *world) List() []topology.Topic {
	list := []topology.Topic{}
	for _, t := range w.topics {
		list = append(list, t)
	}
	return list
}

func (w *world) EffectiveConfig(t topology.Topic) topology.TopicConfig {
	return t.Config.Over(defaults)
}

func (w *world) Current(ctx context.Context, name string) (topology.Topic, error) {
	return w.Find(ctx, name)
}

func (w *world) Ensure(ctx context.Context, name string) (topology.Topic, error) {
	t, _, err := w.Create(ctx, name, 0, topology.TopicConfig{})
	return t, err
}

func (w *world) Create(_ context.Context, name string, partitions int, cfg topology.TopicConfig) (topology.Topic, bool, error) {
	if w.err != nil {
		return topology.Topic{}, false, w.err
	}
	if err := topology.CheckTopicName(name, false); err != nil {
		return topology.Topic{}, false, err
	}
	if t, ok := w.topics[name]; ok {
		if partitions != 0 && partitions != t.Partitions {
			return t, false, fmt.Errorf("%w: topic %q exists with %d partitions, not %d", topology.ErrConflict, name, t.Partitions, partitions)
		}
		return t, false, nil
	}
	if partitions == 0 {
		partitions = 12
	}
	t := topology.Topic{Name: name, ID: uuid.New(), Partitions: partitions, Config: cfg, State: topology.TopicActive, Created: topicA.Created, Updated: topicA.Updated}
	w.topics[name] = t
	return t, true, nil
}

func (w *world) Update(_ context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	w.patch = patch
	t, ok := w.topics[name]
	if w.err != nil || !ok {
		return t, orUnknown(w.err, name)
	}
	t.Config = patch.Apply(t.Config)
	w.topics[name] = t
	return t, topology.CheckTopicConfig(t.Config, 16<<20)
}

func (w *world) Delete(_ context.Context, name string) error {
	if _, ok := w.topics[name]; w.err != nil || !ok {
		return orUnknown(w.err, name)
	}
	delete(w.topics, name)
	return nil
}

func orUnknown(err error, name string) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: %q", topology.ErrUnknownTopic, name)
}

func (w *world) TopicInfo(id uuid.UUID) map[topology.Partition]data.LogInfo {
	if id != topicA.ID {
		return nil
	}
	return map[topology.Partition]data.LogInfo{1: {Start: 2, End: 10, HighWatermark: 9, Bytes: 1234, Segments: 2, Oldest: topicA.Created, Newest: topicA.Updated, Version: 1}}
}

func (w *world) Damaged(log topology.LogID) []data.OffsetRange {
	if log.Topic == topicA.ID && log.Partition == 1 {
		return []data.OffsetRange{{From: 3, To: 5}}
	}
	return nil
}

func (w *world) Logs() []topology.LogID {
	return []topology.LogID{topicA.Log(0), topicA.Log(1), topicA.Log(1).Positions(), {Topic: uuid.Max}}
}

func (w *world) Info(log topology.LogID) data.LogInfo { return w.TopicInfo(log.Topic)[log.Partition] }

func (w *world) OffsetForTime(log topology.LogID, _ time.Time) (topology.Offset, error) {
	return w.Info(log).Start, nil
}

func (w *world) Compaction(topology.LogID) topology.Compaction { return topology.Compaction{} }

func (w *world) Gaps(log topology.LogID, _ topology.Offset) []data.OffsetRange { return w.Damaged(log) }

// ReadTo reads one record at a time; the damaged ones are skipped.
func (w *world) ReadTo(log topology.LogID, from, to topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	end := min(to, w.Info(log).End)
	switch damaged := w.Damaged(log); {
	case from >= end:
		return data.ReadResult{Next: from}, buf, nil
	case len(damaged) > 0 && from == damaged[0].From:
		return data.ReadResult{Next: damaged[0].To, Damaged: damaged}, buf, nil
	}
	h := recordbatch.Header{BaseOffset: from, Records: 1, Version: 1, CRC: uint32(from)}
	return data.ReadResult{Next: from + 1, Batches: []data.Batch{{Header: h, Bytes: make([]byte, 10)}}}, buf, nil
}

func (w *world) LastDiskUsage() data.DiskUsage {
	return data.DiskUsage{Total: 1000, Free: 500, Reserve: 60, Kept: 100, Full: w.full}
}

func (w *world) Groups(context.Context) ([]topology.GroupSummary, error) {
	var list []topology.GroupSummary
	for name, g := range w.groups {
		list = append(list, topology.GroupSummary{Name: name, Members: len(g.Members), Topics: []string{"orders"}, Lag: 6})
	}
	return list, nil
}

func (w *world) GroupsOf(context.Context, topology.Topic) ([]string, error) {
	return slices.Collect(maps.Keys(w.groups)), nil
}

func (w *world) Group(_ context.Context, name string) (topology.GroupDetail, error) {
	g, ok := w.groups[name]
	if !ok {
		return g, fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
	}
	return g, nil
}

func (w *world) Seek(_ context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	w.seek = r
	switch g, ok := w.groups[group]; {
	case !ok:
		return nil, fmt.Errorf("%w: %q", topology.ErrUnknownGroup, group)
	case len(g.Members) > 0 && !r.Force:
		return nil, fmt.Errorf("%w: group %q has %d live members", topology.ErrConflict, group, len(g.Members))
	}
	return []topology.PositionChange{{Topic: r.Topic, Partition: 0, From: new(topology.Offset(4)), To: 0}, {Topic: r.Topic, Partition: 1, To: 2}}, nil
}

func (w *world) DeleteGroup(_ context.Context, group string) error {
	_, err := w.Seek(context.Background(), group, topology.SeekRequest{})
	return err
}

func (w *world) DeleteGroupTopic(ctx context.Context, group, _ string) error {
	return w.DeleteGroup(ctx, group)
}

func (w *world) GroupSettings(_ context.Context, group string) (topology.GroupSettings, error) {
	return w.settings.Over(topology.DefaultGroupSettings(group)), nil
}

func (w *world) PatchGroup(ctx context.Context, group string, patch []byte) (topology.GroupSettings, error) {
	if err := w.settings.Patch(patch); err != nil {
		return topology.GroupSettings{}, err
	}
	return w.GroupSettings(ctx, group)
}

func (w *world) Redeliver(_ context.Context, group string, r topology.RedeliverRequest) error {
	if _, ok := w.groups[group]; !ok {
		return fmt.Errorf("%w: %q", topology.ErrUnknownGroup, group)
	}
	if r.Partition < 0 || r.Offset < 0 {
		return fmt.Errorf("%w partition or offset", topology.ErrInvalid)
	}
	if r.Offset > 9 {
		return fmt.Errorf("redeliver: %w", topology.ErrGone)
	}
	w.redelivered = append(w.redelivered, r)
	return nil
}

func (*world) HasGroup(context.Context, string) bool { return false }

func (*world) ConfirmAbsent(context.Context, string, string) error { return nil }

// directory returns a Directory that has only the native groups of w.
func (w *world) directory() *groups.Directory {
	return &groups.Directory{
		Native:         w,
		CheckConnected: zero[error], AwaitTopics: w.CatchUp,
	}
}

func (w *world) ClusterID() uuid.UUID { return uuid.MustParse("22222222-2222-4222-8222-222222222222") }

func (w *world) Leader(token.Token) (topology.Generation, bool) {
	return topology.Generation{Version: 7, Leader: w.leader}, w.leads == nil
}

func (w *world) Generations() []topology.Generation {
	return []topology.Generation{{Range: token.Range{Start: token.Min, End: token.Min}, Version: 7, Followers: []topology.Ordinal{}, Parents: []topology.GenerationID{}}}
}

func (w *world) config(t *testing.T) admin.Config {
	members, err := discovery.NewStatic(0, []string{"127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	return admin.Config{
		Topics: w, Logs: w, Groups: w, Ownership: w, Members: members, Repair: idleRepair{},
		Broker: admin.Broker{
			Version: "v0.1.0", Disk: uuid.MustParse("33333333-3333-4333-8333-333333333333"), Run: uuid.MustParse("44444444-4444-4444-8444-444444444444"),
			Started: topicA.Created, Dir: "/data", Flush: "always",
			Settings: func() map[string]string { return nil },
			Ports: func() map[string]int {
				return map[string]int{"client": 9250, "producer": 9251, "consumer": 9252, "metrics": 9253, "producerBinary": 9254}
			},
			Kafka: zero[topology.KafkaAddresses],
		},
		CheckCompactable: func(context.Context, core.Caller, string) error { return nil },

		Archive: noArchive{}, Zones: zero[placement.Zones], Founding: zero[string], StopRequested: zero[bool],
		Ranges: zero[[]topology.RangeStatus], Troubles: zero[[]topology.Trouble], Decided: zero[map[topology.LogID]topology.OffsetSpan],
		DecidedEnd: func(topology.LogID, topology.Layout) (topology.LogEnd, bool) {
			return topology.LogEnd{}, w.leads != nil || w.leader == 0
		},
		HoldsAllRecords: func(topology.LogID, topology.Layout) bool { return true },
		Ends:            func(context.Context, topology.Topic) map[topology.Partition]committed.Report { return nil },
		Others:          func(context.Context) []topology.BrokerStatus { return nil },
		Produced:        func() (records, bytes int64) { return 0, 0 },
		DialError:       func(topology.Ordinal) error { return nil },
		CaughtUp:        func(context.Context) error { return nil },
		Recover: func(context.Context, topology.Recover) (topology.Recovered, error) {
			return topology.Recovered{}, topology.ErrConflict
		},
		Levels:      func() topology.FeatureLevels { return topology.FeatureLevels{} },
		StoredBytes: func() int64 { return 4321 },
		Checks: []admin.Check{
			{Name: "generation", Ready: func() error { return w.leads }},
			{Name: "disk", Ready: func() error { return w.broken }},
		},
	}
}

func zero[T any]() (v T) { return v }

// noArchive is the archive of a broker without an object store.
type noArchive struct{}

func (noArchive) Start(_ topology.LogID, local topology.Offset) topology.Offset { return local }

func (noArchive) ArchivedEnds(context.Context, uuid.UUID) (map[topology.Partition]topology.Offset, error) {
	return nil, nil
}

func (noArchive) CountExpired(topology.LogID, data.Policy, int64) (int64, error) { return 0, nil }

// config is what tests can change in the service and the transport.
type config struct {
	admin.Config
	Forward  adminhttp.Forwarder
	OpenAPI  []byte
	Gatherer prometheus.Gatherer
	Pprof    bool
}

func (w *world) api(t *testing.T, change ...func(*config)) *adminhttp.API {
	t.Helper()
	cfg := config{Config: w.config(t), OpenAPI: []byte("openapi: 3.1.0\n"), Gatherer: prometheus.NewRegistry()}
	for _, fn := range change {
		fn(&cfg)
	}
	cfg.PeerLogs = cfg.Forward.Logs
	a, err := admin.New(cfg.Config)
	if err != nil {
		t.Fatal(err)
	}
	return &adminhttp.API{
		Metadata: a, Topics: a, Groups: w.directory(), Cluster: a, Members: cfg.Members,
		Forward: cfg.Forward, OpenAPI: cfg.OpenAPI, Gatherer: cfg.Gatherer, Pprof: cfg.Pprof,
		Security: struct{ core.SecurityAdmin }{}, Links: struct{ report.Admin }{}, // no test calls them
	}
}

func (w *world) router(t *testing.T, change ...func(*config)) *httpd.Router {
	t.Helper()
	r := httpd.NewRouter()
	w.api(t, change...).Register(r)
	return r
}

// call sends one request to h and decodes the answer, if it is JSON.
func call(t *testing.T, h http.Handler, request, body string) (*httptest.ResponseRecorder, map[string]any) {
	t.Helper()
	method, target, _ := strings.Cut(request, " ")
	var src io.Reader
	if body != "" {
		src = strings.NewReader(body)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, src))
	var v map[string]any
	if strings.Contains(w.Header().Get("Content-Type"), "json") {
		if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
			t.Fatalf("%s: %v in %q", request, err, w.Body)
		}
	}
	return w, v
}

type idleRepair struct{}

func (idleRepair) RepairStatus() topology.RepairStatus {
	return topology.RepairStatus{RateLimit: 32 << 20}
}
func (idleRepair) SetRepairRate(int64) {}
