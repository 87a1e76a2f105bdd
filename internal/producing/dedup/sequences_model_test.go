package dedup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// model is one replicated log of single-record batches that count as 1 MiB each. It implements
// LogReader for its current leader.
type model struct {
	fixture.NoGaps
	id       topology.LogID
	log      []recordbatch.Header
	snapshot []byte
	gen      topology.GenerationID
	brokers  [3]*Sequences
	leader   int
	tasks    []func(context.Context)

	start, begin, committed topology.Offset
	localFrom               topology.Offset // the leader's disk lacks the offsets below
}

func newModel() *model {
	m := &model{gen: topology.GenerationID{Version: 1}}
	for i := range m.brokers {
		m.restart(i)
	}
	return m
}

func (m *model) restart(i int) {
	m.brokers[i] = NewSequences(m, func(f func(context.Context)) bool { m.tasks = append(m.tasks, f); return true }, 100, zerolog.Nop())
}

func (m *model) runTasks() {
	for ; len(m.tasks) > 0; m.tasks = m.tasks[1:] {
		m.tasks[0](context.Background())
	}
}

func (m *model) end() topology.Offset { return topology.Offset(len(m.log)) }

// elect starts a generation at the decided end.
func (m *model) elect(leader int, end topology.Offset) {
	m.leader, m.log, m.begin, m.committed, m.localFrom = leader, m.log[:end], end, end, 0
	m.gen.Version++
	for _, b := range m.brokers {
		b.Truncate(m.id, end)
	}
}

// write offers c to the leader, whose replication ends with outcome. One follower misses it.
func (m *model) write(c Batch, outcome error) (topology.Offset, error) {
	leader, at := m.brokers[m.leader], m.end()
	if c.ProducerID > 0 {
		if stored, err := leader.Admit(m.id, c, m.gen, true); err != nil {
			return 0, err
		} else if stored != nil {
			return stored.Base, nil
		}
	}
	if outcome == nil || errors.Is(outcome, topology.ErrOutcomeUnknown) {
		m.log = append(m.log, recordbatch.Header{
			BaseOffset: at, Version: m.gen.Version, Length: 1 << 20, Records: 1, BaseTimestamp: time.Now().UnixMilli(),
			ProducerID: c.ProducerID, ProducerEpoch: c.Epoch, BaseSequence: c.Sequence,
		})
		if c.transactional {
			m.log[at].Attributes = transactionalAttribute
		}
		leader.Appended(m.id, m.log[at])
		m.brokers[(m.leader+1)%3].Appended(m.id, m.log[at])
	}
	leader.Settle(m.id, c, at, m.gen.Version, outcome)
	if outcome == nil {
		m.committed = m.end()
		leader.Committed(m.id, m.gen.Version, m.committed)
	}
	return at, outcome
}

const transactionalAttribute = 0x10

// endTransaction appends a marker of producer 1.
func (m *model) endTransaction() {
	marker, _ := recordbatch.ParseHeader(recordbatch.AppendMarker(nil, 1, 0, false, time.Now().UnixMilli()))
	marker.BaseOffset = m.end()
	marker.Version = m.gen.Version
	m.log = append(m.log, marker)
	m.brokers[m.leader].Appended(m.id, marker)
}

// bury adds more bytes and time than a scan of the tail covers.
func (m *model) bury() {
	for range 2 * tailBytes >> 20 {
		_, _ = m.write(Batch{ProducerID: -1}, nil)
		m.runTasks()
	}
	time.Sleep(5 * producerTail)
}

func (m *model) Begin(topology.LogID) (topology.Offset, bool) { return m.begin, true }

func (m *model) Info(topology.LogID) data.LogInfo {
	return data.LogInfo{Start: m.start, End: m.end(), HighWatermark: m.committed, Bytes: int64(m.end()-max(m.start, m.localFrom)) << 20}
}

func (m *model) Size(context.Context, topology.LogID) (int64, error) {
	return int64(m.end()-m.start) << 20, nil
}

func (m *model) OffsetForTime(_ topology.LogID, t time.Time) (at topology.Offset, _ error) {
	for at < m.end() && m.log[at].AppendTime() < t.UnixMilli() {
		at++
	}
	return at, nil
}

func (m *model) Spans(topology.LogID) (all []data.Span) {
	for _, h := range m.log[m.localFrom:] {
		all = append(all, data.Span{Version: h.Version, First: h.BaseOffset})
	}
	return slices.CompactFunc(all, func(a, b data.Span) bool { return a.Version == b.Version })
}

func (m *model) read(from, to topology.Offset) (res data.ReadResult, _ []byte, _ error) {
	for res.Next = from; res.Next < min(to, from+7); res.Next++ {
		res.Batches = append(res.Batches, data.Batch{Header: m.log[res.Next]})
	}
	return res, nil, nil
}

