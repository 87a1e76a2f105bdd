package fetch

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// keyedLog is one partition with its transactions and its archive. A batch's Header alone says
// whether it is transactional.
type keyedLog struct {
	Logs
	Transactions
	Remote

	topic      topology.Topic
	batches    []data.Batch
	start, end topology.Offset
	localStart topology.Offset // lower offsets are archived
	version    topology.Version
	damaged    map[topology.Offset]bool // by base offset
	open       []data.Batch             // of the open transaction
	aborted    []core.AbortedTxn

	events     int    // that streams have received: about one for each record that they compared
	beforeRead func() // may be nil
}

func newKeyedLog() *keyedLog {
	return &keyedLog{topic: topology.Topic{Name: "t", ID: uuid.New(), Partitions: 1}, version: 1, damaged: map[topology.Offset]bool{}}
}

func (l *keyedLog) newReader(filterBytes int64) *Reader {
	rd := NewReader(Config{Logs: l, Remote: l, Transactions: l, Archive: keyedArchive{log: l}, Memory: 64 << 20})
	rd.KeyFilters = newKeyFilters(filterBytes)
	return rd
}

func (l *keyedLog) add(records []recordbatch.Record) *data.Batch {
	var b recordbatch.Builder
	b.Reset(0)
	for i := range records {
		b.Append(&records[i])
	}
	bytes := b.Seal(nil)
	recordbatch.SetPosition(bytes, l.end, l.version)
	h, err := recordbatch.Check(bytes)
	if err != nil {
		panic(err)
	}
	l.batches = append(l.batches, data.Batch{Header: h, Bytes: bytes})
	l.end = h.Next()
	return &l.batches[len(l.batches)-1]
}

const userBytes = 225

// addUsers adds batches in which each record has another key. They compress very well.
func (l *keyedLog) addUsers(batches int) {
	for range batches {
		records := make([]recordbatch.Record, 50)
		for i := range records {
			records[i] = recordbatch.Record{Key: fmt.Append(nil, "user", int(l.end)+i), Value: make([]byte, userBytes-9)}
		}
		l.add(records)
	}
}

func (l *keyedLog) Info(id topology.LogID) data.LogInfo {
	if id != l.topic.Log(0) { // without a transaction index, only the read itself stops at an open transaction
		return data.LogInfo{}
	}
	return data.LogInfo{Start: l.start, End: l.end, HighWatermark: l.end, Version: l.version}
}

func (l *keyedLog) Read(_ topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if l.beforeRead != nil {
		l.beforeRead()
	}
	if start := max(l.start, l.localStart); from < start || from > l.end {
		return data.ReadResult{Next: from}, buf, &topology.OutOfRange{Start: start, End: l.end}
	}
	return l.readStored(from, maxBytes), buf, nil
}

func (l *keyedLog) readStored(from topology.Offset, maxBytes int) data.ReadResult {
	r, size := data.ReadResult{Next: from}, 0
	for _, b := range l.batches {
		switch {
		case b.Header.Next() <= from:
			continue
		case size > 0 && size+len(b.Bytes) > maxBytes:
			return r
		case l.damaged[b.Header.BaseOffset]:
			r.Damaged = append(r.Damaged, data.OffsetRange{From: max(from, b.Header.BaseOffset), To: b.Header.Next()})
		default:
			r.Batches = append(r.Batches, b)
			size += len(b.Bytes)
		}
		r.Next = b.Header.Next()
	}
	r.Next = l.end
	return r
}

func (*keyedLog) HasOnlyCopy(topology.LogID) bool { return true }

func (*keyedLog) IsPlain(topology.LogID) bool { return false }

func (l *keyedLog) Outcomes(_ context.Context, _ topology.LogID, _, to topology.Offset) (core.TxnOutcomes, error) {
	if len(l.open) > 0 {
		to = min(to, l.open[0].Header.BaseOffset)
	}
	return core.TxnOutcomes{End: to, Aborted: l.aborted}, nil
}

