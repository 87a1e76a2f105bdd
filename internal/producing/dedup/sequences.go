package dedup

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	brokerHistory    = 128              // batches remembered per forwarding pipeline and log
	clientHistory    = MaxInFlight + 8  // per client: covers its last request, which may be partly stored
	minBrokerHistory = 5                // batches of a pipeline kept beyond producerTail
	producerTail     = time.Minute      // longer than a broker retries
	producerAge      = 10 * time.Minute // idle expiry of pipelines and keys
	clientAge        = 24 * time.Hour   // idle expiry of clients
)

// MaxInFlight is the most batches of one log in a request, or in the unanswered frames of a pipeline.
// That many are always recognized if the responses are lost.
const MaxInFlight = brokerHistory / 2

// Errors of Sequences.Admit.
var (
	ErrPending = fmt.Errorf("%w: an earlier write attempt is still in progress", topology.ErrUnavailable)
	ErrBehind  = fmt.Errorf("%w: earlier records are still pending", topology.ErrUnavailable)
	ErrGap     = fmt.Errorf("%w: earlier records are missing", topology.ErrUnavailable)
	ErrStale   = fmt.Errorf("%w: the write attempt is older than the deduplication window", topology.ErrOutcomeUnknown)

	ErrOldEpoch    = fmt.Errorf("%w: its epoch has ended", ErrStale)
	ErrUnconfirmed = fmt.Errorf("%w: the preceding batch is not stored here; resend from the oldest unacknowledged batch", topology.ErrUnavailable)
)

// Sequences remembers each producer's latest batches per log, so that a repeated batch is stored
// once. Appended and Truncate keep it current on leaders and followers. Writes that this
// incarnation did not see are loaded from a snapshot and the log's tail. It is safe for concurrent
// use.
type Sequences struct {
	// Creator, if set before the first use, returns the principal that created a topic. See share.
	Creator func(topic uuid.UUID) string
	// Keys, if set before the first use, returns the keys to save with each snapshot.
	Keys func() []*Keys

	logs  LogReader
	start func(func(context.Context)) bool
	log   zerolog.Logger

	retries wait.Streak // of loading and saving snapshots

	mu      sync.Mutex
	tables  map[topology.LogID]*producerTable // under mu
	sweepAt int                               // under mu: table count that triggers a sweep
	brokers lru                               // under mu
	clients lru                               // under mu
	keys    lru                               // under mu
}

// producerTable is the producer state of one log.
type producerTable struct {
	topic     uuid.UUID
	producers map[int64]*producer
	loadedFor topology.Version // generation for which the tail has been loaded
	loading   chan struct{}    // closed when the running load ends; nil if there is none
	cuts      int              // counts truncations, which invalidate a running load
	from, to  topology.Offset  // every batch in this range was observed or loaded
	// blindBelow is the end of the last range that could not be loaded, for example after retention.
	// A producer whose last known batch is older may have written more.
	blindBelow topology.Offset

	saving    bool  // a snapshot is being written
	unsaved   int64 // bytes of log since the last snapshot
	saveAfter int64 // bytes of log that outweigh the size of that snapshot

	savedEnd  topology.Offset // of the last snapshot that this process saved
	neededEnd topology.Offset // a snapshot is due while savedEnd is lower
}

// producer is the state of one producer ID in one log.
type producer struct {
	id      int64
	table   *producerTable
	element *list.Element // position in its lru
	share   *share        // of its principal and topic
	inShare *list.Element // position in share.producers
	epoch   int16
	next    int32         // sequence that follows the last batch
	batches []StoredBatch // oldest first, of this epoch
	seen    time.Time

	rejected pass

	// As far as this incarnation has seen; neither is part of a snapshot.
	inTransaction bool
	markerEpoch   int16 // the highest of its markers
}

// Batch identifies a record batch by its producer.
type Batch struct {
	ProducerID int64
	Epoch      int16
	Sequence   int32
	Records    int32
	digest     uint32 // content hash; only for IDs from KeyID
	// transactional means that the batch belongs to a Kafka transaction.
	transactional bool
	// Pipelined means that the producer may have earlier requests in flight, and starts each epoch at
	// sequence 0.
	Pipelined bool
	// Follows means that its predecessor may still be on its way, or have been rejected. Unless its
	// sequence is 0, the batch is accepted only directly behind a known one (P16).
	Follows bool
	// Principal sent the batch to this broker. It is empty if anonymous or unknown.
	Principal string
}

// BatchOf returns the identity of the batch with header h. It counts offsets, because compaction
// removes records.
func BatchOf(h recordbatch.Header) Batch {
	p := Batch{ProducerID: h.ProducerID, Epoch: h.ProducerEpoch, Sequence: h.BaseSequence, Records: h.LastOffsetDelta + 1}
	p.transactional = h.Transactional()
	if IsKeyID(p.ProducerID) {
		p.digest = h.Digest() // the checksum would not do, because the leader rewrites it
	}
	return p
}

// nextSequence returns the sequence n records after seq, wrapping to 0.
func nextSequence(seq, n int32) int32 { return int32((int64(seq) + int64(n)) & math.MaxInt32) }

