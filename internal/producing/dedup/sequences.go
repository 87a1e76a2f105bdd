package dedup

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	rememberChunks = 128              // of each lane in each log
	rememberClient = MaxInFlight + 8  // of each client: those of its last request, of which only the first may be stored
	keepChunks     = 5                // of a lane, of those that are older than producerTail
	producerTail   = time.Minute      // an origin tries for a shorter time
	producerAge    = 10 * time.Minute // after which a lane, or a key, that sent nothing is forgotten
	clientAge      = 24 * time.Hour   // after which a client is
)

// MaxInFlight is the most batches of one log in a request or forwarded frame. That many are always
// recognized if the response is lost.
const MaxInFlight = rememberChunks / 2

// Errors of Sequences.Admit.
var (
	ErrPending = fmt.Errorf("%w: an earlier write attempt is still in progress", topology.ErrUnavailable)
	ErrBehind  = fmt.Errorf("%w: earlier records are still pending", topology.ErrUnavailable)
	ErrGap     = fmt.Errorf("%w: earlier records are missing", topology.ErrUnavailable)
	ErrStale   = fmt.Errorf("%w: the write attempt is older than the deduplication window", topology.ErrOutcomeUnknown)
)

// producers know the last chunks of those who sign theirs, per log, so that one that comes twice is stored once. What is
// known is a function of the log: OnAppended adds to it, on leaders and followers, OnCut takes from it, and what other
// brokers wrote or a run before this one is read back from the tail of the log.
type Sequences struct {
	logs  LogReader
	start func(func(context.Context)) bool
	log   zerolog.Logger

	mu      sync.Mutex
	tables  map[topology.LogID]*producerTable // under mu
	sweepAt int                               // under mu: how many tables there are when those without producers go
	lanes   ages                              // under mu
	clients ages                              // under mu
	keys    ages                              // under mu
}

// producerTable is what is known of one log.
type producerTable struct {
	producers map[int64]*producer
	whole     topology.Version // generation at whose beginning the tail of the log was known
	reading   bool
	from, to  topology.Offset // all that was written between was noted
}

// producer is who signed some chunks of a log.
type producer struct {
	id     int64
	table  *producerTable
	place  *list.Element // in ages
	epoch  int16
	next   int32         // sequence that follows the last chunk
	chunks []StoredBatch // oldest first, of this epoch
	seen   time.Time
}

// produced is what the header of a chunk says of its producer.
type Batch struct {
	ProducerID int64
	Epoch      int16
	Sequence   int32
	Records    int32
	digest     uint32 // of what was sent; only with an Idempotency-Key
}

// BatchOf returns the identity of the batch with header h.
func BatchOf(h recordbatch.Header) Batch {
	p := Batch{ProducerID: h.ProducerID, Epoch: h.ProducerEpoch, Sequence: h.BaseSequence, Records: h.Records}
	if IsKeyID(p.ProducerID) {
		p.digest = h.Digest() // a leader changes the checksum
	}
	return p
}

// after is the sequence that follows n records from seq on: it wraps to 0.
func after(seq, n int32) int32 { return int32((int64(seq) + int64(n)) & math.MaxInt32) }

// beyond tells whether a sequence comes after another, which it is less than half of all sequences away from.
func beyond(seq, other int32) bool { return seq != other && (seq-other)&math.MaxInt32 < 1<<30 }

// storedChunk is a chunk of a producer that is in the log, or on its way there.
type StoredBatch struct {
	seq, records int32
	digest       uint32 // with an Idempotency-Key it tells another request from this one
	noted        time.Time
	stored       bool            // base and version are set
	majority     bool            // it is on a majority for sure
	Base         topology.Offset // if stored
	Version      topology.Version
	gen          topology.GenerationID // that it was given to, unless stored
}

func NewSequences(logs LogReader, start func(func(context.Context)) bool, most int, log zerolog.Logger) *Sequences {
	return &Sequences{
		logs: logs, start: start, log: log, tables: map[topology.LogID]*producerTable{},
		lanes: ages{age: producerAge, most: math.MaxInt}, clients: ages{age: clientAge, most: most}, keys: ages{age: producerAge, most: most},
	}
}

// admit tells what is known of a chunk that is about to be given to generation gen, which this broker leads: the chunk as
// it is stored, on a majority, when it is a repetition. Otherwise, without an error, it is new, and settle must follow.
// again says that an earlier attempt may have stored it: then the log is looked at first.
//
// Errors: errPending (an earlier attempt is under way), errBehind (the log must be read first), errGap, errStale.
func (p *Sequences) Admit(log topology.LogID, c Batch, gen topology.GenerationID, again bool) (*StoredBatch, error) {
	s, err := p.judge(log, c, gen, again, nil)
	if errors.Is(err, errUnseen) {
		s, err = p.judge(log, c, gen, again, p.look(log))
	}
	return s, err
}

// errUnseen means that the log must be looked at, to tell the fate of a chunk that was stored.
var errUnseen = errors.New("the log has not been scanned")

// seenLog is how a log was seen.
type seenLog struct {
	info      data.LogInfo
	stretches []data.Stretch
}

// look waits for the disk where that is slow, so mu is not held: whoever appends to any log notes it under mu.
func (p *Sequences) look(log topology.LogID) *seenLog {
	return &seenLog{info: p.logs.Info(log), stretches: p.logs.Stretches(log)}
}

