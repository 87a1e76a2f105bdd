package producing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Up to release 0.6.0, the Go producer does not say by which count it has placed a batch, and no response
// makes it place one again. When it learns a new count, it uses that at once, while its queues for the
// old partitions are still being sent. In a topic with boundaries, the broker makes up for both (T8):
//
//  1. A key has departed if it was in the batch's partition under an earlier count, but is not now. It has
//     arrived if it is there only under the current count.
//  2. A batch with a departed key is first sent to its leader as outdated. That finds it if an attempt
//     before the growth has stored it, and rejects it otherwise.
//  3. Its records are then written like those of an HTTP request, under an idempotency key that names the
//     batch. The partition's next batch may skip the sequence numbers that this leaves out.
//  4. The producer's first arrived key waits until no broker has seen it misplace a key for quietAfter.
//
// Step 4 cannot be exact: a producer that is slow to send looks like one whose queues are empty.

const (
	quietAfter      = time.Second
	maxDrainWait    = 5 * time.Second // a custom partitioner may seem to misplace keys forever
	drainPollEvery  = 50 * time.Millisecond
	maxOldProducers = 16 << 10
)

// TopicProducer identifies a client's producer in one topic.
type TopicProducer struct {
	Topic    uuid.UUID `json:"topic"`
	Producer int64     `json:"producer,string"`
}

// keyMoves classifies the keys of a batch, as in step 1.
type keyMoves struct{ departed, arrived bool }

func (m *keyMoves) add(t *topology.Topic, p topology.Partition, key []byte) {
	earlier := topology.Topic{Config: t.Config}
	wasHere := slices.ContainsFunc(t.Boundaries(), func(b topology.Boundary) bool {
		earlier.Partitions = b.From
		return earlier.PartitionOfKey(key) == p
	})
	isHere := t.PartitionOfKey(key) == p
	if wasHere && !isHere {
		m.departed = true
	}
	if isHere && !wasHere {
		m.arrived = true
	}
}

// oldProducers is what this broker has seen of the producers with unstated placement. It is safe for
// concurrent use.
type oldProducers struct {
	mu   sync.Mutex
	byID map[TopicProducer]*oldProducer
}

type oldProducer struct {
	misplacing int       // requests in progress
	misplaced  time.Time // when the last of them ended
	drainedFor int       // the partition count for which step 4 has ended
}

func (o *oldProducer) isMisplacing() bool {
	return o.misplacing > 0 || time.Since(o.misplaced) < quietAfter
}

// update calls change with the state of a producer. If there is no space for that, the change is lost.
func (s *oldProducers) update(id TopicProducer, change func(*oldProducer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.byID[id]
	if o == nil {
		o = new(oldProducer)
		if len(s.byID) >= maxOldProducers {
			maps.DeleteFunc(s.byID, func(_ TopicProducer, o *oldProducer) bool { return !o.isMisplacing() })
		}
		if len(s.byID) < maxOldProducers {
			s.byID[id] = o
		}
	}
	change(o)
}

// get returns a copy of the state of a producer.
func (s *oldProducers) get(id TopicProducer) oldProducer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.byID[id]; o != nil {
		return *o
	}
	return oldProducer{}
}

// beginMisplacing counts a request of a producer until the result is first called.
func (s *oldProducers) beginMisplacing(id TopicProducer) (end func()) {
	s.update(id, func(o *oldProducer) { o.misplacing++ })
	return sync.OnceFunc(func() {
		s.update(id, func(o *oldProducer) {
			o.misplacing = max(0, o.misplacing-1)
			o.misplaced = time.Now()
		})
	})
}

// IsMisplacing reports whether a producer has just sent this broker keys that it placed with an earlier count.
func (p *Producer) IsMisplacing(id TopicProducer) bool {
	o := p.oldProducers.get(id)
	return o.isMisplacing()
}

// topicProducer returns the producer of the request's first batch, which need not be validated yet.
func (r *request) topicProducer() TopicProducer {
	h, _ := recordbatch.ParseHeader(r.in.Batches) // validation reports the error
	return TopicProducer{Topic: r.topic.ID, Producer: h.ProducerID}
}

// hasMovedKeys reports whether any of steps 2 to 4 applies to req.
func (p *Producer) hasMovedKeys(req *request) bool {
	if slices.ContainsFunc(req.batches, func(b clientBatch) bool { return b.moves.departed }) {
		return true
	}
	hasArrived := slices.ContainsFunc(req.batches, func(b clientBatch) bool { return b.moves.arrived })
	return hasArrived && p.oldProducers.get(req.topicProducer()).drainedFor < req.placedWith
}

// awaitDrained is step 4.
func (p *Producer) awaitDrained(ctx context.Context, id TopicProducer, partitions int) error {
	deadline := time.Now().Add(maxDrainWait)
	for p.oldProducers.get(id).drainedFor < partitions {
		// The wait comes first, because the last misplaced batch may have been sent at the same time.
		if !wait.Sleep(ctx, drainPollEvery) {
			return errPaused
		}
		isMisplacing := p.IsMisplacing(id) || p.cfg.IsMisplacingAtPeers(ctx, id)
		if !isMisplacing || time.Now().After(deadline) {
			p.oldProducers.update(id, func(o *oldProducer) { o.drainedFor = partitions })
			break
		}
	}
	return nil
}

