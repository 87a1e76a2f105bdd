//go:build integration

package feeds

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

const (
	// promptly bounds a delivery in a healthy cluster. It is too short for a heartbeat to help.
	promptly = 900 * time.Millisecond
	// eventually bounds a delivery after a fault of the brokers.
	eventually = 15 * time.Second
)

// offsets has an offset for each partition. A partition that was added later starts at 0.
type offsets map[int]int64

// progress is how far the events of a stream have been checked.
type progress struct {
	endsBefore offsets // the stable ends before it was first opened
	hasStarted bool
	received   offsets // after the last record or skipped range
	passed     offsets // the highest position that an event or id has stated
	scanned    offsets // the current connection has had time to read up to here
	skips      int
}

func (t *topic) stableEnds() offsets {
	ends := offsets{}
	for p, log := range t.logs {
		ends[p] = log.stableEnd()
	}
	return ends
}

// check compares an event with the model.
func (s *stream) check(e event) error {
	id, err := core.ParseStreamPosition(e.id)
	if err != nil {
		return err
	}
	positions := offsets{}
	for _, p := range id.Partitions {
		positions[int(p.Partition)] = int64(p.Next)
	}

	switch {
	case !s.hasStarted:
		err = s.checkStart(positions, e.serial)
	case e.isOpening:
		s.scanned = nil
	case e.data == nil: // a heartbeat
	case e.data.Topic != s.topic.name || !slices.Contains(s.selectedPartitions(), e.data.Partition):
		err = fmt.Errorf("got an event of %s/%d", e.data.Topic, e.data.Partition)
	case e.name == "skipped":
		err = s.checkSkipped(e.data)
	case e.name == "":
		err = s.checkRecord(e.data)
	default:
		err = fmt.Errorf("got the event %q", e.name)
	}
	if err != nil {
		return err
	}

	// The client may resume from any id, so each must be right.
	for _, p := range s.selectedPartitions() {
		if positions[p] < s.received[p] {
			return fmt.Errorf("the id %v would repeat partition %d, which was received up to %d", positions, p, s.received[p])
		}
		if err := s.pass(p, positions[p]); err != nil {
			return fmt.Errorf("the id %v (of a heartbeat: %t): %w", positions, e.data == nil && !e.isOpening, err)
		}
	}
	return nil
}

// checkStart checks the first id. Records up to serial were made before it arrived.
func (s *stream) checkStart(positions offsets, serial int64) error {
	s.hasStarted = true
	for p, start := range positions {
		log := s.topic.logs[p]
		isLate := slices.ContainsFunc(log.between(0, start), func(r *record) bool { return r.serial > serial })
		switch {
		case isLate, s.fromEarliest && start > log.start:
			return fmt.Errorf("starts too late, at %d/%d", p, start)
		case !s.fromEarliest && start < s.endsBefore[p]:
			return fmt.Errorf("starts at %d/%d, before the end %d", p, start, s.endsBefore[p])
		}
		s.advance(p, start)
	}
	return nil
}

func (s *stream) checkRecord(d *eventData) error {
	found := s.topic.logs[d.Partition].between(d.Offset, d.Offset+1)
	if len(found) == 0 {
		return fmt.Errorf("got %d/%d, which nobody has written", d.Partition, d.Offset)
	}
	r := found[0]
	switch {
	case r.offset < s.received[r.partition]:
		return fmt.Errorf("got %v, but had reached %d", r, s.received[r.partition])
	case r.state == aborted, r.state == uncommitted, !s.filter.selects(r):
		return fmt.Errorf("must not get %v", r)
	case !d.isVerified && !d.equals(r.content(s.raw)):
		return fmt.Errorf("got %v as %.300s", r, fmt.Sprint(d.content))
	}
	d.isVerified = true
	d.content = content{}
	if err := s.pass(r.partition, r.offset); err != nil {
		return fmt.Errorf("got %v: %w", r, err)
	}
	s.advance(r.partition, r.offset+1)
	return nil
}

