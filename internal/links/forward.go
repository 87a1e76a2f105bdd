package links

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Forwarding keeps the source complete while producers move. It needs no mapping of producer IDs: the
// source deduplicates the batches by their own, and so does this cluster after a promotion (M5).
//
// A partition has one batch in flight to the source. If it fails, so do those behind it. The source
// would accept any first sequence of a producer that it does not know, so a producer's later batches
// are also rejected until it has sent the failed one again.

const (
	forwardBytes   = 32 << 20 // of a link's unfinished batches; one principal may use half
	forwardTimeout = 10 * time.Second
	holdTime       = 10 * time.Second // for the retry of a failed batch
	maxHeld        = 100_000
	expectTime     = time.Minute // for a batch with an unknown outcome to come back
)

// forward is a client's batch on its way through the source.
type forward struct {
	principal string
	header    recordbatch.Header
	batch     []byte
	accepted  time.Time
	sent      bool
	stored    bool  // by the source, at result.Offset
	seen      int32 // records that came back in batches with other boundaries

	done   chan struct{}
	result core.PartitionBatch // final once done is closed
}

type producerKey struct {
	log        topology.LogID
	generation topology.Version
	id         int64
	epoch      int16
}

// heldSequence is the lowest sequence of a producer that has failed.
type heldSequence struct {
	sequence int32
	until    time.Time
}

var errRetry = fmt.Errorf("%w: the link cannot forward the batch now", topology.ErrUnavailable)

var errRecovered = errors.New("a mirror forwards no writes after a forced recovery; promote it")

// Forward implements producing.Mirrors.
func (s *Service) Forward(principal string, t *topology.Topic, p topology.Partition, generation topology.Version, batch []byte) func(context.Context) core.PartitionBatch {
	f := &forward{principal: principal, accepted: time.Now(), done: make(chan struct{})}
	f.header, _ = recordbatch.ParseHeader(batch) // the caller has validated it
	err := t.CheckOpen()
	if l := s.links[t.Import.Source]; l != nil && !l.ReadOnly {
		err = l.accept(f, producerKey{t.Log(p), generation, f.header.ProducerID, f.header.ProducerEpoch}, batch)
	}
	return func(ctx context.Context) core.PartitionBatch {
		if err != nil {
			return core.PartitionBatch{Err: err}
		}
		select {
		case <-f.done: // expireForwards bounds the wait
			return f.result
		case <-ctx.Done():
			return core.PartitionBatch{Err: fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, ctx.Err())}
		}
	}
}

func (l *link) accept(f *forward, key producerKey, batch []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	m, own := l.mirrors[key.log], l.queuedFrom[f.principal]
	held, isHeld := l.held[key]
	switch {
	case m != nil && m.failed:
		return fmt.Errorf("%w: the mirror has stopped: %v", topology.ErrConflict, m.problem)
	case m != nil && m.isRecovered: // the source would assign the offsets of a missed promotion again (M10)
		return fmt.Errorf("%w: %w", topology.ErrConflict, errRecovered)
	case m == nil || m.generation != key.generation || m.broker == noBroker || !l.leader(m).MayForward(),
		isHeld && f.header.BaseSequence > held.sequence,
		l.queued > 0 && l.queued+len(batch) > forwardBytes, own > 0 && own+len(batch) > forwardBytes/2:
		l.hold(key, f.header.BaseSequence)
		l.s.metrics.forwarded.WithLabelValues(l.Name, "not written").Inc()
		return errRetry
	}
	delete(l.held, key)
	f.batch, m.forwards = slices.Clone(batch), append(m.forwards, f)
	l.queued, l.queuedFrom[f.principal] = l.queued+len(batch), own+len(batch)
	l.workers[m.broker].send.notify()
	return nil
}

// hold records that a producer must send a sequence again. l.mu must be held.
func (l *link) hold(key producerKey, sequence int32) {
	if old, ok := l.held[key]; key.id > 0 && (!ok && len(l.held) < maxHeld || ok && sequence <= old.sequence) {
		l.held[key] = heldSequence{sequence, time.Now().Add(holdTime)}
	}
}

// complete sets the outcome of f. The caller removes it from m.forwards. l.mu must be held.
func (l *link) complete(m *mirror, f *forward, err error) {
	outcome := "written"
	if err != nil {
		l.hold(producerKey{m.log(), m.generation, f.header.ProducerID, f.header.ProducerEpoch}, f.header.BaseSequence)
		outcome = "not written"
	}
	if errors.Is(err, topology.ErrOutcomeUnknown) {
		outcome = "unknown"
	} else {
		m.expected = slices.DeleteFunc(m.expected, func(e *forward) bool { return e == f })
	}
	l.s.metrics.forwarded.WithLabelValues(l.Name, outcome).Inc()
	l.queued -= len(f.batch)
	if l.queuedFrom[f.principal] -= len(f.batch); l.queuedFrom[f.principal] == 0 {
		delete(l.queuedFrom, f.principal)
	}
	f.batch, f.result.Err, f.result.Version, f.result.LogStart = nil, err, m.generation, max(0, m.sourceStart)
	close(f.done)
}

// failForwards ends all forwards of m. Those that were sent have an unknown outcome. l.mu must be held.
func (l *link) failForwards(m *mirror, err error) {
	for _, f := range m.forwards {
		if f.sent {
			l.complete(m, f, fmt.Errorf("%w: the batch was sent to the link's source: %v", topology.ErrOutcomeUnknown, err))
		} else {
			l.complete(m, f, err)
		}
	}
	m.forwards = nil
}