type keyedArchive struct {
	Archive
	log *keyedLog
}

func (a keyedArchive) LocalStart(topology.LogID) (topology.Offset, bool) {
	return a.log.localStart, a.log.localStart > 0
}

func (a keyedArchive) Read(_ context.Context, _ topology.LogID, from, _ topology.Offset, maxBytes int, _ bool) (data.ReadResult, error) {
	return a.log.readStored(from, maxBytes), nil
}

// reversingDecoder stands for a schema: a key's JSON is its payload backwards, as a string.
type reversingDecoder struct{ core.RecordDecoder }

const framePrefix = "\x00\x00\x00\x00\x07"

func (reversingDecoder) Ready(string, []recordbatch.Record) bool { return true }

func (reversingDecoder) Decode(dst []byte, r *recordbatch.Record, part core.RecordPart, _ func(int) bool) ([]byte, core.Decoded, bool) {
	payload, isFramed := strings.CutPrefix(string(r.Key), framePrefix)
	if part != core.RecordKey || !isFramed && len(r.Headers) == 0 {
		return dst, core.Decoded{}, true
	}
	text := []byte(payload)
	slices.Reverse(text)
	return fmt.Appendf(dst, "%q", text), core.Decoded{SchemaID: 7}, true
}

// keyQuery reads the records of a key. Without hasKeys it is a plain scan.
type keyQuery struct {
	key      string
	from     topology.Offset
	decodes  bool
	maxBytes int
	hasKeys  bool
}

func (q keyQuery) apply(e core.Encoding) core.Encoding {
	if q.hasKeys {
		e.Keys = []string{q.key}
	}
	if q.decodes {
		e.NewDecoder = func() core.RecordDecoder { return reversingDecoder{} }
	}
	return e
}

// stream returns what a stream's client gets, and last the position at which it would wait.
func (l *keyedLog) stream(ctx context.Context, rd *Reader, q keyQuery) (events []string) {
	e := q.apply(core.Encoding{New: codec.FilterEvents(search.Query{Key: q.key})})
	for at := q.from; ; {
		b, err := rd.ReadEvents(ctx, &l.topic, e, []core.PartitionPosition{{Next: at}}, q.maxBytes, func(topology.Partition) bool { return true })
		if b == nil {
			return append(events, fmt.Sprint("waits at ", at, ", error ", err))
		}
		for rest := b.Bytes; len(rest) > 0; {
			var it core.Event
			it, rest, _ = core.NextEvent(rest)
			at = it.Offset
			l.events++
			switch it.Kind {
			case core.EventRecord:
				events = append(events, string(it.Data))
				at++
			case core.EventSkipped:
				from, why := it.Skipped()
				events = append(events, fmt.Sprint(why, " ", from, " to ", at))
			}
		}
		b.Release()
	}
}

// search returns the matches and the damage that a search of the console finds below until, and how
// many records it has passed.
func (l *keyedLog) search(t *testing.T, rd *Reader, q keyQuery, until topology.Offset) (found []string, passed int64) {
	matcher, _ := search.New(search.Query{Key: q.key})
	visit := func(r *recordbatch.Record) {
		if r.Offset >= until {
			return
		}
		passed++
		decoded := *r
		if key, d, _ := (reversingDecoder{}).Decode(nil, r, core.RecordKey, nil); d.IsJSON() {
			decoded.Key = key
		}
		if matcher.Match(&decoded) {
			found = append(found, fmt.Sprint(r.Offset))
		}
	}
	q.decodes = false // the console does so itself
	e := q.apply(core.Encoding{New: func(*core.Buffer) core.Encoder { return visitor(visit) }})
	var damaged []string
	for at := max(q.from, l.start); at < until; {
		request := core.FetchRequest{Topic: l.topic, Start: core.Start{Kind: core.FromOffset}, Encoding: e, Until: until}
		request.MaxBytes, request.MaxRecords = q.maxBytes, 1000
		page, body, err := rd.ReadPage(t.Context(), &request, at)
		if err != nil {
			t.Fatal(err)
		}
		body.Release()
		passed += page.Omitted
		for _, d := range page.Damaged {
			if d.From < min(until, page.Next) {
				damaged = append(damaged, fmt.Sprint("damaged to ", d.To))
			}
		}
		if page.Next <= at {
			break
		}
		at = page.Next
	}
	slices.Sort(damaged)
	return append(found, slices.Compact(damaged)...), passed
}

