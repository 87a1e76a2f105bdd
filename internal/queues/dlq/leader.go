package dlq

import (
	"context"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// indexTime is how long a call extends an index before it returns without any letters.
	indexTime = time.Second
	// pageBytes is the content that ends a page. A larger letter is listed without its content.
	pageBytes = 2 << 20
)

// leader serves the calls for the dead-letter partitions that this broker leads.
type leader struct {
	cfg       Config
	cache     *cache
	resolving sync.Map // lockKey to a chan struct{}, which is closed on release
}

// selection names open letters of a queue among the offsets [From, To) of one partition.
type selection struct {
	Queue      string             `json:"queue,omitempty"`
	Principal  string             `json:"principal,omitempty"` // that memory is charged to
	Topic      string             `json:"topic"`
	TopicID    uuid.UUID          `json:"id"`
	Partition  topology.Partition `json:"partition"`
	From       topology.Offset    `json:"from"`
	To         topology.Offset    `json:"to"`
	IDs        []topology.JobID   `json:"jobs,omitempty"`
	ErrorGroup string             `json:"errorGroup,omitempty"`
	IsSQSQueue bool               `json:"sqsQueue,omitempty"`
	Location   string             `json:"location,omitempty"`
	ByLocation bool               `json:"byLocation,omitempty"`

	Letters []core.LetterLocation `json:"letters,omitempty"`
	// WithClosed adds the closed letters: all, or if To is the end of an action those with a marker beyond it.
	WithClosed bool `json:"withClosed,omitempty"`
}

// matcher returns the test of IDs, Letters, WithClosed, ErrorGroup and Location.
func (s *selection) matcher() func(*entry) bool {
	ids := make(map[topology.JobID]bool, len(s.IDs))
	for _, id := range s.IDs {
		ids[id] = true
	}
	letters := make(map[core.LetterLocation]bool, len(s.Letters))
	for _, at := range s.Letters {
		letters[at] = true
	}
	return func(e *entry) bool {
		if e.isClosed() && s.To != noEnd && e.marker < s.To {
			return false
		}
		if len(letters) > 0 && !letters[core.LetterLocation{Partition: s.Partition, Offset: e.offset}] {
			return false
		}
		if s.ErrorGroup != "" && e.errorGroup != s.ErrorGroup {
			return false
		}
		if s.Location != "" && e.location != s.Location {
			return false
		}
		if len(ids) == 0 {
			return true
		}
		withoutTimestamp := topology.JobID{Topic: e.topic, Partition: e.jobPartition, Offset: e.jobOffset}
		return ids[e.job()] || ids[withoutTimestamp]
	}
}

// visit calls take for the selected letters in order, until it declines one. It reflects every marker
// that was acknowledged before the call. take must not block or keep the entry.
func (l *leader) visit(ctx context.Context, log *letterLog, sel *selection, take func(*entry) bool) (progress, error) {
	deadline := time.Now().Add(indexTime)
	reached := progress{Next: sel.From}
	if log.end <= max(log.start, sel.From) {
		return progress{Done: true}, nil
	}
	key := slotKey{log.topic.Log(sel.Partition), sel.Queue, sel.WithClosed}
	err := l.cache.with(ctx, key, sel.Principal, sel.From, func(x *index) error {
		if x.next > log.end { // another request has read further, or a recovery has cut the log
			if err := log.refresh(ctx); err != nil {
				return err
			}
		}
		if x.next > log.end {
			x.reset()
		}
		x.trim(log.start)
		for x.next < log.end {
			next, err := log.read(ctx, x.next, scanBytes, x.apply)
			if err != nil {
				return err
			}
			x.next = next
			if x.next < log.end && time.Now().After(deadline) {
				return nil
			}
		}
		var err error
		reached, err = l.visitOpen(ctx, log, x, *sel, take)
		return err
	})
	return reached, err
}

func (l *leader) handleEnd(ctx context.Context, sel selection) (topology.Offset, error) {
	log, err := openLog(ctx, &l.cfg, &sel)
	if err != nil {
		return 0, err
	}
	return log.end, nil
}