// judge is admit for a log that was seen so; errUnseen if it was not, and must be.
func (p *Sequences) judge(log topology.LogID, c Batch, gen topology.GenerationID, again bool, seen *seenLog) (*StoredBatch, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table(log)
	if again && !p.isWhole(log, t, gen) {
		return nil, ErrBehind
	}
	pr := p.of(t, c.ProducerID)
	pr.forgetOthers(gen)
	switch {
	case c.Epoch < pr.epoch:
		return nil, ErrStale
	case c.Epoch > pr.epoch:
		pr.begin(c.Epoch, c.Sequence)
	}
	for i := range pr.chunks {
		s := &pr.chunks[i]
		if s.seq != c.Sequence || s.records != c.Records {
			continue
		}
		if seen == nil && s.stored && !s.majority {
			return nil, errUnseen
		}
		switch s.fate(gen, seen) {
		case fateStored:
			if IsKeyID(c.ProducerID) && s.digest != c.digest {
				return nil, core.ErrKeyReused
			}
			found := *s
			return &found, nil
		case fatePending:
			return nil, ErrPending // F15: answered when the original is on a majority
		}
		pr.drop(func(o *StoredBatch) bool { return o.seq == c.Sequence })
		break
	}
	switch {
	case len(pr.chunks) == 0 || c.Sequence == pr.next:
	case beyond(c.Sequence, pr.next):
		return nil, ErrGap
	default:
		return nil, ErrStale
	}
	pr.add(StoredBatch{seq: c.Sequence, records: c.Records, digest: c.digest, gen: gen})
	return nil, nil
}

// fate is what became of a chunk that was given to a log.
type fate int

const (
	fatePending fate = iota // it may still come to be stored, or to be on a majority
	fateStored              // it is on a majority
	fateGone                // its generation ended before it
)

// fate tells what became of s, as seen in generation gen, which this broker leads. What was given an offset in an older
// generation is in the log if the stretch of that generation reaches so far.
func (s *StoredBatch) fate(gen topology.GenerationID, seen *seenLog) fate {
	switch {
	case s.majority:
		return fateStored
	case !s.stored:
		return fatePending // of gen: others were forgotten
	}
	end := s.Base + topology.Offset(s.records)
	if s.Version < gen.Version {
		if end > seen.info.End || !seen.within(s, end) {
			return fateGone
		}
	}
	if seen.info.HighWatermark < end {
		return fatePending
	}
	return fateStored
}

// within tells whether the records of s, which end at end, lie in the stretch of its generation.
func (l *seenLog) within(s *StoredBatch, end topology.Offset) bool {
	for i, st := range l.stretches {
		if st.Version != s.Version || s.Base < st.First {
			continue
		}
		if i+1 == len(l.stretches) || end <= l.stretches[i+1].First {
			return true
		}
	}
	return false
}

// add notes a chunk behind those that are known.
func (pr *producer) add(s StoredBatch) {
	s.noted = pr.seen
	pr.chunks = append(pr.chunks, s)
	pr.trim()
	pr.next = after(s.seq, s.records)
}

// forgetOthers drops chunks that were given to another generation than gen and are not known to be stored: that one is
// closed, so they never will be.
func (pr *producer) forgetOthers(gen topology.GenerationID) {
	pr.drop(func(s *StoredBatch) bool { return !s.stored && s.gen != gen })
}

// drop forgets the first chunk that gone says is gone, and all after it.
func (pr *producer) drop(gone func(*StoredBatch) bool) {
	for i := range pr.chunks {
		if gone(&pr.chunks[i]) {
			pr.next = pr.chunks[i].seq
			pr.chunks = pr.chunks[:i]
			return
		}
	}
}

// settle tells what became of a chunk that admit let pass.
func (p *Sequences) Settle(log topology.LogID, c Batch, base topology.Offset, version topology.Version, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pr := p.known(log, c.ProducerID)
	if pr == nil || pr.epoch != c.Epoch {
		return
	}
	for i := range pr.chunks {
		s := &pr.chunks[i]
		if s.seq != c.Sequence || s.records != c.Records {
			continue
		}
		switch {
		case err == nil:
			s.stored, s.majority, s.Base, s.Version = true, true, base, version
		case !errors.Is(err, topology.ErrOutcomeUnknown):
			pr.drop(func(o *StoredBatch) bool { return o.seq == c.Sequence })
		} // else it may yet come
		return
	}
}

// appended notes a chunk that is in the log.
func (p *Sequences) Appended(log topology.LogID, h recordbatch.Header) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table(log)
	if t.to != h.BaseOffset {
		t.from = h.BaseOffset // what was written before was not seen here, or not all of it
	}
	t.to = h.Next()
	if h.ProducerID > 0 {
		p.of(t, h.ProducerID).note(BatchOf(h), h)
	}
}

// note is appended for one producer.
func (pr *producer) note(c Batch, h recordbatch.Header) {
	if c.Epoch < pr.epoch {
		return
	}
	if c.Epoch > pr.epoch {
		pr.begin(c.Epoch, 0)
	}
	for i := range pr.chunks {
		if s := &pr.chunks[i]; s.seq == c.Sequence && s.records == c.Records {
			s.stored, s.Base, s.Version = true, h.BaseOffset, h.Version
			return
		}
	}
	if len(pr.chunks) > 0 && c.Sequence != pr.next && !beyond(c.Sequence, pr.next) {
		return // older than what is remembered
	}
	pr.add(StoredBatch{seq: c.Sequence, records: c.Records, digest: c.digest, stored: true, Base: h.BaseOffset, Version: h.Version})
}

// cut forgets what lies at end or above it: it is not in the log any more (F15).
func (p *Sequences) Truncate(log topology.LogID, end topology.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.tables[log]
	if t == nil {
		return
	}
	t.to = min(t.to, end)
	t.from = min(t.from, end)
	for _, pr := range t.producers {
		pr.drop(func(s *StoredBatch) bool { return s.stored && s.Base+topology.Offset(s.records) > end })
	}
}