type visitor func(*recordbatch.Record)

func (visitor) Cost(r *recordbatch.Record) int { return r.Bytes() }
func (visitor) Finish() (string, [][]byte)     { return "", nil }

func (v visitor) Append(run *core.RecordRun) int {
	for i := range run.Records {
		v(&run.Records[i])
	}
	return len(run.Records)
}

var (
	rareKeys = []recordbatch.Record{
		{Key: []byte("ann")}, {Key: []byte(`"ann"`)}, {Key: []byte(`"\u0061nn"`)}, {Key: []byte("Ann")},
		{Key: []byte("\x00\xff")}, {Key: []byte(`{"id":1}`)}, {Key: []byte(`"a\/b"`)}, {Key: []byte(" ")}, {},
		{Key: []byte(framePrefix + "nna")},
		{Key: []byte("nna"), Headers: []recordbatch.RecordHeader{{Key: schema.KeyHeader, Value: []byte(framePrefix)}}},
	}
	searchedKeys = []string{"ann", "ann", `"ann"`, "Ann", "00 FF", "\x00\xff", `{"id": 1}`, "a/b", " ", "nobody"}
)

// change applies one random event to the log. It reports whether the event leaves gaps in the offsets.
func (l *keyedLog) change(rng *rand.Rand, rd *Reader) (leavesGaps bool) {
	someOffset := l.start + topology.Offset(rng.Int64N(int64(l.end-l.start)+1))
	switch rng.IntN(16) {
	case 0: // retention, or a deletion within a batch
		l.start += (someOffset - l.start) / 2
	case 1: // eviction
		l.localStart = max(l.localStart, someOffset)
	case 2: // compaction
		l.batches = slices.DeleteFunc(l.batches, func(b data.Batch) bool {
			return !b.Header.Transactional() && !l.damaged[b.Header.BaseOffset] && rng.IntN(8) == 0
		})
		l.compactRecords(rng)
		return true
	case 3: // a majority loses committed records, and the next generation assigns their offsets again
		l.batches = slices.DeleteFunc(l.batches, func(b data.Batch) bool { return b.Header.BaseOffset >= max(someOffset, l.localStart) })
		l.end = max(someOffset, l.localStart)
		if n := len(l.batches); n > 0 {
			l.end = max(l.end, l.batches[n-1].Header.Next())
		}
		l.open, l.aborted = nil, slices.DeleteFunc(l.aborted, func(x core.AbortedTxn) bool { return x.First >= l.end })
		l.version++
		l.produce(rng)
	case 4, 5: // the end of a transaction
		if rng.IntN(2) == 0 {
			for _, b := range l.open {
				l.aborted = append(l.aborted, core.AbortedTxn{ProducerID: 1, First: b.Header.BaseOffset, Last: b.Header.Next()})
			}
		}
		l.open = nil
	case 6:
		if rng.IntN(4) == 0 { // the topic is re-created
			rd.ForgetTopic(l.topic.ID)
			*l = *newKeyedLog()
		}
	default:
		l.produce(rng)
	}
	return len(l.aborted) > 0 || len(l.damaged) > 0
}

func (l *keyedLog) compactRecords(rng *rand.Rand) {
	for i, b := range l.batches {
		records, err := new(recordbatch.Decoder).Decode(b.Bytes)
		if err != nil || b.Header.Transactional() || rng.IntN(4) > 0 {
			continue
		}
		records = slices.DeleteFunc(records, func(recordbatch.Record) bool { return rng.IntN(2) == 0 })
		l.batches[i].Bytes, l.batches[i].Header = new(recordbatch.Builder).Rebuild(nil, b.Header, records)
	}
}

