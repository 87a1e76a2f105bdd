package txnlog

import (
	"context"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

var testLog = topology.LogID{Topic: uuid.UUID{1}}

// world is one log, its index and a coordinator around a Service. Only one goroutine uses it at a
// time, because the tests wait for every job that they cause.
type world struct {
	Cluster // only Lead and Leader are used
	t       *testing.T
	s       *Service

	gen         topology.Version
	log, index  memoryLog
	horizon     topology.Offset
	deleted     bool
	producers   map[int64]*coordinated
	joins       int
	afterAnswer func()       // runs while a response of the coordinator is on its way
	fault       func() error // of an append: nil, ErrOutcomeUnknown (appended) or another (not appended)
}

type memoryLog struct {
	batches               []data.Batch
	start, begin, hw, end topology.Offset
	synced                topology.Offset
	lost                  data.OffsetRange
}

// coordinated is the coordinator's state of one producer.
type coordinated struct {
	epoch   int16
	number  core.TxnNumber
	open    bool
	marker  *core.TxnMarker         // of the transaction that is ending
	commits map[core.TxnNumber]bool // the decisions
}

func newWorld(t *testing.T, maxOpen int) *world {
	w := &world{t: t, gen: 1, producers: map[int64]*coordinated{}, afterAnswer: func() {}, fault: func() error { return nil }}
	w.s = New(Config{
		Cluster: w, Appender: w, Logger: zerolog.Nop(),
		Store: worldStore{w}, Topics: w, Markers: w, Registry: func() core.TxnRegistry { return w }, MaxOpen: maxOpen,
	})
	t.Cleanup(w.s.jobs.stop)
	return w
}

func (w *world) Lead(token.Token) (topology.Version, error)   { return w.gen, nil }
func (w *world) Leader(token.Token) (topology.Ordinal, error) { return 0, nil }
func (w *world) Layout(uuid.UUID) topology.Layout             { return 1 }
func (w *world) IsDeleted(uuid.UUID) bool                     { return w.deleted }

func (w *world) logOf(id topology.LogID) *memoryLog {
	if id == testLog {
		return &w.log
	}
	return &w.index
}

type worldStore struct{ *world }

func (w worldStore) Horizon(topology.LogID) topology.Offset { return w.horizon }

func (w worldStore) Info(id topology.LogID) data.LogInfo {
	l := w.logOf(id)
	return data.LogInfo{Start: l.start, End: l.end, HighWatermark: l.hw}
}

func (w worldStore) Begin(id topology.LogID, _ token.Token, gen topology.Version) (topology.Offset, bool) {
	return w.logOf(id).begin, gen == w.gen
}

func (w worldStore) SetStart(id topology.LogID, start topology.Offset) error {
	w.logOf(id).start = max(w.logOf(id).start, start)
	return nil
}

func (w worldStore) Sync(_ context.Context, id topology.LogID, end topology.Offset) error {
	w.logOf(id).synced = end
	return nil
}

func (w worldStore) ReadCommitted(_ context.Context, id topology.LogID, from, to topology.Offset, _ int, _ []byte) ([]data.Batch, topology.Offset, []byte, error) {
	l := w.logOf(id)
	switch {
	case from < l.start || from >= to || to > l.hw:
		w.t.Errorf("read of [%d, %d) in a log of [%d, %d)", from, to, l.start, l.hw)
		return nil, 0, nil, topology.ErrUnavailable
	case l.lost.From <= from && from < l.lost.To:
		return nil, l.lost.To, nil, nil
	}
	i := slices.IndexFunc(l.batches, func(b data.Batch) bool { return b.Header.Next() > from })
	return l.batches[i : i+1], 0, nil, nil
}

// append writes a batch unless w.fault forbids it, and commits the log unless that has an error.
func (w *world) append(id topology.LogID, gen topology.Version, h recordbatch.Header, batch []byte) (topology.Offset, error) {
	err, l := w.fault(), w.logOf(id)
	if gen != w.gen {
		err = topology.ErrNotLeader
	}
	if err != nil && err != topology.ErrOutcomeUnknown {
		return 0, err
	}
	h.BaseOffset, h.Version = l.end, gen
	if batch != nil {
		recordbatch.SetPosition(batch, l.end, gen)
	}
	l.batches, l.end = append(l.batches, data.Batch{Header: h, Bytes: batch}), h.Next()
	if err == nil {
		l.hw = l.end
	}
	w.s.Appended(id, h, batch) // last, because it may start a job that reads the log
	return h.BaseOffset, err
}

func (w *world) appendEncoded(id topology.LogID, gen topology.Version, batch []byte) (topology.Offset, error) {
	h, err := recordbatch.Check(batch)
	if err != nil {
		return 0, err
	}
	return w.append(id, gen, h, batch)
}

func (w *world) AppendIn(_ context.Context, gen topology.Version, id topology.LogID, _ token.Token, records []recordbatch.Record) (topology.Offset, error) {
	var b recordbatch.Builder
	b.Reset(0)
	b.Append(&records[0])
	return w.appendEncoded(id, gen, b.Seal(nil))
}

func (w *world) AppendMarkers(_ context.Context, m core.TxnMarker, writes []*Write) {
	for _, write := range writes {
		if write.Err = write.Admit(); write.Err == nil {
			write.Offset, write.Err = w.appendEncoded(write.Log, write.Generation, recordbatch.AppendMarker(nil, m.ProducerID, m.Epoch, m.Commit, 0))
		}
	}
}

// failOver begins a generation that keeps up to n of the uncommitted batches of each log.
func (w *world) failOver(n int) {
	w.gen++
	for _, l := range []*memoryLog{&w.log, &w.index} {
		kept := n
		l.batches = slices.DeleteFunc(l.batches, func(b data.Batch) bool {
			if b.Header.BaseOffset >= l.hw {
				if kept--; kept < 0 {
					return true
				}
				l.hw = b.Header.Next()
			}
			return false
		})
		l.begin, l.end = l.hw, l.hw
	}
}

func (w *world) coordinated(id int64) *coordinated {
	if w.producers[id] == nil {
		w.producers[id] = &coordinated{commits: map[core.TxnNumber]bool{}}
	}
	return w.producers[id]
}

func (w *world) Join(_ context.Context, p core.TxnProducer, _ []topology.LogID, _ bool) (core.TxnNumber, error) {
	defer w.afterAnswer()
	w.joins++
	switch c := w.coordinated(p.ProducerID); {
	case p.TransactionalID != "id":
		return 0, core.ErrTxnProducerID
	case p.Epoch != c.epoch:
		return 0, core.ErrStaleEpoch
	case !c.open:
		return 0, core.ErrTxnState
	default:
		return c.number, nil
	}
}

func (w *world) Unfinished(_ context.Context, id int64, _ topology.LogID) (core.TxnNumber, error) {
	defer w.afterAnswer()
	if c := w.coordinated(id); c.open || c.marker != nil {
		return c.number, nil
	}
	return 0, nil
}

// begin opens a transaction at the coordinator, unless the producer has an unfinished one.
func (w *world) begin(id int64) {
	if c := w.coordinated(id); !c.open && c.marker == nil {
		c.number, c.open = c.number+1, true
	}
}

// decide ends the producer's transaction at the coordinator. Even IDs change their epoch (KIP-890).
func (w *world) decide(id int64, commit bool) core.TxnMarker {
	c := w.coordinated(id)
	if c.open {
		c.epoch += int16(1 - id%2)
		c.open, c.commits[c.number] = false, commit
		c.marker = &core.TxnMarker{ProducerID: id, Epoch: c.epoch, Number: c.number, Commit: commit}
	}
	return *c.marker
}

// deliver reports whether the leader accepted a marker, which may be an old one.
func (w *world) deliver(m core.TxnMarker) bool {
	ok := len(w.s.WriteMarkers(w.t.Context(), m, []topology.LogID{testLog})) == 0
	if c := w.coordinated(m.ProducerID); ok && c.marker != nil && *c.marker == m {
		c.marker = nil
	}
	return ok
}

// produce joins the producer's transaction, and returns the function that appends its batch of two
// records.
func (w *world) produce(id int64) func() (topology.Offset, error) {
	const transactional = 0x10
	p := core.TxnProducer{TransactionalID: "id", ProducerID: id, Epoch: w.coordinated(id).epoch}
	write := &Write{Log: testLog, Generation: w.gen}
	w.s.Join(w.t.Context(), "", p, false, []*Write{write})
	return func() (topology.Offset, error) {
		if write.Err == nil {
			write.Err = write.Admit()
		}
		if write.Err != nil {
			return 0, write.Err
		}
		return w.append(testLog, write.Generation, recordbatch.Header{Attributes: transactional, ProducerID: id, ProducerEpoch: p.Epoch, LastOffsetDelta: 1}, nil)
	}
}

// write appends a batch to the producer's transaction, which it begins if necessary.
func (w *world) write(id int64) topology.Offset {
	w.t.Helper()
	w.begin(id)
	at, err := w.produce(id)()
	if err != nil {
		w.t.Fatal(err)
	}
	return at
}

// end decides the producer's transaction and writes its marker.
func (w *world) end(id int64, commit bool) core.TxnMarker {
	w.t.Helper()
	m := w.decide(id, commit)
	if !w.deliver(m) {
		w.t.Fatalf("marker %+v failed", m)
	}
	return m
}

func (w *world) writePlain() {
	_, _ = w.append(testLog, w.gen, recordbatch.Header{ProducerID: -1}, nil)
}

func (w *world) bounds() core.TxnBounds {
	w.t.Helper()
	b, err := w.s.Bounds(w.t.Context(), testLog)
	if err != nil {
		w.t.Fatal(err)
	}
	return b
}

func (w *world) checkpoint() error {
	l, err := w.s.loaded(w.t.Context(), testLog)
	if err != nil || l.index == nil {
		return err
	}
	return w.s.checkpoint(w.t.Context(), l)
}

// sweep does the work of Run once, with every transaction overdue.
func (w *world) sweep() {
	for _, l := range w.s.all() {
		if l.gen != w.gen {
			w.s.tidy(l)
		}
		w.s.abortAbandoned(w.t.Context(), l, 1<<62)
	}
}