// isAfter reports whether seq follows other by less than half the sequence space.
func isAfter(seq, other int32) bool { return seq != other && (seq-other)&math.MaxInt32 < 1<<30 }

// StoredBatch is a batch that is in the log or being written.
type StoredBatch struct {
	seq, records int32
	digest       uint32 // detects a reused idempotency key
	added        time.Time
	stored       bool            // Base and Version are set
	majority     bool            // known to be on a quorum
	Base         topology.Offset // if stored
	Version      topology.Version
	AppendTime   int64                 // ms
	gen          topology.GenerationID // the generation that admitted it, until stored
}

func NewSequences(logs LogReader, start func(func(context.Context)) bool, most int, log zerolog.Logger) *Sequences {
	return &Sequences{
		logs: logs, start: start, log: log, tables: map[topology.LogID]*producerTable{},
		brokers: lru{age: producerAge, limit: math.MaxInt}, clients: lru{age: clientAge, limit: most}, keys: lru{age: producerAge, limit: most},
	}
}

// Admit checks a batch before it is appended in gen, which this broker leads. For a duplicate on a
// quorum it returns the stored batch. For a new batch it returns nil, and Settle must follow. again
// means that an earlier attempt may have stored the batch, so the log's tail must be loaded first.
//
// It fails with ErrPending (an attempt is in progress), ErrBehind (the tail is loading), ErrGap,
// ErrStale, ErrOldEpoch or core.ErrKeyReused. A pipelined batch that may be behind a rejected one
// fails with that batch's retriable error, or with ErrUnconfirmed.
func (p *Sequences) Admit(log topology.LogID, c Batch, gen topology.GenerationID, again bool) (*StoredBatch, error) {
	s, err := p.decide(log, c, gen, again, nil)
	if errors.Is(err, errNeedSnapshot) {
		s, err = p.decide(log, c, gen, again, p.snapshot(log))
	}
	return s, err
}

// errNeedSnapshot means that the decision requires a logSnapshot.
var errNeedSnapshot = errors.New("the log has not been scanned")

// logSnapshot holds the bounds and generations of a log.
type logSnapshot struct {
	info  data.LogInfo
	spans []data.Span
}

// snapshot may wait for the disk, so it must run without p.mu, which appends to every log take.
func (p *Sequences) snapshot(log topology.LogID) *logSnapshot {
	return &logSnapshot{info: p.logs.Info(log), spans: p.logs.Spans(log)}
}

// decide implements Admit. If it needs seen and that is nil, it returns errNeedSnapshot.
func (p *Sequences) decide(log topology.LogID, c Batch, gen topology.GenerationID, again bool, seen *logSnapshot) (*StoredBatch, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table(log)
	if again && !p.ensureLoaded(log, t, gen.Version) {
		if c.Pipelined {
			p.touch(t, c.ProducerID, c.Principal).rejected.add(c, gen.Version, ErrBehind)
		}
		return nil, ErrBehind
	}
	pr := p.touch(t, c.ProducerID, c.Principal)
	pr.forgetOthers(gen)
	switch {
	case c.Epoch < pr.epoch:
		return nil, ErrOldEpoch
	case c.Epoch > pr.epoch && c.Pipelined && c.Sequence != 0 && pr.isCurrent():
		return nil, pr.gap(c, gen.Version)
	case c.Epoch > pr.epoch:
		pr.beginEpoch(c.Epoch, c.Sequence)
	}
	for i := range pr.batches {
		s := &pr.batches[i]
		if s.seq != c.Sequence || s.records != c.Records {
			continue
		}
		if seen == nil && s.stored && !s.majority {
			return nil, errNeedSnapshot
		}
		switch s.fate(gen, seen) {
		case fateStored:
			if IsKeyID(c.ProducerID) && s.digest != c.digest {
				return nil, core.ErrKeyReused
			}
			found := *s
			return &found, nil
		case fatePending:
			return nil, ErrPending // F15: acknowledged only once the original is on a quorum
		}
		pr.drop(func(o *StoredBatch) bool { return o.seq == c.Sequence })
		break
	}
	if err := pr.checkNew(c, gen.Version); err != nil {
		return nil, err
	}
	pr.add(StoredBatch{seq: c.Sequence, records: c.Records, digest: c.digest, gen: gen})
	if pr.rejected.epoch != c.Epoch || !isAfter(pr.rejected.last, c.Sequence) {
		pr.rejected = pass{} // the client has caught up
	}
	return nil, nil
}

// fate is the state of an admitted batch.
type fate int

const (
	fatePending fate = iota // may still be stored or reach a quorum
	fateStored              // on a quorum
	fateGone                // beyond the end of its generation
)

// fate returns the state of s as seen by the leader of gen. A batch of an older generation survives
// only within that generation's offset range. seen is required if s is stored but not known to be
// on a quorum.
func (s *StoredBatch) fate(gen topology.GenerationID, seen *logSnapshot) fate {
	switch {
	case s.majority:
		return fateStored
	case !s.stored:
		return fatePending // admitted by gen; forgetOthers dropped the rest
	}
	end := s.Base + topology.Offset(s.records)
	if s.Version < gen.Version && end > seen.info.Start {
		if end > seen.info.End || !seen.within(s, end) {
			return fateGone
		}
	}
	if seen.info.HighWatermark < end {
		return fatePending
	}
	return fateStored
}

