package dedup

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// What is remembered of a producer is bounded: a batch that is too old to know is an error, not a duplicate.
func TestBatchesOfAProducerAreBounded(t *testing.T) {
	for _, c := range []struct {
		name        string
		id          int64
		most, later int32
	}{
		{"lane", brokerIDBit | 9, brokerHistory, minBrokerHistory},
		{"client", 9, clientHistory, clientHistory}, // may try for as long as it likes
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := NewSequences(fixture.NewStore(), nil, 100, zerolog.Nop())
				log, gen := fixture.TopicA.Log(0), topology.GenerationID{Version: 1}
				p.table(log).loadedFor = gen.Version
				put := func(seq int32) {
					at := Batch{ProducerID: c.id, Sequence: seq, Records: 1}
					if s, err := p.Admit(log, at, gen, false); s != nil || err != nil {
						t.Fatalf("chunk %d: %v, %v", seq, s, err)
					}
					p.Settle(log, at, topology.Offset(seq), 1, nil)
				}
				oldest := func(want int32) {
					t.Helper()
					if s, err := p.Admit(log, Batch{ProducerID: c.id, Sequence: want, Records: 1}, gen, true); err != nil || s == nil || s.Base != topology.Offset(want) {
						t.Errorf("chunk %d: %v, %v", want, s, err)
					}
					if s, err := p.Admit(log, Batch{ProducerID: c.id, Sequence: want - 1, Records: 1}, gen, true); !errors.Is(err, ErrStale) {
						t.Errorf("chunk %d: %v, %v", want-1, s, err)
					}
				}
				for i := range int32(300) {
					put(i)
				}
				oldest(300 - c.most)
				time.Sleep(2 * producerTail)
				put(300)
				oldest(301 - c.later)
			})
		})
	}
}

// Clients are remembered up to a number, those that came last, and for a time; pipelines are not pushed out by them.
func TestProducersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewSequences(fixture.NewStore(), nil, 100, zerolog.Nop())
		gen := topology.GenerationID{Version: 1}
		put := func(partition topology.Partition, id int64, seq int32) {
			t.Helper()
			c := Batch{ProducerID: id, Sequence: seq, Records: 1}
			if _, err := p.Admit(fixture.TopicA.Log(partition), c, gen, false); err != nil {
				t.Fatal(err)
			}
			p.Settle(fixture.TopicA.Log(partition), c, topology.Offset(seq), 1, nil)
		}
		known := func(partition topology.Partition, id int64) bool {
			return p.known(fixture.TopicA.Log(partition), id) != nil
		}
		put(0, brokerIDBit|1, 0)
		for id := range int64(100) {
			put(topology.Partition(id%2), id+1, 0)
		}
		put(0, 1, 1)   // it is not the oldest any more
		put(1, 101, 0) // pushes out 2
		if !known(0, 1) || known(1, 2) || !known(0, 3) || !known(1, 101) || !known(0, brokerIDBit|1) {
			t.Errorf("known are %v and %v", p.tables[fixture.TopicA.Log(0)].producers, p.tables[fixture.TopicA.Log(1)].producers)
		}
		if p.clients.Len() != 100 || p.brokers.Len() != 1 {
			t.Errorf("%d clients and %d lanes", p.clients.Len(), p.brokers.Len())
		}
		time.Sleep(producerAge + time.Second)
		p.sweep()
		if p.clients.Len() != 100 || p.brokers.Len() != 0 {
			t.Errorf("%d clients and %d lanes after the time of lanes", p.clients.Len(), p.brokers.Len())
		}
		time.Sleep(clientAge)
		put(0, 500, 0)
		if p.clients.Len() != 1 || known(0, 1) || !known(0, 500) {
			t.Errorf("%d clients after their time", p.clients.Len())
		}
		p.sweep()
		if len(p.tables) != 1 || p.brokers.Len() != 0 {
			t.Errorf("%d tables and %d lanes after a sweep", len(p.tables), p.brokers.Len())
		}
	})
}

// tailLog is a log of batches of one record and 1 KiB, the offsets of which are those of a producer, and counts reads.
type tailLog struct {
	fixture.NoGaps
	end    topology.Offset
	recent topology.Offset // the first that was appended within the last minute
	from   topology.Offset // where the last read began
	reads  int
}

func (l *tailLog) Info(topology.LogID) data.LogInfo {
	return data.LogInfo{End: l.end, HighWatermark: l.end, Bytes: 1024 * int64(l.end)}
}

func (l *tailLog) Size(_ context.Context, log topology.LogID) (int64, error) {
	return l.Info(log).Bytes, nil
}

func (l *tailLog) OffsetForTime(topology.LogID, time.Time) (topology.Offset, error) {
	return l.recent, nil
}

