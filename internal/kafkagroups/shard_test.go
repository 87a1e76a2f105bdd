package kafkagroups

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/kafkagroups/classic"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// fakeLeader leads an empty log in generation 7.
type fakeLeader struct {
	Cluster
	Logs
	leaseErr   error
	incomplete bool
	begin      topology.Offset
	failures   int // of appends

	appends []topology.Version
}

func (f *fakeLeader) Lead(token.Token) (topology.Version, error)  { return 7, nil }
func (f *fakeLeader) Serve(token.Token) (topology.Version, error) { return 7, f.leaseErr }
func (f *fakeLeader) Changed() <-chan struct{}                    { return nil }
func (f *fakeLeader) Info(topology.LogID) data.LogInfo            { return data.LogInfo{} }

func (f *fakeLeader) Begin(topology.LogID, token.Token) (topology.Offset, bool) {
	return f.begin, !f.incomplete
}

func (f *fakeLeader) AppendIn(_ context.Context, v topology.Version, _ topology.LogID, _ token.Token, _ []recordbatch.Record) (topology.Offset, error) {
	if f.appends = append(f.appends, v); len(f.appends) <= f.failures {
		return 0, topology.ErrOutcomeUnknown
	}
	return 0, nil
}

func (f *fakeLeader) start(t *testing.T) *Coordinator {
	co := New(Config{
		Cluster: f, Logs: f, Appender: f, FeatureLevel: func() topology.FeatureLevel { return topology.Level3 },
		ReadLog: func(context.Context, topology.LogID, topology.Layout, topology.Offset, int, []byte) (data.ReadResult, []byte, error) {
			return data.ReadResult{}, nil, nil
		},
	})
	go co.Run(t.Context())
	return co
}

func TestK1ServesOnlyWithLeaseAndLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{incomplete: true}
		co := f.start(t)
		expect := func(state string, want error) {
			if _, err := co.FetchOffsets(t.Context(), core.Caller{}, "g", nil); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", state, err, want)
			}
		}
		expect("during repair", topology.ErrUnavailable)
		f.incomplete, f.begin = false, 5
		expect("without the log's tail", topology.ErrUnavailable)
		f.begin = 0
		expect("loaded", nil)
		f.leaseErr = topology.ErrUnavailable
		expect("without the lease", topology.ErrUnavailable)
	})
}

func TestK1RepeatsWritesInItsGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{failures: 2}
		_, err := timedRequest(t.Context(), f.start(t).shardOf("g"), func(m *classic.Machine, reply classic.Reply[map[classic.Partition]bool]) {
			m.Commit(time.Now(), "", core.KafkaSession{Group: "g", Generation: -1}, []classic.Offset{{Offset: 1}}, reply)
		})
		if want := []topology.Version{7, 7, 7}; err != nil || !slices.Equal(f.appends, want) {
			t.Errorf("got %v after appends in generations %v, want success after %v", err, f.appends, want)
		}
	})
}
