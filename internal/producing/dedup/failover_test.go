package dedup

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// leaderLog is a log that this broker leads from an offset on, whether or not it holds what is below.
type leaderLog struct {
	*data.Store
	fixture.LocalOnly
	begin  topology.Offset
	opened *bool // it is open for replication
}

func (leaderLog) Lost(topology.LogID, topology.Offset) (topology.Offset, bool) { return 0, false }
func (l leaderLog) Begin(topology.LogID) (topology.Offset, bool)               { return l.begin, *l.opened }

func (l leaderLog) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	return searchAll(l, log, max(l.begin, l.HighWatermark(log)), t)
}

func searchAll(c anycopy.SearchableCopies, log topology.LogID, end topology.Offset, t time.Time) (topology.Offset, error) {
	return anycopy.OffsetForTime(context.Background(), c, log, data.OffsetRange{To: end}, t)
}

// P2: a leader that lacks what others wrote before it leads knows neither its producers nor its keys until that was
// fetched. So what others stored is not stored a second time.
func TestNothingIsKnownBeforeTheLogIsWhole(t *testing.T) {
	log := fixture.TopicA.Log(0)
	key, request := Digest{1}, Digest{2}
	batches := make([][]byte, 5) // of one record, at offsets 0 to 4; the first two are older than what is remembered
	for i := range batches {
		now := time.Now()
		if i < 2 {
			now = now.Add(-time.Hour)
		}
		mark := Mark{Key: Digest{byte(100 + i)}, Request: request, Time: now.UnixMilli()}
		if i == 3 {
			mark.Key = key
		}
		var b recordbatch.Builder
		b.Reset(now.UnixMilli())
		r := recordbatch.Record{Timestamp: now.UnixMilli(), Value: []byte("v")}
		mark.Apply(&r, 0, 1)
		b.SetIdempotent()
		b.Append(&r)
		batches[i] = b.Seal(nil)
		recordbatch.SetProducer(batches[i], 9, 0, int32(i))
	}
	for name, held := range map[string]int{"nothing is here": 0, "the beginning is here": 2} {
		t.Run(name, func(t *testing.T) {
			fs := memfs.New(1, 1<<30)
			store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 1 << 20, ReserveBytes: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			write := func(version topology.Version, at int) {
				a := &data.Append{Log: log, Version: version, Batch: append([]byte(nil), batches[at]...), Placed: true, Base: topology.Offset(at)}
				store.Commit([]*data.Append{a})
				if a.Err != nil {
					t.Fatal(a.Err)
				}
			}
			for i := range held {
				write(1, i)
			}
			store.SetHighWatermark(log, 4)
			opened := false
			logs := leaderLog{Store: store, begin: 4, opened: &opened} // offsets below 4 were written by others
			gen := topology.GenerationID{Version: 3}
			var tasks []func(context.Context)
			p := NewSequences(logs, func(f func(context.Context)) bool { tasks = append(tasks, f); return true }, 100, zerolog.Nop())
			admit := func() (*StoredBatch, error) {
				for _, f := range tasks {
					f(t.Context())
				}
				tasks = nil
				return p.Admit(log, Batch{ProducerID: 9, Sequence: 3, Records: 1}, gen, true)
			}
			idem := NewKeys(KeysConfig{Logs: logs, LoadWait: time.Second, Shared: true})
			late := NewKeys(idem.cfg) // is asked only once there is something behind the gap
			check := func(when string) {
				t.Helper()
				for range 3 {
					if s, err := admit(); !errors.Is(err, ErrBehind) {
						t.Errorf("%s: the producer's chunk is %v, %v", when, s, err)
					}
				}
				if e, pending, err := idem.Claim(t.Context(), log, gen.Version, &Mark{Key: key, Request: request}, 1, nil); !errors.Is(err, topology.ErrUnavailable) {
					t.Errorf("%s: the key is %v, %v, %v", when, e, pending, err)
				}
			}
			check("before it is open")
			opened = true
			check("at first")
			write(3, 4) // something new behind the gap
			store.SetHighWatermark(log, 5)
			check("with a gap")
			if e, pending, err := late.Claim(t.Context(), log, gen.Version, &Mark{Key: key, Request: request}, 1, nil); !errors.Is(err, topology.ErrUnavailable) {
				t.Errorf("with a gap, at first: the key is %v, %v, %v", e, pending, err)
			}

			var lacking [][]byte
			for i := held; i < 4; i++ {
				b := append([]byte(nil), batches[i]...)
				recordbatch.SetPosition(b, topology.Offset(i), 2)
				lacking = append(lacking, b)
			}
			if err := store.FillFrom(log, lacking, topology.Compaction{}, false); err != nil {
				t.Fatal(err)
			}
			if s, err := admit(); err == nil && (s == nil || s.Base != 3) || err != nil && !errors.Is(err, ErrBehind) {
				t.Errorf("while it is read the chunk is %v, %v", s, err)
			}
			if s, err := admit(); err != nil || s == nil || s.Base != 3 {
				t.Errorf("once it is whole the chunk is %v, %v", s, err)
			}
			for _, d := range []*Keys{idem, late} {
				for at, key := range map[topology.Offset]Digest{2: {102}, 3: key} {
					e, pending, err := d.Claim(t.Context(), log, gen.Version, &Mark{Key: key, Request: request}, 1, nil)
					if err != nil || e == nil || e.Base != at {
						t.Errorf("once it is whole the key at %d is %v, %v", at, e, err)
					}
					if pending != nil {
						pending.Abandon()
					}
				}
			}
		})
	}
}