func (l *keyedLog) produce(rng *rand.Rand) {
	for range 1 + rng.IntN(6) {
		records := make([]recordbatch.Record, []int{1, 3, 40, 700}[rng.IntN(4)])
		for i := range records {
			records[i].Key = fmt.Append(nil, "user", rng.Int())
			if rng.IntN(300) == 0 || len(records) == 1 && rng.IntN(2) == 0 {
				records[i] = rareKeys[rng.IntN(len(rareKeys))]
			}
		}
		records[0].Value = make([]byte, []int{0, 0, 0, 70 << 10}[rng.IntN(4)])
		b := l.add(records)
		switch rng.IntN(40) {
		case 0, 1:
			const transactional = 0x10
			b.Header.Attributes |= transactional
			b.Header.ProducerID = 1
			l.open = append(l.open, *b)
		case 2:
			l.damaged[b.Header.BaseOffset] = true
		case 3: // stored corrupt
			b.Bytes = b.Bytes[:len(b.Bytes)-1]
			l.damaged[-1] = true
		}
	}
}

func TestReadsByKeyEqualPlainScans(t *testing.T) {
	var keyedEvents, plainEvents, matches int
	for _, seed := range seeds.Range(0, 9) {
		rng, l := rand.New(rand.NewPCG(seed, 0)), newKeyedLog()
		rd := l.newReader([]int64{4 << 10, 1 << 20, 1 << 20}[seed%3])
		hasGaps := false
		for step := range 40 {
			version := l.version
			hasGaps = l.change(rng, rd) || hasGaps || l.version != version
			plain := keyQuery{key: searchedKeys[rng.IntN(len(searchedKeys))], decodes: rng.IntN(3) == 0, maxBytes: 1 << (12 + rng.IntN(8))}
			plain.from = topology.Offset(rng.IntN(2) * rng.IntN(int(l.end)+2))
			keyed := plain
			keyed.hasKeys = true

			until := topology.Offset(rng.IntN(int(l.end) + 1))
			wantFound, wantPassed := l.search(t, rd, plain, until)
			found, passed := l.search(t, rd, keyed, until)
			if !slices.Equal(found, wantFound) || !hasGaps && passed != wantPassed {
				t.Fatalf("seed %d, step %d, search %+v until %d: got %v in %d records, want %v in %d", seed, step, plain, until, found, passed, wantFound, wantPassed)
			}

			l.events = 0
			want := l.stream(t.Context(), rd, plain)
			plainEvents += l.events
			l.events = 0
			got := l.stream(t.Context(), rd, keyed)
			keyedEvents += l.events
			matches += len(want) - 1
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d, stream %+v:\ngot  %.90q\nwant %.90q", seed, step, plain, got, want)
			}
		}
	}
	t.Logf("%d matches; the streams by key compared %d records, and the plain ones %d", matches, keyedEvents, plainEvents)
	if matches == 0 || keyedEvents >= plainEvents {
		t.Error("the streams have not both found and skipped records")
	}
}

// offsetsOf returns the offsets of the records among the results of stream.
func offsetsOf(events []string) (offsets []topology.Offset) {
	for _, event := range events {
		var r struct{ Offset topology.Offset }
		if json.Unmarshal([]byte(event), &r) == nil {
			offsets = append(offsets, r.Offset)
		}
	}
	return offsets
}

func userQuery(user int) keyQuery {
	return keyQuery{key: fmt.Sprint("user", user), maxBytes: 32 << 10, hasKeys: true}
}

