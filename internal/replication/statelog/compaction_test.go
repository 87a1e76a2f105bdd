package statelog

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

var kilobyte = strings.Repeat("x", 1022) // with the quotes of JSON

// sized is a machine whose snapshot has a given number of records, and the log that it is stored in.
type sized struct {
	stateless
	fakeLeader
	records    int
	first, end atomic.Int64
	reads      atomic.Int64
}

func (m *sized) Bytes() int { return m.records << 10 }

func (m *sized) AppendIn(_ context.Context, _ topology.Version, _ topology.LogID, _ token.Token, records []recordbatch.Record) (topology.Offset, error) {
	n := int64(len(records))
	return topology.Offset(m.end.Add(n) - n), nil
}

func (m *sized) SetStart(_ topology.LogID, start topology.Offset) error {
	m.first.Store(int64(start))
	return nil
}

// readSlowly advances by one offset, but runs out of time at every third call.
func (m *sized) readSlowly(_ context.Context, _ topology.LogID, _ topology.Layout, from topology.Offset, _ int, _ []byte) (data.ReadResult, []byte, error) {
	if m.reads.Add(1)%3 == 0 {
		return data.ReadResult{}, nil, context.DeadlineExceeded
	}
	return data.ReadResult{Next: from + 1}, nil, nil
}

func runSized(t *testing.T, logEnd topology.Offset) (*Shard[*sized], *sized) {
	m := &sized{}
	m.begin = logEnd
	m.stateless = stateless{starts: new(int), log: journal.New(1<<20, func() {
		for range m.records {
			m.log.Add(kilobyte)
		}
	})}
	d := New(Config{
		Cluster: m, Logs: m, Appender: m, ReadLog: m.readSlowly,
	}, Spec[*sized]{Topic: topology.Topic{Partitions: 1}, New: func(topology.Partition) *sized { return m }})
	go d.Run(t.Context())
	return d.Shards()[0], m
}

func TestLogLevelsOffNearTheLiveState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := runSized(t, 0)
		change := func(records int) {
			err := s.With(t.Context(), func(m *sized) {
				m.records = records
				m.log.Add(kilobyte)
			})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		for _, state := range []int{2, 500} {
			for range 3600 {
				change(state)
				limit := max(smallLogBytes>>10, 3*state) + 62 // a minute's changes
				if length := m.end.Load() - m.first.Load(); length > int64(limit) {
					t.Fatalf("the log has %d KiB for a state of %d", length, state)
				}
			}
		}

		change(2)
		time.Sleep(time.Minute)
		end := m.end.Load()
		if length := end - m.first.Load(); length > 3 {
			t.Errorf("after the state has shrunk, the idle log keeps %d KiB", length)
		}
		time.Sleep(time.Hour)
		if m.end.Load() != end {
			t.Error("an idle machine keeps writing")
		}
	})
}

func TestInterruptedReplayResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := runSized(t, 10)
		err := s.With(t.Context(), func(*sized) {})
		if reads := m.reads.Load(); err != nil || reads != 14 {
			t.Errorf("after %d reads: %v", reads, err)
		}
	})
}
