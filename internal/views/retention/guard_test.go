package retention

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Every deletion asks for the offset "all". A component that needs records keeps those from "kept".
const (
	all  topology.Offset = 100
	kept topology.Offset = 40
)

var testLog = topology.LogID{Topic: uuid.UUID{1}}

// broker is the state that a Guard sees. The zero value leads the log and needs none of its records.
type broker struct {
	needs map[string]topology.Offset // by component

	deposed, behind  bool
	internal         bool // the log belongs to the topic, but holds offsets or ledgers
	tooLarge, full   bool
	keysUnread       bool
	noBackups        bool
	retentionAge     time.Duration
	retentionBytes   int64 // with tooLarge; default 1
	config           topology.TopicConfig
	released         Release
	start            topology.Offset
	transactionsErr  error
	logicalStartFrom int // the call of MayRetain from which the log has a logical start; 0 means never

	asked    []question
	retained []topology.Offset // the arguments of MayRetain
}

type question struct {
	component string
	want      topology.Offset
}

func needing(component string) map[string]topology.Offset {
	return map[string]topology.Offset{component: kept}
}

func (b *broker) ByID(id uuid.UUID) (topology.Topic, bool) {
	if b.internal {
		return topology.Topic{ID: uuid.UUID{2}, Partitions: 1}, false
	}
	return topology.Topic{ID: id, Partitions: 1, Config: b.config}, true
}

func (b *broker) Policy(uuid.UUID) (data.Policy, bool) {
	p := data.Policy{RetentionAge: b.retentionAge}
	if b.tooLarge {
		p.RetentionBytes = max(b.retentionBytes, 1)
	}
	return p, true
}

func (b *broker) HasCaughtUp(string) bool { return !b.behind }

func (b *broker) component(name string) Limit {
	return func(_ topology.LogID, want topology.Offset) topology.Offset {
		b.asked = append(b.asked, question{name, want})
		if from, ok := b.needs[name]; ok {
			return min(want, from)
		}
		return want
	}
}

func (b *broker) guard() *Guard {
	g := &Guard{
		Topics:            b,
		IdempotencyWindow: time.Hour,
		Leads:             func(topology.LogID) bool { return !b.deposed },
		ExceedsBytes:      func(topology.LogID, int64) bool { return true }, // also the limit 0, which means none
		LocalStart:        func(topology.LogID) topology.Offset { return b.start },
		IsFull:            func(token.Token) bool { return b.full },
		Start:             func(topology.LogID) topology.Offset { return b.start },
		Horizon:           func(topology.LogID) topology.Offset { return 0 },
		BytesFrom:         func(_ topology.LogID, from topology.Offset) int64 { return int64(2*all - from/10*10) }, // batches of ten
		Released:          func(topology.LogID) Release { return b.released },
		Unread: func(_ *topology.Topic, _ topology.Partition, floor, want topology.Offset) topology.Offset {
			if from, ok := b.needs["groups"]; ok {
				return max(floor, min(want, from))
			}
			return want
		},
		SharedKeys: b.component("shared keys"),
		Retries:    b.component("retries"),
		Jobs:       b.component("jobs"),
		Archive:    b.component("archive"),
		SaveKeys: func(_ *topology.Topic, _ topology.Partition, want topology.Offset) (topology.Offset, bool) {
			return b.component("keys")(testLog, want), !b.keysUnread
		},
		Transactions: func(_ context.Context, log topology.LogID, want topology.Offset) (topology.Offset, error) {
			return b.component("transactions")(log, want), b.transactionsErr
		},
		MayRetain: func(_ topology.LogID, start topology.Offset) bool {
			b.retained = append(b.retained, start)
			return b.logicalStartFrom == 0 || len(b.retained) < b.logicalStartFrom
		},
	}
	if !b.noBackups {
		g.Cuts = b.component("cuts")
	}
	return g
}