func TestWarmReadOfAGrownLogCostsItsKey(t *testing.T) {
	l := newKeyedLog()
	rd := l.newReader(1 << 20)
	for range 200 {
		l.addUsers(2)
		l.stream(t.Context(), rd, userQuery(-1))
	}
	logBytes := int(l.end) * userBytes
	if memory := rd.KeyFilters.Bytes(); memory > int64(logBytes/80) {
		t.Errorf("the filters of %d bytes of records take %d bytes, want at most 1.25%%", logBytes, memory)
	}
	const reads = 100
	l.events = 0
	for i := range reads {
		user := i * 199
		if got := offsetsOf(l.stream(t.Context(), rd, userQuery(user))); !slices.Equal(got, []topology.Offset{topology.Offset(user)}) {
			t.Fatalf("user %d has the offsets %v", user, got)
		}
	}
	if each := l.events * userBytes / reads; each > 2*stretchBytes {
		t.Errorf("a read of one record in %d bytes decodes %d, want about %d", logBytes, each, stretchBytes)
	}

	before := rd.KeyFilters.Bytes()
	l.start = l.end / 2
	l.stream(t.Context(), rd, userQuery(0))
	if after := rd.KeyFilters.Bytes(); after > before*6/10 {
		t.Errorf("after retention of half the log, the filters have shrunk from %d to %d bytes", before, after)
	}
	rd.ForgetTopic(l.topic.ID)
	if after := rd.KeyFilters.Bytes(); after != 0 || len(rd.KeyFilters.logs) != 0 {
		t.Errorf("the filters of a deleted topic take %d bytes", after)
	}
}

func TestKeyFiltersAreBoundedAndShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 64 << 10
		small, large := newKeyedLog(), newKeyedLog()
		small.addUsers(50)
		large.addUsers(1500)
		smallReader, largeReader := small.newReader(limit), large.newReader(limit)
		filters := smallReader.KeyFilters
		largeReader.KeyFilters = filters
		small.stream(t.Context(), smallReader, userQuery(-1))
		stretches := len(filters.logs[small.topic.Log(0)].stretches)

		large.beforeRead = func() {
			if used := filters.Bytes(); used > limit+keyReadCost/80 {
				t.Fatalf("the filters take %d bytes, but the limit is %d", used, limit)
			}
		}
		if got := offsetsOf(large.stream(t.Context(), largeReader, userQuery(20_000))); len(got) != 1 {
			t.Errorf("a log that exceeds the cache has the offsets %v for one key", got)
		}
		if l := filters.logs[small.topic.Log(0)]; l == nil || len(l.stretches) != stretches {
			t.Error("a long search has displaced the filters of a small log")
		}

		time.Sleep(idleTime + time.Second)
		large.stream(t.Context(), largeReader, userQuery(-1))
		if filters.logs[small.topic.Log(0)] != nil {
			t.Error("an idle log keeps its filters in a full cache")
		}
	})
}

func TestStuckOrCanceledReaderDelaysOthersBriefly(t *testing.T) {
	for name, wantDelay := range map[string]time.Duration{"stuck": claimTime, "canceled": time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newKeyedLog()
				l.addUsers(100)
				rd := l.newReader(1 << 20)
				resume, finished := make(chan struct{}), make(chan struct{})
				l.beforeRead = func() { <-resume }
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() {
					l.stream(ctx, rd, userQuery(1))
					close(finished)
				}()
				synctest.Wait()
				l.beforeRead = nil
				if name == "canceled" {
					time.AfterFunc(wantDelay, cancel)
				}

				began := time.Now()
				for _, user := range []int{2, 4000} {
					if got := offsetsOf(l.stream(t.Context(), rd, userQuery(user))); len(got) != 1 {
						t.Errorf("user %d has the offsets %v", user, got)
					}
				}
				if delay := time.Since(began); delay != wantDelay {
					t.Errorf("two other readers took %s, want %s", delay, wantDelay)
				}
				close(resume)
				<-finished
				if len(rd.KeyFilters.claims) != 0 {
					t.Error("a claim has outlived its reader")
				}
			})
		})
	}
}