// storeMoved is storeBatches for a request with moved keys. It writes the partitions concurrently, and the
// batches of each in turn.
func (p *Producer) storeMoved(ctx context.Context, req *request) error {
	id := req.topicProducer()
	var partitions sync.WaitGroup
	for rest := req.batches; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].partition == rest[0].partition {
			n++
		}
		w := &movedWriter{p: p, req: req, id: id, endMisplacing: func() {}}
		batches := rest[:n]
		rest = rest[n:]
		if slices.ContainsFunc(batches, func(b clientBatch) bool { return b.moves.departed }) {
			w.endMisplacing = p.oldProducers.beginMisplacing(id)
		}
		partitions.Go(func() { w.writeAll(ctx, batches) })
	}
	partitions.Wait()

	req.duplicate = req.allDuplicates()
	failed := slices.IndexFunc(req.batches, func(b clientBatch) bool { return b.err != nil })
	if failed < 0 || len(req.in.BatchPartitions) > 0 {
		return nil
	}
	err := req.batches[failed].err
	if failed > 0 && !isUnknown(err) {
		return errPartial(err)
	}
	return err
}

// movedWriter writes the batches of one partition for storeMoved. It does not modify req.
type movedWriter struct {
	p             *Producer
	req           *request
	id            TopicProducer
	endMisplacing func()
}

func (w *movedWriter) writeAll(ctx context.Context, batches []clientBatch) {
	defer w.endMisplacing()
	dest := destinationIn(&w.req.topic, batches[0].partition)
	var err error
	for i := range batches {
		b := &batches[i]
		if err == nil {
			err = w.write(ctx, b)
		}
		b.err = err
		b.leader = w.p.cfg.Coalescer.leaderOrSelf(&dest)
	}
}

func (w *movedWriter) write(ctx context.Context, b *clientBatch) error {
	if b.moves.departed {
		err := w.store(ctx, b, w.req.topic.Boundaries()[0].From)
		// A stale sequence belongs to a batch that step 3 has written before.
		if errors.Is(err, core.ErrPartitionsAdded) || errors.Is(err, core.ErrStaleSequence) {
			return w.place(ctx, b)
		}
		return err
	}
	if b.moves.arrived {
		if err := w.awaitDrained(ctx); err != nil {
			return err
		}
	}
	err := w.store(ctx, b, w.req.placedWith)
	if errors.Is(err, core.ErrPartitionsAdded) {
		w.p.fence.refresh(&w.req.topic)
		return errGrown // the client sends it again
	}
	return err
}

// awaitDrained is called at an arrived key. The client has queued no misplaced key behind that.
func (w *movedWriter) awaitDrained(ctx context.Context) error {
	w.endMisplacing()
	return w.p.awaitDrained(ctx, w.id, w.req.placedWith)
}

// run executes a request on behalf of the client's, and calls read, unless that is nil, if it succeeds.
func (w *movedWriter) run(ctx context.Context, in *core.AppendRequest, read func(*request)) error {
	in.Topic = w.req.topic.Name
	in.TopicID = w.req.topic.ID
	sub := requests.Get().(*request)
	defer sub.free()
	sub.in = in
	sub.principal = w.req.principal
	sub.draining = w.req.draining
	sub.maySkip = true
	err := w.p.run(ctx, sub)
	if err == nil && read != nil {
		read(sub)
	}
	return err
}

// store writes b as it is, and states that it was placed with that many partitions.
func (w *movedWriter) store(ctx context.Context, b *clientBatch, partitions int) error {
	in := &core.AppendRequest{Partition: b.partition, HasPartition: true, Batches: w.req.in.Batches[b.from:b.to], PlacedWith: partitions}
	return w.run(ctx, in, func(sub *request) {
		stored := &sub.batches[0]
		b.code = stored.code
		b.base = stored.base
		b.version = stored.version
	})
}

// place is step 3. The records have no common partition, so the receipt gives them negative offsets.
func (w *movedWriter) place(ctx context.Context, b *clientBatch) error {
	encoded := w.req.in.Batches[b.from:b.to]
	scratch := recordList{workspace: w.req.workspace}
	defer scratch.release()
	if err := scratch.reserve(ctx, int64(len(encoded)+recordbatch.DecodedSize(b.head, encoded))); err != nil {
		return err
	}
	// The decoder is not pooled, and the batch is copied, because a write that times out still reads them.
	records, err := new(recordbatch.Decoder).Decode(slices.Clone(encoded))
	if err != nil {
		return err
	}
	firstArrived := slices.IndexFunc(records, func(r recordbatch.Record) bool {
		var moves keyMoves
		if len(r.Key) > 0 {
			moves.add(&w.req.topic, b.partition, r.Key)
		}
		return moves.arrived
	})
	if firstArrived < 0 {
		firstArrived = len(records)
	}
	b.base = -topology.Offset(len(records))
	if err := w.placeRecords(ctx, b, records, 0, firstArrived); err != nil || firstArrived == len(records) {
		return err
	}
	err = w.awaitDrained(ctx)
	if err == nil {
		err = w.placeRecords(ctx, b, records, firstArrived, len(records))
	}
	if err != nil && !isUnknown(err) {
		return errPartial(err)
	}
	return err
}

func (w *movedWriter) placeRecords(ctx context.Context, b *clientBatch, records []recordbatch.Record, from, to int) error {
	if from == to {
		return nil
	}
	key := fmt.Sprintf("moved batch %d/%d/%d/%d/%d-%d", b.head.ProducerID, b.head.ProducerEpoch, b.partition, b.head.BaseSequence, from, to)
	return w.run(ctx, &core.AppendRequest{IdempotencyKey: key, Records: core.Records(records[from:to])}, nil)
}