// within reports whether s, which ends at end, lies in its generation's offset range.
func (l *logSnapshot) within(s *StoredBatch, end topology.Offset) bool {
	for i, st := range l.spans {
		if st.Version != s.Version || s.Base < st.First {
			continue
		}
		if i+1 == len(l.spans) || end <= l.spans[i+1].First {
			return true
		}
	}
	return false
}

// add appends a batch to the history.
func (pr *producer) add(s StoredBatch) {
	s.added = pr.seen
	pr.batches = append(pr.batches, s)
	pr.trim()
	pr.next = nextSequence(s.seq, s.records)
}

// forgetOthers drops unstored batches of generations other than gen. Those are closed and will
// never store them.
func (pr *producer) forgetOthers(gen topology.GenerationID) {
	pr.drop(func(s *StoredBatch) bool { return !s.stored && s.gen != gen })
}

// drop forgets the first batch that matches gone, and all later ones.
func (pr *producer) drop(gone func(*StoredBatch) bool) {
	for i := range pr.batches {
		if gone(&pr.batches[i]) {
			pr.next = pr.batches[i].seq
			pr.batches = pr.batches[:i]
			return
		}
	}
}

// Settle records the outcome of a batch that Admit accepted as new. version is the generation
// that gave it an offset, if one did.
func (p *Sequences) Settle(log topology.LogID, c Batch, base topology.Offset, version topology.Version, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pr := p.known(log, c.ProducerID)
	if pr == nil || pr.epoch != c.Epoch {
		return
	}
	for i := range pr.batches {
		s := &pr.batches[i]
		if s.seq != c.Sequence || s.records != c.Records {
			continue
		}
		switch {
		case err == nil:
			s.stored, s.majority, s.Base, s.Version = true, true, base, version
		case s.stored && s.Version != version:
			// A retry in a later generation has stored it meanwhile.
		case !errors.Is(err, topology.ErrOutcomeUnknown):
			pr.rejected = pass{} // c begins a pass
			pr.rejected.add(c, s.gen.Version, err)
			pr.drop(func(o *StoredBatch) bool { return o.seq == c.Sequence })
		} // with an unknown outcome it may still be stored
		return
	}
}

// Appended records a batch that is in the log.
func (p *Sequences) Appended(log topology.LogID, h recordbatch.Header) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table(log)
	if t.to != h.BaseOffset {
		t.from = h.BaseOffset // earlier batches were missed
	}
	t.to = h.Next()
	t.unsaved += int64(h.Size())
	switch {
	case h.Control(): // a marker has no sequence
		if pr := t.producers[h.ProducerID]; pr != nil {
			pr.inTransaction, pr.markerEpoch = false, max(pr.markerEpoch, h.ProducerEpoch)
		}
	case h.ProducerID > 0:
		pr := p.touch(t, h.ProducerID, "")
		pr.observe(loggedBatchOf(h))
		pr.inTransaction = h.Transactional()
	}
}

func loggedBatchOf(h recordbatch.Header) loggedBatch {
	c := BatchOf(h)
	return loggedBatch{c.ProducerID, c.Epoch, c.Sequence, c.Records, c.digest, h.BaseOffset, h.Version, h.AppendTime(), false}
}

// observe records a stored batch. The history stays in offset order, followed by the batches that
// are admitted but not stored.
func (pr *producer) observe(b loggedBatch) {
	if b.Epoch < pr.epoch {
		return
	}
	if b.Epoch > pr.epoch {
		pr.beginEpoch(b.Epoch, 0)
	}
	// An earlier generation's unstored batches will never be stored.
	pr.drop(func(s *StoredBatch) bool { return !s.stored && s.gen.Version < b.Version })
	i := len(pr.batches)
	for i > 0 && (!pr.batches[i-1].stored || pr.batches[i-1].Base >= b.Base) {
		i--
	}
	if i == len(pr.batches) || pr.batches[i].seq != b.Sequence || pr.batches[i].records != b.Records {
		pr.batches = slices.Insert(pr.batches, i, StoredBatch{seq: b.Sequence, records: b.Records, digest: b.Digest, added: pr.seen})
	}
	s := &pr.batches[i]
	s.stored, s.Base, s.Version, s.AppendTime = true, b.Base, b.Version, b.AppendTime
	s.majority = s.majority || b.Committed
	pr.trim()
	last := &pr.batches[len(pr.batches)-1]
	pr.next = nextSequence(last.seq, last.records)
}

// Truncate forgets the batches that extend beyond the new end of a log (F15).
func (p *Sequences) Truncate(log topology.LogID, end topology.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.tables[log]
	if t == nil {
		return
	}
	t.cuts++
	t.to = min(t.to, end)
	t.from = min(t.from, end)
	for _, pr := range t.producers {
		pr.drop(func(s *StoredBatch) bool { return s.stored && s.Base+topology.Offset(s.records) > end })
	}
}
