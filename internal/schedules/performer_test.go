package schedules

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/schedules/timetable"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

var errFault = errors.New("injected fault")

// faultyBroker runs a machine with one schedule through a performer, and fails one step of each tick.
type faultyBroker struct {
	statelog.Cluster // only Leader is called

	failing string // "quota", "topic", "floor", "write", or empty
	charges int    // of the produce quota
	written int
	logs    strings.Builder

	now       time.Time
	machine   *timetable.Machine
	performer *performer
}

func newFaultyBroker(t *testing.T, failing string) *faultyBroker {
	b := &faultyBroker{failing: failing, now: time.Unix(1e9, 0)}
	b.performer = newPerformer(&Config{
		Config: statelog.Config{Cluster: b, Logger: zerolog.New(&b.logs)},
		Topics: b, Sealer: b, Writer: b, Authorize: b.authorize,
	})
	b.machine = timetable.New(timetable.Config{Memory: fair.NewPool("test", 1<<20), MinLogBytes: minLogBytes, Count: func(timetable.State, int) {}})
	hourly := core.ScheduleDefinition{Topic: "t", ScheduleTiming: core.ScheduleTiming{Every: topology.Duration(time.Hour)}}
	_, _, err := b.machine.Put(b.now, core.SchedulePut{ScheduleTarget: core.ScheduleTarget{Name: "a"}, Definition: hourly})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// run advances the clock, and performs a bounded number of effects, because a failed write is resent forever.
func (b *faultyBroker) run(ctx context.Context, d time.Duration) {
	b.now = b.now.Add(d)
	b.machine.Tick(b.now)
	log := b.machine.Journal()
	for range 5 {
		log.Written(log.Unwritten())
		for _, effect := range log.Effects() {
			for b.performer.perform(ctx, effect.Call) != nil {
				continue
			}
			effect.Done(b.now)
		}
	}
}

func (b *faultyBroker) fault(step string) error {
	if b.failing == step {
		return errFault
	}
	return nil
}

func (b *faultyBroker) authorize(_ core.PushOwner, _ string, size int) error {
	err := b.fault("quota")
	if err == nil && size > 0 {
		b.charges++
	}
	return err
}

func (b *faultyBroker) Leader(token.Token) (topology.Ordinal, error) { return 0, nil }

func (b *faultyBroker) Lookup(string) (topology.Topic, bool) { return topology.Topic{}, false }

func (b *faultyBroker) Find(_ context.Context, name string) (topology.Topic, error) {
	return topology.Topic{Name: name, Partitions: 1}, b.fault("topic")
}

func (b *faultyBroker) Seal(_ context.Context, _ core.Caller, r *core.OutboxRequest, _ token.Token) ([]core.SealedBatch, error) {
	var builder recordbatch.Builder
	builder.Reset(b.now.UnixMilli())
	builder.Append(&r.Topics[0].Records[0].Record)
	return []core.SealedBatch{{Records: 1, Bytes: builder.Seal(nil)}}, nil
}

func (b *faultyBroker) Floor(context.Context, core.SealedBatch) (topology.Offset, error) {
	return 0, b.fault("floor")
}

func (b *faultyBroker) Write(context.Context, redo.Write) (redo.WriteResult, error) {
	if err := b.fault("write"); err != nil {
		return redo.WriteResult{}, err
	}
	b.written++
	return redo.WriteResult{Offset: new(topology.Offset(b.written))}, nil
}

func TestFailingTickIsLoggedAndChargedOnce(t *testing.T) {
	for _, step := range []string{"quota", "topic", "floor", "write"} {
		b := newFaultyBroker(t, step)
		b.run(t.Context(), time.Hour)
		for range 10 {
			b.run(t.Context(), 5*time.Second)
		}
		if !strings.Contains(b.logs.String(), errFault.Error()) {
			t.Errorf("%s: the failure is not logged", step)
		}
		b.failing = ""
		b.run(t.Context(), 5*time.Second)
		b.run(t.Context(), time.Hour)
		if b.written != 2 || b.charges != 2 {
			t.Errorf("%s: two ticks wrote %d records, and were charged %d times", step, b.written, b.charges)
		}
	}
}