func TestDeleteRecordsWaitsOnlyForKeys(t *testing.T) {
	for name, c := range map[string]struct {
		broker broker
		want   error
	}{
		"saved keys":      {broker{}, nil},
		"unfinished jobs": {broker{needs: needing("jobs")}, nil},
		"unsaved keys":    {broker{needs: needing("keys")}, topology.ErrUnavailable},
		"already deleted": {broker{needs: needing("keys"), start: all}, nil},
		"a full disk":     {broker{needs: needing("keys"), full: true}, nil},
		"a new leader":    {broker{needs: needing("keys"), deposed: true}, topology.ErrNotLeader},
	} {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		topic, _ := c.broker.ByID(testLog.Topic)
		if err := c.broker.guard().AwaitSavedKeys(ended, &topic, 0, all); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// limits are how far each kind of deletion may go.
type limits struct{ retention, compaction, tombstones topology.Offset }

var nothingKept = limits{all, all, all}

type cases map[string]struct {
	broker broker
	want   limits
}

func (cs cases) check(t *testing.T) {
	t.Helper()
	for name, c := range cs {
		g := c.broker.guard()
		compaction, err := g.CompactionLimit(t.Context(), testLog, all)
		got := limits{g.RetentionLimit(testLog, all), compaction, g.TombstoneHorizon(testLog, all)}
		if got != c.want || !errors.Is(err, c.broker.transactionsErr) {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, c.want)
		}
	}
}

func TestP21OnlyAnInformedLeaderDeletes(t *testing.T) {
	for name, b := range map[string]broker{"deposed": {deposed: true}, "behind with the topics": {behind: true}} {
		g := b.guard()
		if g.MayExpire(testLog) || g.RetentionLimit(testLog, all) != 0 || g.LocalRetentionLimit(testLog, all) != 0 {
			t.Errorf("%s: it may delete records", name)
		}
		if len(b.asked) > 0 {
			t.Errorf("%s: asked %v, which may dead-letter records", name, b.asked)
		}
	}
	cases{"an informed leader": {broker{}, nothingKept}}.check(t)
}

func TestP17SharedKeysKeepRecords(t *testing.T) {
	needs := needing("shared keys")
	cases{
		"age limit":  {broker{needs: needs}, limits{kept, all, all}},
		"full disk":  {broker{needs: needs, full: true}, limits{kept, all, all}},
		"size limit": {broker{needs: needs, tooLarge: true}, nothingKept},
	}.check(t)
}

// Q10: groups and queues decide themselves what a full disk or a size limit changes.
func TestRetriesAndJobsKeepRecords(t *testing.T) {
	for _, component := range []string{"retries", "jobs"} {
		needs := needing(component)
		cases{
			component + ", age limit":  {broker{needs: needs}, limits{kept, all, all}},
			component + ", full disk":  {broker{needs: needs, full: true}, limits{kept, all, all}},
			component + ", size limit": {broker{needs: needs, tooLarge: true}, limits{kept, all, all}},
		}.check(t)
	}
}

func TestP21GroupsKeepUnreadRecords(t *testing.T) {
	const age = 2 * time.Hour
	needs := needing("groups")
	own := new(int64(1))
	cases{
		"default limits":             {broker{needs: needs, retentionAge: age}, limits{kept, all, 0}},
		"own age":                    {broker{needs: needs, retentionAge: age, config: topology.TopicConfig{RetentionMS: own}}, limits{all, all, 0}},
		"own tombstone age":          {broker{needs: needs, retentionAge: age, config: topology.TopicConfig{DeleteRetentionMS: own}}, limits{kept, all, all}},
		"size limit below the group": {broker{needs: needs, retentionAge: age, tooLarge: true, retentionBytes: 175}, limits{kept, all, 0}},
		"size limit above the group": {broker{needs: needs, retentionAge: age, tooLarge: true, retentionBytes: 135}, limits{60, all, 0}},
		"size limit beyond the age":  {broker{needs: needs, retentionAge: age, tooLarge: true}, limits{all, all, 0}},
		"released records":           {broker{needs: needs, retentionAge: age, released: Release{Below: 70}}, limits{70, all, 0}},
		"released tombstones":        {broker{needs: needs, retentionAge: age, released: Release{Tombstones: true}}, limits{kept, all, all}},
	}.check(t)
}

func TestStoreSkipsOnlyALogThatIsHeldAtItsStart(t *testing.T) {
	for name, c := range map[string]struct {
		broker broker
		want   bool
	}{
		"held":         {broker{start: kept}, false},
		"read further": {broker{start: kept - 1}, true},
		"released":     {broker{start: kept, released: Release{Below: all}}, true},
		"too large":    {broker{start: kept, tooLarge: true}, true},
	} {
		c.broker.needs = needing("groups")
		c.broker.retentionAge = time.Hour
		if got := c.broker.guard().MayTrim(testLog); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestP21UnsavedIdempotencyKeysKeepRecords(t *testing.T) {
	needs := needing("keys")
	cases{
		"age limit within the window": {broker{needs: needs, retentionAge: time.Hour}, limits{kept, all, all}},
		"age limit beyond the window": {broker{needs: needs, retentionAge: 2 * time.Hour}, nothingKept},
		"size limit, keys read":       {broker{needs: needs, tooLarge: true}, nothingKept},
		"size limit, keys unread":     {broker{needs: needs, tooLarge: true, keysUnread: true, retentionAge: 2 * time.Hour}, limits{kept, all, all}},
		"full disk":                   {broker{needs: needs, full: true, keysUnread: true}, nothingKept},
		"internal log":                {broker{needs: needs, internal: true}, nothingKept},
		"already evicted":             {broker{needs: needs, start: all}, nothingKept},
	}.check(t)
}

func TestX11TransactionsKeepRecords(t *testing.T) {
	needs := needing("transactions")
	cases{
		"no checkpoint yet": {broker{needs: needs}, limits{all, kept, all}},
		"full disk":         {broker{needs: needs, full: true}, limits{all, kept, all}},
		"unknown":           {broker{transactionsErr: topology.ErrUnavailable}, limits{all, 0, all}},
	}.check(t)
}

func TestA13CutsKeepRecords(t *testing.T) {
	needs := needing("cuts")
	cases{
		"unfinished cut": {broker{needs: needs}, limits{all, kept, all}},
		"full disk":      {broker{needs: needs, full: true}, limits{all, kept, all}},
		"no backups":     {broker{noBackups: true}, nothingKept},
	}.check(t)
}

func TestA9ArchiveKeepsTombstones(t *testing.T) {
	needs := needing("archive")
	cases{
		"not archived": {broker{needs: needs}, limits{all, all, kept}},
		"full disk":    {broker{needs: needs, full: true}, limits{all, all, kept}},
	}.check(t)
}

func TestA3StoreLeavesALogicalStartToTheArchiver(t *testing.T) {
	plain := broker{needs: needing("jobs")}
	got := plain.guard().LocalRetentionLimit(testLog, all)
	if got != kept || !slices.Equal(plain.retained, []topology.Offset{0, kept}) {
		t.Errorf("without a logical start: got %d after announcing %v, want %d", got, plain.retained, kept)
	}
	tiered := broker{logicalStartFrom: 1}
	if got := tiered.guard().LocalRetentionLimit(testLog, all); got != 0 || len(tiered.asked) > 0 {
		t.Errorf("with a logical start: got %d after asking %v, want 0 and no question", got, tiered.asked)
	}
	racing := broker{logicalStartFrom: 2}
	if got := racing.guard().LocalRetentionLimit(testLog, all); got != 0 {
		t.Errorf("with a logical start that is set meanwhile: got %d, want 0", got)
	}
}

func TestC2IdempotentBatchesArePinned(t *testing.T) {
	g := new(broker).guard()
	if got := g.Pinned(recordbatch.Header{Attributes: recordbatch.FlagIdempotent}); got != g.IdempotencyWindow {
		t.Errorf("a batch with a key is pinned for %v, want %v", got, g.IdempotencyWindow)
	}
	if got := g.Pinned(recordbatch.Header{}); got != 0 {
		t.Errorf("a plain batch is pinned for %v", got)
	}
}

// A queue must not dead-letter a job that a shared key keeps, and cuts come after transactions (A13).
func TestKeepersAreAskedInOrder(t *testing.T) {
	b := broker{needs: map[string]topology.Offset{"shared keys": 90, "retries": 80, "jobs": 85, "transactions": 70}}
	g := b.guard()
	g.RetentionLimit(testLog, all)
	if _, err := g.CompactionLimit(t.Context(), testLog, all); err != nil {
		t.Fatal(err)
	}
	want := []question{{"shared keys", all}, {"retries", 90}, {"jobs", 90}, {"keys", 80}, {"transactions", all}, {"cuts", 70}}
	if !slices.Equal(b.asked, want) {
		t.Errorf("asked %v, want %v", b.asked, want)
	}
}