// expireForwards bounds the wait of clients, and m.expected. l.mu must be held.
func (l *link) expireForwards(m *mirror, now time.Time) {
	if len(m.forwards) > 0 && now.Sub(m.forwards[0].accepted) > forwardTimeout {
		l.failForwards(m, fmt.Errorf("%w: the source or the mirror is too slow", topology.ErrUnavailable))
	}
	m.expected = slices.DeleteFunc(m.expected, func(f *forward) bool { return now.Sub(f.accepted) > expectTime })
}

// acknowledge completes the forwards that m has imported (M8). l.mu must be held.
func (l *link) acknowledge(m *mirror) {
	for len(m.forwards) > 0 && m.forwards[0].stored {
		f := m.forwards[0]
		if !l.leader(m).MayAcknowledge(f.result.Offset + topology.Offset(f.header.Records)) {
			return
		}
		l.complete(m, f, nil)
		m.forwards = m.forwards[1:]
	}
}

// takeExpected reports whether a fetched batch looks like what this leader forwarded. A source may
// change the producer ID, the timestamps, the codec and the boundaries. If a foreign record is counted as
// a forwarded one, a later batch has one record too many.
func (m *mirror) takeExpected(h recordbatch.Header) bool {
	i := slices.IndexFunc(m.expected, func(f *forward) bool {
		return f.seen == 0 && f.header.BaseSequence == h.BaseSequence && f.header.Records == h.Records
	})
	if i >= 0 {
		m.expected[i].seen = h.Records
		m.expected = slices.Delete(m.expected, i, i+1)
		return true
	}
	for _, f := range m.forwards {
		if n := min(h.Records, f.header.Records-f.seen); f.sent {
			f.seen, h.Records = f.seen+n, h.Records-n
		}
	}
	return h.Records == 0
}

// sendTo forwards batches to one source broker, with one request in flight.
func (l *link) sendTo(ctx context.Context, broker int32, wake signal) {
	for ctx.Err() == nil {
		req, sent := l.claimForwards(broker)
		if len(sent) == 0 {
			wake.await(ctx, locateInterval)
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, forwardTimeout)
		resp, err := req.RequestWith(callCtx, l.src.Client.Broker(int(broker)))
		cancel()
		l.mu.Lock()
		for m, f := range sent {
			if slices.Contains(m.forwards, f) { // otherwise it has expired
				l.forwarded(m, f, producedPartition(resp, m), err)
			}
		}
		l.mu.Unlock()
	}
}

// claimForwards returns a request with the next batch of each partition that a broker leads.
func (l *link) claimForwards(broker int32) (*kmsg.ProduceRequest, map[*mirror]*forward) {
	req, sent, topics := kmsg.NewPtrProduceRequest(), map[*mirror]*forward{}, map[string]int{}
	req.Acks, req.TimeoutMillis = -1, int32((forwardTimeout - time.Second).Milliseconds()) // so that the response arrives
	l.mu.Lock()
	defer l.mu.Unlock()
	size := 0
	for _, m := range l.mirrors {
		i := slices.IndexFunc(m.forwards, func(f *forward) bool { return !f.stored })
		if m.broker != broker || i < 0 || m.forwards[i].sent || size > fetchBytes {
			continue
		}
		f, name := m.forwards[i], m.topic.Name
		f.sent, sent[m], m.expected, size = true, f, append(m.expected, f), size+len(f.batch)
		if _, ok := topics[name]; !ok {
			topics[name], req.Topics = len(req.Topics), append(req.Topics, kmsg.ProduceRequestTopic{Topic: name, TopicID: m.sourceID})
		}
		t := &req.Topics[topics[name]]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(m.index), Records: f.batch})
	}
	return req, sent
}

func producedPartition(resp *kmsg.ProduceResponse, m *mirror) *kmsg.ProduceResponseTopicPartition {
	for i := 0; resp != nil && i < len(resp.Topics); i++ {
		if t := &resp.Topics[i]; t.Topic == m.topic.Name || t.Topic == "" && t.TopicID == m.sourceID {
			if j := slices.IndexFunc(t.Partitions, func(p kmsg.ProduceResponseTopicPartition) bool { return p.Partition == int32(m.index) }); j >= 0 {
				return &t.Partitions[j]
			}
		}
	}
	return nil
}

// forwarded handles the source's response for f, which is nil after err. l.mu must be held.
func (l *link) forwarded(m *mirror, f *forward, r *kmsg.ProduceResponseTopicPartition, err error) {
	if r != nil && r.ErrorCode == 0 && r.BaseOffset >= 0 {
		f.stored, f.result.Offset, f.result.AppendTime = true, topology.Offset(r.BaseOffset), r.LogAppendTime
		if l.acknowledge(m); m.broker != noBroker {
			l.workers[m.broker].send.notify()
		}
		return
	}
	if r != nil {
		err = kerr.ErrorForCode(r.ErrorCode)
	}
	// The client gets a final error as the source gave it. Others would describe the wrong cluster.
	if r != nil && err != nil && !kerr.IsRetriable(err) {
		err = fmt.Errorf("the source of link %s: %w", l.Name, err)
	} else {
		err = fmt.Errorf("%w: the source of link %s: %v", topology.ErrOutcomeUnknown, l.Name, err)
		l.relocate.notify()
	}
	i := slices.Index(m.forwards, f)
	l.complete(m, f, err)
	for _, later := range m.forwards[i+1:] {
		l.complete(m, later, errRetry)
	}
	m.forwards = m.forwards[:i]
}