func (s *stream) checkSkipped(d *eventData) (err error) {
	p := d.Partition
	switch {
	case d.Reason != "removed", d.From >= d.To, d.To > s.topic.logs[p].start:
		err = fmt.Errorf("the partition starts at %d", s.topic.logs[p].start)
	case d.From < s.received[p], d.From < s.scanned[p]:
		err = fmt.Errorf("it had read up to %d", max(s.received[p], s.scanned[p]))
	default:
		err = s.pass(p, d.From)
	}
	if err != nil {
		return fmt.Errorf("skipped [%d, %d) of partition %d as %q: %w", d.From, d.To, p, d.Reason, err)
	}
	s.advance(p, d.To)
	s.skips++
	return nil
}

func (s *stream) advance(p int, to int64) {
	s.received[p] = to
	s.passed[p] = max(s.passed[p], to)
}

// pass moves the stream to an offset, unless that would leave a gap.
func (s *stream) pass(p int, to int64) error {
	if err := s.checkNothingDue(p, to); err != nil {
		return err
	}
	s.passed[p] = max(s.passed[p], to)
	return nil
}

// checkNothingDue fails if the stream has yet to get a record before an offset.
func (s *stream) checkNothingDue(p int, before int64) error {
	for _, r := range s.topic.logs[p].between(s.passed[p], before) {
		mayBeAbsent := r.state == aborted || r.state == superseded
		if s.filter.selects(r) && !mayBeAbsent {
			return fmt.Errorf("%v is missing", r)
		}
	}
	return nil
}

// checkCaughtUp fails if the stream lacks a record that it can read.
func (s *stream) checkCaughtUp() error {
	if s.broker.Load() == nil || !s.hasStarted {
		return errors.New("it is not connected")
	}
	for _, p := range s.selectedPartitions() {
		if err := s.checkNothingDue(p, s.topic.logs[p].stableEnd()); err != nil {
			return err
		}
	}
	return nil
}

// checkHeartbeats fails if a filtered stream would have to read rejected records again after a reconnect.
func (s *stream) checkHeartbeats() error {
	if !s.beatsOften || s.filter.isEmpty() {
		return nil
	}
	for _, p := range s.selectedPartitions() {
		if end := s.topic.logs[p].stableEnd(); s.passed[p] < end {
			return fmt.Errorf("its heartbeats are at %d/%d, and the end is %d", p, s.passed[p], end)
		}
	}
	return nil
}

// checkEvents checks what a stream has received since the last call. Writes must be paused.
func (w *world) checkEvents(s *stream) {
	w.t.Helper()
	for _, e := range s.takeEvents() {
		if err := s.check(e); err != nil {
			w.t.Fatalf("%v: %v", s, err)
		}
	}
}

// awaitStreams checks all events, until each stream that is not hindered meets a condition. Writes
// must be paused.
func (w *world) awaitStreams(limit time.Duration, condition func(*stream) error) {
	w.t.Helper()
	w.await(limit, func() (unmet error) {
		for _, s := range w.streams {
			w.checkEvents(s)
			if s.isHindered || unmet != nil {
				continue
			}
			if err := condition(s); err != nil {
				unmet = fmt.Errorf("%v: %w", s, err)
			}
		}
		return unmet
	})
}

// awaitDelivery waits until the streams that are not hindered have all records. No later write helps them.
func (w *world) awaitDelivery(limit time.Duration) {
	w.t.Helper()
	defer w.pauseWrites()()
	w.awaitStreams(limit, (*stream).checkCaughtUp)
}

// settle ends a step. It waits until all streams are idle at the ends of their partitions.
func (w *world) settle() {
	w.t.Helper()
	defer w.pauseWrites()()
	w.awaitStreams(eventually, (*stream).checkCaughtUp)
	time.Sleep(2 * time.Second) // no event shows that a filter has rejected the last records
	w.awaitStreams(eventually, (*stream).checkHeartbeats)
	for _, s := range w.streams {
		s.dropsAfter.Store(0)
		s.dropsAtBeat.Store(false)
	}
	w.awaitStreams(eventually, (*stream).checkCaughtUp)
	w.await(eventually, w.checkJoined)
	for _, s := range w.streams {
		w.checkEvents(s)
		s.scanned = s.topic.stableEnds()
	}
}