func (l *tailLog) head(at topology.Offset) recordbatch.Header {
	return recordbatch.Header{ProducerID: 9, BaseSequence: int32(at), Records: 1, BaseOffset: at, Version: 1}
}

func (l *tailLog) Read(_ topology.LogID, from topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	if l.reads++; l.reads == 1 {
		l.from = from
	}
	res := data.ReadResult{Next: l.end}
	for at := from; at < l.end; at++ {
		res.Batches = append(res.Batches, data.Batch{Header: l.head(at)})
	}
	return res, buf, nil
}

func (l *tailLog) ReadTo(log topology.LogID, from, _ topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	return l.Read(log, from, maxBytes, buf)
}

func (l *tailLog) Spans(log topology.LogID) []data.Span {
	return []data.Span{{Version: 1}}
}

// Before a client is told that its batch is new the tail of the log is known: a process that was there when it was written
// does not read it again, one that has started since does, and as much of its end as clients may try again after all
// brokers were away for long.
func TestTailIsReadOnce(t *testing.T) {
	const end = 100_000
	log := fixture.TopicA.Log(0)
	for _, c := range []struct {
		name   string
		recent topology.Offset // of the log
		seen   topology.Offset // the process noted all from there on
		missed topology.Offset // but for this one
		from   topology.Offset // where it begins to read; -1: it does not
	}{
		{"follower from the beginning", end - 10, 0, 0, -1},
		{"follower for long enough", end - 10, end - 40_000, 0, -1},
		{"follower that missed one", end - 10, 0, end - 5, end - 32768},
		{"just started, quiet log", end, end, 0, end - 32768},
		{"just started, busy log", end - 50_000, end, 0, end - 50_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := &tailLog{end: end, recent: c.recent}
			p := NewSequences(l, func(f func(context.Context)) bool {
				go f(t.Context())
				return true
			}, 100, zerolog.Nop())
			for at := c.seen; at < end; at++ {
				if c.missed == 0 || at != c.missed {
					p.Appended(log, l.head(at))
				}
			}
			gen := topology.GenerationID{Version: 2}
			var s *StoredBatch
			err := ErrBehind
			fixture.Until(t, "the tail is known", func() bool {
				s, err = p.Admit(log, Batch{ProducerID: 9, Sequence: end - 3, Records: 1}, gen, true)
				return !errors.Is(err, ErrBehind)
			})
			if err != nil || s == nil || s.Base != end-3 {
				t.Errorf("a chunk that is stored: %v, %v", s, err)
			}
			if began := l.from; l.reads == 0 && c.from >= 0 || l.reads > 0 && began != c.from {
				t.Errorf("%d reads from %d on, want %d", l.reads, began, c.from)
			}
			reads := l.reads
			if _, err := p.Admit(log, Batch{ProducerID: 9, Sequence: end, Records: 1}, gen, true); err != nil || l.reads != reads {
				t.Errorf("the next one: %v, %d more reads", err, l.reads-reads)
			}
		})
	}
}
func TestSequencesWrap(t *testing.T) {
	for _, c := range []struct {
		seq, n, want int32
	}{{0, 5, 5}, {2147483647, 1, 0}, {2147483640, 10, 2}} {
		if got := nextSequence(c.seq, c.n); got != c.want {
			t.Errorf("after(%d, %d) = %d, want %d", c.seq, c.n, got, c.want)
		}
		if !isAfter(c.want, c.seq) || isAfter(c.seq, c.want) || isAfter(c.seq, c.seq) {
			t.Errorf("order of %d and %d", c.seq, c.want)
		}
	}
}

// F15.2: what is cut from the log is forgotten: its repetition is new.
func TestCutRollsProducersBack(t *testing.T) {
	log := fixture.TopicA.Log(1)
	gen := topology.GenerationID{Version: 3}
	p := NewSequences(fixture.NewStore(), nil, 100, zerolog.Nop())
	head := func(seq int32, base topology.Offset) recordbatch.Header {
		return recordbatch.Header{ProducerID: 5, BaseSequence: seq, Records: 2, LastOffsetDelta: 1, BaseOffset: base, Version: 3}
	}
	for i := range 4 {
		p.Appended(log, head(int32(2*i), topology.Offset(100+2*i)))
	}
	p.table(log).loadedFor = gen.Version
	p.Truncate(log, 104)
	if s, err := p.Admit(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 4, Records: 2}, gen, true); s != nil || err != nil {
		t.Errorf("what was cut: %+v, %v; want it to be new", s, err)
	}
	p.Settle(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 4, Records: 2}, 104, 3, nil)
	if s, err := p.Admit(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 4, Records: 2}, gen, true); s == nil || s.Base != 104 || err != nil {
		t.Errorf("what was written again: %+v, %v", s, err)
	}
}