type countResult struct {
	progress
	Counts core.DeadLetterCounts `json:"counts"`
}

func (l *leader) handleCount(ctx context.Context, sel selection) (res countResult, _ error) {
	log, err := openLog(ctx, &l.cfg, &sel)
	if err != nil {
		return res, err
	}
	type span struct{ count, first, last int64 }
	type key struct{ group, location string }
	groups := map[key]span{}
	var counts core.DeadLetterCounts
	res.progress, err = l.visit(ctx, log, &sel, func(e *entry) bool {
		switch e.closedAs() {
		case core.LetterRetried:
			counts.Retried++
			return true
		case core.LetterDiscarded:
			counts.Discarded++
			return true
		}
		k := key{group: e.errorGroup}
		if sel.ByLocation {
			k.location = e.location
		}
		g, known := groups[k]
		if !known {
			g.first = e.diedAt
		}
		groups[k] = span{g.count + 1, min(g.first, e.diedAt), max(g.last, e.diedAt)}
		return true
	})
	for k, g := range groups {
		counts.Total += g.count
		counts.Errors = append(counts.Errors, core.ErrorGroup{
			Error: k.group, Location: k.location, Count: g.count, FirstAt: timeOf(g.first), LastAt: timeOf(g.last),
		})
	}
	res.Counts.Add(counts) // keeps the largest groups
	return res, err
}

// timeOf limits a record's timestamp, which a client may have chosen, to what JSON can encode.
func timeOf(ms int64) time.Time {
	const year10000 = 253402300800000
	return time.UnixMilli(min(max(ms, 0), year10000-1)).UTC()
}

type listRequest struct {
	selection
	MaxLetters int `json:"maxLetters"`
	MaxBytes   int `json:"maxBytes"` // the last letter may exceed it
}

type listResult struct {
	progress
	Letters []core.DeadLetter `json:"letters"`
}

func (l *leader) handleList(ctx context.Context, r listRequest) (res listResult, _ error) {
	log, err := openLog(ctx, &l.cfg, &r.selection)
	if err != nil {
		return res, err
	}
	var offsets []topology.Offset
	closed := map[topology.Offset]core.LetterOutcome{}
	res.progress, err = l.visit(ctx, log, &r.selection, func(e *entry) bool {
		if len(offsets) >= r.MaxLetters {
			return false
		}
		offsets = append(offsets, e.offset)
		closed[e.offset] = e.closedAs()
		return true
	})
	if err != nil {
		return res, err
	}
	covered, err := log.readEach(ctx, offsets, r.MaxBytes, func(record *recordbatch.Record) {
		letter := describe(r.Partition, record)
		letter.Closed = closed[record.Offset]
		res.Letters = append(res.Letters, letter)
	})
	if covered < len(offsets) {
		res.progress = progress{Next: offsets[covered]}
	}
	return res, err
}

// describe converts a letter. The result does not alias it.
func describe(p topology.Partition, letter *recordbatch.Record) core.DeadLetter {
	origin, _ := deadletter.Parse(letter) // the index has parsed it before
	d := core.DeadLetter{
		Job: origin.Job, Letter: core.LetterLocation{Partition: p, Offset: letter.Offset}, DiedAt: timeOf(letter.Timestamp),
		Deliveries: origin.Deliveries, Error: origin.Reason, ErrorGroup: deadletter.ErrorGroup(origin.Reason),
		Verified: origin.Genuine, OmittedBytes: origin.Omitted, Failure: origin.Failure, TopicID: deadletter.TopicID(letter),
	}
	content := deadletter.Content(letter)
	if costOf(&content) > pageBytes {
		d.OmittedBytes = content.Bytes()
	}
	if d.OmittedBytes == 0 {
		d.Record = clone(content)
	}
	d.Record.Offset = origin.Job.Offset
	d.Record.Timestamp = origin.Job.Timestamp
	return d
}
