package statelog

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// fakeLeader leads an empty log.
type fakeLeader struct {
	Cluster
	Logs

	mu         sync.Mutex
	changed    chan struct{}
	generation topology.Version
	leaseErr   error
	incomplete bool
	begin      topology.Offset
	failures   int // of appends

	appends []topology.Version
	starts  int
}

// change calls fn, and waits until the shard has reacted.
func (f *fakeLeader) change(fn func()) {
	f.mu.Lock()
	fn()
	close(f.changed)
	f.changed = make(chan struct{})
	f.mu.Unlock()
	synctest.Wait()
}

func (f *fakeLeader) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

func (f *fakeLeader) Lead(start token.Token) (topology.Version, error) {
	generation, _ := f.Serve(start)
	return generation, nil
}

func (f *fakeLeader) Serve(token.Token) (topology.Version, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.generation, f.leaseErr
}

func (f *fakeLeader) Begin(topology.LogID, token.Token) (topology.Offset, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.begin, !f.incomplete
}

func (f *fakeLeader) Info(topology.LogID) data.LogInfo { return data.LogInfo{} }

func (f *fakeLeader) AppendIn(_ context.Context, v topology.Version, _ topology.LogID, _ token.Token, _ []recordbatch.Record) (topology.Offset, error) {
	if f.appends = append(f.appends, v); len(f.appends) <= f.failures {
		return 0, topology.ErrOutcomeUnknown
	}
	return 0, nil
}

// start runs one shard in generation 7.
func (f *fakeLeader) start(t *testing.T) *Shard[stateless] {
	f.generation, f.changed = 7, make(chan struct{})
	d := New(Config{
		Cluster: f, Logs: f, Appender: f,
		ReadLog: func(context.Context, topology.LogID, topology.Layout, topology.Offset, int, []byte) (data.ReadResult, []byte, error) {
			return data.ReadResult{}, nil, nil
		},
	}, Spec[stateless]{
		Topic:   topology.Topic{Partitions: 1},
		New:     func(topology.Partition) stateless { return stateless{journal.New(1<<20, nil), &f.starts} },
		Perform: func(ctx context.Context, call any) error { return call.(func(context.Context) error)(ctx) },
	})
	go d.Run(t.Context())
	synctest.Wait()
	return d.Shards()[0]
}

type stateless struct {
	log    *journal.Journal
	starts *int
}

func (m stateless) Journal() *journal.Journal { return m.log }
func (m stateless) Start(time.Time)           { *m.starts++ }
func (m stateless) Close(err error)           { m.log.Abort(err) }
func (stateless) Apply([]byte) error          { return nil }
func (stateless) NextTick() (never time.Time) { return never }
func (stateless) Tick(time.Time)              {}
func (stateless) Bytes() int                  { return 0 }

func writeRecord(t *testing.T, s *Shard[stateless], received time.Time) error {
	_, err := Request(t.Context(), s, received, func(m stateless, reply journal.Reply[struct{}]) {
		m.log.Add("record")
		journal.Hold(m.log, reply)(struct{}{}, nil)
	})
	return err
}

func TestK1ServesOnlyWithLeaseAndLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{incomplete: true}
		s := f.start(t)
		expect := func(state string, want error) {
			if err := s.With(t.Context(), func(stateless) {}); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", state, err, want)
			}
		}
		expect("during repair", topology.ErrUnavailable)
		f.change(func() { f.incomplete, f.begin = false, 5 })
		expect("without the log's tail", topology.ErrUnavailable)
		f.change(func() { f.begin = 0 })
		expect("loaded", nil)
		f.change(func() { f.leaseErr = topology.ErrUnavailable })
		expect("without the lease", topology.ErrUnavailable)
	})
}

func TestK1RepeatsWritesInItsGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{failures: 2}
		err := writeRecord(t, f.start(t), time.Time{})
		if want := []topology.Version{7, 7, 7}; err != nil || !slices.Equal(f.appends, want) {
			t.Errorf("got %v after appends in generations %v, want success after %v", err, f.appends, want)
		}
	})
}

// A paused leader resumes with old commits in its sockets, and soon leads again. Meanwhile their
// clients have committed later offsets through the leader of generation 8.
func TestK5RejectsRequestsFromBeforeItsGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{leaseErr: topology.ErrUnavailable}
		s, resumed := f.start(t), time.Now()
		waiting := make(chan error)
		go func() { waiting <- writeRecord(t, s, resumed) }()
		time.Sleep(time.Second)
		f.change(func() { f.generation, f.leaseErr = 9, nil })

		if err := <-waiting; !errors.Is(err, topology.ErrNotLeader) {
			t.Errorf("a request that waited for the lease: got %v", err)
		}
		if err := writeRecord(t, s, resumed); !errors.Is(err, topology.ErrNotLeader) {
			t.Errorf("a request that waited in its connection: got %v", err)
		}
		if err := writeRecord(t, s, time.Now()); err != nil || len(f.appends) != 1 {
			t.Errorf("a new request: got %v after appends in generations %v", err, f.appends)
		}
	})
}

func TestLoadsWithoutARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{}
		f.start(t)
		f.change(func() { f.generation, f.leaseErr = 9, topology.ErrUnavailable })
		f.mu.Lock()
		f.leaseErr = nil // a lease is no change of leadership
		f.mu.Unlock()
		time.Sleep(time.Second)
		if synctest.Wait(); f.starts != 2 {
			t.Errorf("%d machines were started in two generations", f.starts)
		}
	})
}

// When a cluster starts or scales, many ranges change while a new leader waits for its lease.
func TestChangesOfOtherRangesDoNotDelayTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{leaseErr: topology.ErrUnavailable}
		f.start(t)
		for range 20 {
			f.change(func() {})
		}
		f.mu.Lock()
		f.leaseErr = nil
		f.mu.Unlock()
		time.Sleep(2 * retryInterval)
		synctest.Wait()
		if f.starts != 1 {
			t.Errorf("%d machines were started, want 1", f.starts)
		}
	})
}

// Once the machine has a change, neither a deadline nor a failover shows that it was not stored.
func TestSubmittedRequestHasAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{failures: 1000}
		s := f.start(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := Request(ctx, s, time.Time{}, func(m stateless, reply journal.Reply[struct{}]) {
			m.log.Add("record")
			journal.Hold(m.log, reply)(struct{}{}, nil)
		})
		if !errors.Is(err, topology.ErrOutcomeUnknown) || !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("after its deadline: got %v", err)
		}
		waiting := make(chan error)
		go func() { waiting <- writeRecord(t, s, time.Time{}) }()
		synctest.Wait()
		f.change(func() { f.generation = 9 })
		if err := <-waiting; !errors.Is(err, topology.ErrOutcomeUnknown) || !errors.Is(err, topology.ErrNotLeader) {
			t.Errorf("after a failover: got %v", err)
		}
	})
}