// hwLog is a log of which not all is on a majority.
type hwLog struct {
	tailLog
	hw, end topology.Offset
}

func (l *hwLog) Info(topology.LogID) data.LogInfo {
	return data.LogInfo{HighWatermark: l.hw, End: l.end}
}

func (l *hwLog) Spans(topology.LogID) []data.Span { return []data.Span{{Version: 3}} }

// F15.1: a duplicate is answered when its original is on a majority, not before.
func TestDuplicateWaitsForTheMajority(t *testing.T) {
	log := fixture.TopicA.Log(1)
	logs := &hwLog{hw: 10, end: 12}
	p := NewSequences(logs, nil, 100, zerolog.Nop())
	p.table(log).loadedFor = 3
	p.Appended(log, recordbatch.Header{ProducerID: 5, Records: 2, LastOffsetDelta: 1, BaseOffset: 10, Version: 3})
	gen := topology.GenerationID{Version: 3}
	if _, err := p.Admit(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 0, Records: 2}, gen, true); !errors.Is(err, ErrPending) {
		t.Errorf("above the high watermark: %v", err)
	}
	if _, err := p.Admit(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 2, Records: 1}, gen, false); err != nil {
		t.Errorf("the one after it: %v", err)
	}
	logs.hw = 12
	if s, err := p.Admit(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 0, Records: 2}, gen, true); s == nil || err != nil || s.Base != 10 {
		t.Errorf("on a majority: %+v, %v", s, err)
	}
	// The next generation began below it: it is gone, and what came after it too.
	logs.hw, logs.end = 20, 20
	p = NewSequences(logs, nil, 100, zerolog.Nop())
	p.table(log).loadedFor = 4
	p.Appended(log, recordbatch.Header{ProducerID: 5, Records: 2, LastOffsetDelta: 1, BaseOffset: 19, Version: 3})
	if s, err := p.Admit(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 0, Records: 2}, topology.GenerationID{Version: 4}, true); s != nil || err != nil {
		t.Errorf("beyond the end of its generation: %+v, %v; want it to be new", s, err)
	}
}

// slowLog is a log whose disk is slow.
type slowLog struct {
	hwLog
	asked, goOn chan struct{}
}

func (l *slowLog) Info(log topology.LogID) data.LogInfo {
	close(l.asked)
	<-l.goOn
	return l.hwLog.Info(log)
}

// What is appended is noted under the lock of replication: it must not wait until the disk tells of a repetition.
func TestDuplicateHoldsUpNobody(t *testing.T) {
	log, gen := fixture.TopicA.Log(1), topology.GenerationID{Version: 3}
	logs := &slowLog{hwLog: hwLog{hw: 12, end: 12}, asked: make(chan struct{}), goOn: make(chan struct{})}
	p := NewSequences(logs, nil, 100, zerolog.Nop())
	p.Appended(log, recordbatch.Header{ProducerID: 5, Records: 2, LastOffsetDelta: 1, BaseOffset: 10, Version: 3})
	var found *StoredBatch
	var admitted sync.WaitGroup
	admitted.Go(func() {
		found, _ = p.Admit(log, Batch{ProducerID: 5, Epoch: 0, Sequence: 0, Records: 2}, gen, false)
	})
	<-logs.asked
	if !p.mu.TryLock() {
		t.Fatal("the lock is held while the log is looked at")
	}
	p.mu.Unlock()
	close(logs.goOn)
	admitted.Wait()
	if found == nil || found.Base != 10 {
		t.Errorf("on a majority: %+v", found)
	}
}

// A deposed leader may learn that its batch was truncated only after it has followed the retry.
func TestLateRejectionKeepsTheRetry(t *testing.T) {
	p := NewSequences(fixture.NewStore(), nil, 100, zerolog.Nop())
	log := fixture.TopicA.Log(0)
	c := Batch{ProducerID: 9, Records: 1}
	appended := func(version topology.Version) {
		batch := fixture.SealBatch(time.Now().UnixMilli(), c.ProducerID, 0, 0, "x")
		recordbatch.SetPosition(batch, 0, version)
		h, err := recordbatch.ParseHeader(batch)
		if err != nil {
			t.Fatal(err)
		}
		p.Appended(log, h)
	}
	if _, err := p.Admit(log, c, topology.GenerationID{Version: 1}, false); err != nil {
		t.Fatal(err)
	}
	appended(1)
	p.Truncate(log, 0)
	appended(2)
	p.Settle(log, c, 0, 1, topology.ErrGenerationClosed)
	if pr := p.known(log, c.ProducerID); len(pr.batches) != 1 || pr.next != 1 {
		t.Errorf("the producer has the batches %+v and continues at %d", pr.batches, pr.next)
	}
}