// lostPart is a log of which no broker holds the offsets from from up to to any more.
type lostPart struct {
	leaderLog
	from, to topology.Offset
}

func (l lostPart) Lost(_ topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return l.to, l.from <= at && at < l.to
}

func (l lostPart) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	return searchAll(l, log, max(l.begin, l.HighWatermark(log)), t)
}

// P4: nobody waits for records that no broker holds any more, whether or not something was written behind them.
func TestWhatIsLostIsNotWaitedFor(t *testing.T) {
	log := fixture.TopicA.Log(0)
	fs := memfs.New(1, 1<<30)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 1 << 20, ReserveBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	write := func(version topology.Version, at topology.Offset) {
		var b recordbatch.Builder
		b.Reset(time.Now().UnixMilli())
		b.Append(&recordbatch.Record{Timestamp: time.Now().UnixMilli(), Value: []byte("v")})
		batch := b.Seal(nil)
		recordbatch.SetProducer(batch, 9, 0, int32(at))
		a := &data.Append{Log: log, Version: version, Batch: batch, Placed: true, Base: at}
		store.Commit([]*data.Append{a})
		if a.Err != nil {
			t.Fatal(a.Err)
		}
		store.SetHighWatermark(log, at+1)
	}
	write(1, 0)
	opened := true
	logs := lostPart{leaderLog{Store: store, begin: 50, opened: &opened}, 1, 50}
	gen := topology.GenerationID{Version: 3}
	for i, when := range []string{"at the end", "with a record behind it"} {
		if i > 0 {
			write(3, 50)
		}
		var tasks []func(context.Context)
		p := NewSequences(logs, func(f func(context.Context)) bool { tasks = append(tasks, f); return true }, 100, zerolog.Nop())
		admit := func(seq int32) (*StoredBatch, error) {
			for _, f := range tasks {
				f(t.Context())
			}
			tasks = nil
			return p.Admit(log, Batch{ProducerID: 9, Sequence: seq, Records: 1}, gen, true)
		}
		if _, err := admit(0); !errors.Is(err, ErrBehind) {
			t.Errorf("%s: before the log is read: %v", when, err)
		}
		if s, err := admit(0); err != nil || s == nil || s.Base != 0 {
			t.Errorf("%s: what was stored before is %v, %v", when, s, err)
		}
		idem := NewKeys(KeysConfig{Logs: logs, LoadWait: time.Second, Shared: true})
		e, pending, err := idem.Claim(t.Context(), log, gen.Version, &Mark{Key: Digest{1}, Request: Digest{2}}, 1, nil)
		if err != nil || e != nil || pending == nil {
			t.Fatalf("%s: a new key is %v, %v, %v", when, e, pending, err)
		}
		pending.Abandon()
	}
}

// lateFill fills a log right after it was asked where a time lies in it.
type lateFill struct {
	leaderLog
	fill func()
}

func (l *lateFill) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	at, err := l.leaderLog.OffsetForTime(log, t)
	if l.fill != nil {
		l.fill()
		l.fill = nil
	}
	return at, err
}

// P2: what a new leader lacks may come at any moment while it reads the keys, also between the look where they begin and the first read.
func TestKeysThatComeWhileTheyAreReadCount(t *testing.T) {
	log, now := fixture.TopicA.Log(0), time.Now().UnixMilli()
	fs := memfs.New(1, 1<<30)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 1 << 20, ReserveBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var batches [][]byte // of one record with the key {offset}
	for i := range 5 {
		var b recordbatch.Builder
		b.Reset(now)
		r := recordbatch.Record{Timestamp: now, Value: []byte("v")}
		mark := Mark{Key: Digest{byte(i)}, Time: now}
		mark.Apply(&r, 0, 1)
		b.SetIdempotent()
		b.Append(&r)
		batches = append(batches, b.Seal(nil))
		recordbatch.SetPosition(batches[i], topology.Offset(i), 1)
	}
	a := &data.Append{Log: log, Version: 2, Batch: batches[4], Placed: true, Base: 4}
	if store.Commit([]*data.Append{a}); a.Err != nil {
		t.Fatal(a.Err)
	}
	store.SetHighWatermark(log, 5)
	opened := true
	logs := &lateFill{leaderLog{Store: store, begin: 4, opened: &opened}, func() {
		if err := store.FillFrom(log, batches[:4], topology.Compaction{}, false); err != nil {
			t.Error(err)
		}
	}}
	idem := NewKeys(KeysConfig{Logs: logs, LoadWait: time.Second, Shared: true})
	for try := range 2 {
		e, pending, err := idem.Claim(t.Context(), log, 2, &Mark{Key: Digest{1}}, 1, nil)
		if pending != nil {
			t.Fatal("a request that is stored counts as new")
		}
		if try == 1 && (err != nil || e.Base != 1) {
			t.Errorf("the key is %v, %v", e, err)
		}
	}
}
