package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// servePart answers another broker that serves a stream: where it begins, or what comes next.
func (s *Service) servePart(w http.ResponseWriter, r *http.Request) error {
	t, err := s.findTopic(r.Context(), r.PathValue("topic"))
	if err != nil {
		return err
	}
	q, err := parseQuery(r)
	if err != nil {
		return err
	}
	if q.Has(partResolve) {
		var sq streamQuery
		if sq.partitions, err = parsePartitions(q["partition"], &t); err != nil {
			return err
		}
		if sq.policy, err = parsePolicy(q.Get("from")); err != nil {
			return err
		}
		if err := sq.parseFrom(q); err != nil {
			return err
		}
		id := streamID{topic: topicMark(t.ID)}
		for _, p := range sq.partitions {
			at, err := s.place(r.Context(), t.Log(p), &sq.from)
			if err != nil {
				return fmt.Errorf("stream of %s/%d: %w", t.Name, p, err)
			}
			id.places = append(id.places, streamPlace{partition: p, next: at})
		}
		httpd.WriteText(w, http.StatusOK, "", id.String())
		return nil
	}
	id, err := parseStreamID(q.Get(partAt))
	if err != nil {
		return err
	}
	if n := len(id.places); id.group || id.topic != topicMark(t.ID) || n > 0 && int(id.places[n-1].partition) >= t.Partitions {
		return fmt.Errorf("%w part of a stream: it is not of topic %q", topology.ErrInvalid, t.Name)
	}
	wait, err := parseWait(q, streamWait)
	if err != nil {
		return err
	}
	maxBytes, err := parseCount(q, "maxBytes", streamBatch)
	if err != nil {
		return err
	}
	return s.answerPart(w, r, &t, &id, wait, maxBytes)
}

func (s *Service) answerPart(w http.ResponseWriter, r *http.Request, t *topology.Topic, id *streamID, wait time.Duration, maxBytes int) error {
	wake, stop := s.watches.watch(t.ID)
	defer stop()
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		b, err := s.readPart(r.Context(), t, id.places, maxBytes, int(s.turns.Add(1)))
		if b != nil {
			defer putBuffer(b)
			_ = s.writeAnswer(w, r, &eventItems{b}) // a broker that is gone is no error of ours
			return nil
		}
		if err != nil {
			return fmt.Errorf("stream of %s: %w", t.Name, err)
		}
		select {
		case <-wake:
			continue
		case <-over.C:
		case <-httpd.Draining(r.Context()):
		case <-r.Context().Done():
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
}

// eventItems is a part of a stream as a finisher.
type eventItems struct{ *buffer }

func (e *eventItems) finish() (string, [][]byte) { return eventsType, [][]byte{e.b} }

// leastShare is what a partition may have of a batch at least, so that many of them do not make each a read of one chunk.
const leastShare = 32 << 10

// readPart reads about maxBytes of items from places, starting with a different partition each turn.
// The buffer is nil if there are no items; otherwise the caller must release it, even after an error.
func (s *Service) readPart(ctx context.Context, t *topology.Topic, places []streamPlace, maxBytes, turn int) (b *buffer, err error) {
	var ready []streamPlace
	for i := range places {
		p := places[(i+turn)%len(places)]
		info := s.cfg.Logs.Info(t.Log(p.partition))
		if p.next < info.HighWatermark || p.next > info.End && s.leads(*t, p.partition) && s.holdsLease(t, p.partition) {
			ready = append(ready, p)
		}
	}
	if len(ready) == 0 {
		return nil, nil
	}
	queueErr := s.memory.run(ctx, func(mem *reservation) bool {
		b, err = s.fillPart(ctx, t, ready, maxBytes, mem)
		return b != nil || mem.lacked == 0
	})
	return b, cmp.Or(queueErr, err)
}

// fillPart is one attempt of readPart. It releases mem unless it returns a buffer.
func (s *Service) fillPart(ctx context.Context, t *topology.Topic, ready []streamPlace, maxBytes int, mem *reservation) (*buffer, error) {
	select {
	case s.reading <- struct{}{}:
		defer func() { <-s.reading }()
	case <-ctx.Done():
		mem.release()
		return nil, ctx.Err()
	}
	room := s.memory.responseBytes(maxBytes)
	share := max(min(room, leastShare), room/len(ready))
	b := getBuffer()
	work := b.begin(mem)
	var failed error
	for _, p := range ready {
		if len(b.b) >= room || ctx.Err() != nil {
			break
		}
		if err := s.readPlace(ctx, t, p, min(share, room-len(b.b)), work, b); err != nil {
			failed = err
		}
	}
	putScratch(work)
	if len(b.b) == 0 {
		putBuffer(b)
		b = nil
	}
	return b, cmp.Or(ctx.Err(), failed)
}

// holdsLease tells whether what this broker knows of p is all there is.
func (s *Service) holdsLease(t *topology.Topic, p topology.Partition) bool {
	_, err := s.serve(t.PartitionToken(p))
	return err == nil
}

// readPlace appends items of one partition, until room is used up or there is no more.
func (s *Service) readPlace(ctx context.Context, t *topology.Topic, p streamPlace, room int, work *scratch, b *buffer) error {
	log := t.Log(p.partition)
	for end := len(b.b) + room; len(b.b) < end; {
		r, err := s.readInto(ctx, work, t, p.partition, p.next, min(room, 128<<10), &farTurn{})
		var out *data.OutOfRange
		if errors.As(err, &out) {
			to, why := out.Start, skipRemoved
			if p.next > out.Start {
				to, why = s.cfg.Logs.Info(log).HighWatermark, skipOutside
			}
			b.b = appendSkipped(b.b, p.partition, p.next, to, why)
			return nil
		}
		if err != nil {
			return fmt.Errorf("read %s/%d at %d: %w", t.Name, p.partition, p.next, err)
		}
		before := p.next
		if !takeItems(t, &p, &r.ReadResult, end, work, b) {
			return nil
		}
		if r.Next > p.next {
			p.next = r.Next
			b.b = appendMoved(b.b, p.partition, p.next)
		}
		if p.next == before {
			return nil
		}
	}
	return nil
}

// takeItems appends the records of r and what it has skipped. It tells whether all of them fit below end; a first one does.
func takeItems(t *topology.Topic, p *streamPlace, r *data.ReadResult, end int, work *scratch, b *buffer) bool {
	damaged := r.Damaged
	skipTo := func(limit topology.Offset) {
		for len(damaged) > 0 && damaged[0].From <= limit {
			if d := damaged[0]; d.To > p.next {
				b.b = appendSkipped(b.b, p.partition, max(d.From, p.next), d.To, skipDamaged)
				p.next = d.To
			}
			damaged = damaged[1:]
		}
	}
	for i := range r.Chunks {
		h := &r.Chunks[i].Header
		skipTo(h.BaseOffset)
		list, err := work.decode(&r.Chunks[i])
		if errors.Is(err, errNoMemory) {
			return false
		}
		if err != nil { // its checksum holds, so it was stored like this
			b.b = appendSkipped(b.b, p.partition, max(p.next, h.BaseOffset), h.Next(), skipDamaged)
			p.next = h.Next()
			continue
		}
		for j := range list {
			if list[j].Offset < p.next {
				continue
			}
			if len(b.b) >= end || !work.reserveRecords(list[j:j+1]) {
				return false
			}
			b.b = appendRecordItem(b.b, t.Name, p.partition, h.Version, 0, &list[j])
			p.next = list[j].Offset + 1
		}
		p.next = max(p.next, h.Next())
	}
	skipTo(r.Next)
	return true
}