func (m *model) ReadTo(_ topology.LogID, from, to topology.Offset, _ int, _ []byte) (data.ReadResult, []byte, error) {
	return m.read(max(from, m.localFrom), to)
}

func (m *model) ReadRemote(_ context.Context, _ topology.LogID, from, to topology.Offset, _ int, _ []byte) (data.ReadResult, []byte, error) {
	return m.read(from, min(to, m.committed))
}

func (m *model) SaveSnapshot(_ context.Context, _ topology.LogID, s, _ []byte) error {
	m.snapshot = s
	return nil
}

func (m *model) LatestSnapshot(context.Context, topology.LogID) (_, _ []byte, _ error) {
	return m.snapshot, nil, nil
}

func pipelined(id int64, epoch int16, sequence int) Batch {
	return Batch{ProducerID: id, Epoch: epoch, Sequence: int32(sequence), Records: 1, Pipelined: true}
}

// disturb may inject one fault.
func (m *model) disturb(rng *rand.Rand) {
	switch n := rng.IntN(60); {
	case n < 4:
		m.elect(rng.IntN(3), m.committed+topology.Offset(rng.IntN(int(m.end()-m.committed)+1)))
		if n < 2 {
			m.restart(m.leader)
		}
		if n == 0 { // a new broker
			m.localFrom = m.begin
		}
	case n == 4:
		m.bury()
	case n < 30:
		m.runTasks()
	}
}

// Producers keep five batches in flight through lost responses, rejections, truncations, restarts
// and leaders without history. Each batch is stored once, in order, at its acknowledged offset,
// and none gets a sequence error. Half of the producers begin in mid-sequence, as they do on a
// re-created topic.
func TestPipelinedProducersStayExact(t *testing.T) {
	integration.Simulation(t)
	const producers, batches, inFlight = 6, 25, 5
	outcomes := [8]error{topology.ErrOutcomeUnknown, topology.ErrOutcomeUnknown, topology.ErrDiskFull}
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			m, rng := newModel(), rand.New(rand.NewPCG(seed, 0))
			var acked, stored [producers][]topology.Offset
			for round, left := 0, producers*batches; left > 0; round++ {
				if round == 10_000 {
					t.Fatalf("seed %d: no progress", seed)
				}
				p := rng.IntN(producers)
				first := len(acked[p])
				for seq := first; seq < min(first+inFlight, batches); seq++ {
					m.disturb(rng)
					if seq == first && rng.IntN(10) == 0 { // the previous leader rejects it
						m.elect(rng.IntN(3), m.committed)
						continue
					}
					at, err := m.write(pipelined(int64(p+1), 0, p%2*1000+seq), outcomes[rng.IntN(len(outcomes))])
					switch oldest := seq == len(acked[p]); {
					case errors.Is(err, ErrStale), errors.Is(err, ErrGap):
						t.Fatalf("seed %d: producer %d, sequence %d: %v", seed, p, seq, err)
					case oldest && err == nil && rng.IntN(5) > 0:
						acked[p] = append(acked[p], at)
						left--
					}
				}
			}
			for _, h := range m.log {
				if p := h.ProducerID - 1; p >= 0 {
					stored[p] = append(stored[p], h.BaseOffset)
				}
			}
			if fmt.Sprint(stored) != fmt.Sprint(acked) {
				t.Fatalf("seed %d: stored at %v, acknowledged at %v", seed, stored, acked)
			}
		})
	}
}

// Retention removes batches that follow the snapshot. Their producer must be able to continue.
func TestProducerContinuesAfterRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel()
		write := func(sequence int, want error) {
			t.Helper()
			m.brokers[0].Load(m.id, m.gen.Version)
			m.runTasks()
			if _, err := m.write(pipelined(1, 0, sequence), nil); !errors.Is(err, want) {
				t.Fatalf("sequence %d: got %v, want %v", sequence, err, want)
			}
		}
		write(0, nil)
		m.bury()
		write(1, nil)
		m.start = m.end()
		m.restart(0)
		m.elect(0, m.end())
		write(2, ErrUnconfirmed)
		write(3, ErrUnconfirmed)
		write(2, nil)
		write(4, ErrGap)
	})
}

func TestSnapshotFormat(t *testing.T) {
	s := producerSnapshot{snapshotHeader{snapshotFormat, 2, 3}, []loggedBatch{{4, 5, 6, 7, 8, 9, 10, 11, true}}}
	const want = "01" + "0000000000000002" + "0000000000000003" +
		"0000000000000004" + "0005" + "00000006" + "00000007" + "00000008" + "0000000000000009" + "0000000a" + "000000000000000b" + "01"
	b := s.encode()
	if fmt.Sprintf("%x", b) != want {
		t.Fatalf("got %x", b)
	}
	if _, err := decodeSnapshot(b[:len(b)-1]); err == nil {
		t.Error("decoded a truncated snapshot")
	}
}
