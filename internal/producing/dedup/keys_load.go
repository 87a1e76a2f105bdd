package dedup

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// keyScan is the progress of loading a log's keys. It resumes after an attempt times out.
type keyScan struct {
	begun    bool
	next, to topology.Offset
	window   topology.Offset  // first offset of the window when the scan began
	partial  map[Digest]Entry // requests whose records are only partly read
}

const (
	scanBytes = 1 << 20 // bytes per read
	// ClockSlack is how far the clock may step back across a restart without a key being missed.
	ClockSlack = time.Minute
)

// load reads the keys of t from its log, or waits for a load in progress. It is called with d.mu
// held and releases it.
func (d *Keys) load(ctx context.Context, t *keyTable) error {
	if loading := t.loading; loading != nil {
		d.mu.Unlock()
		timer := time.NewTimer(d.cfg.LoadWait)
		defer timer.Stop()
		select {
		case <-loading:
			return nil
		case <-timer.C:
		case <-ctx.Done():
		}
		return d.notLoaded(t)
	}
	t.loading = make(chan struct{})
	scan := t.scan
	if !scan.begun {
		t.index.clear() // of an abandoned scan
	}
	full, epoch := t.rescan, t.epoch
	least := topology.Offset(0)
	if t.assignedIn == t.version {
		least = t.assignedEnd
	}
	d.mu.Unlock()

	err := d.read(ctx, t, epoch, &scan, full, least)

	d.mu.Lock()
	defer d.mu.Unlock()
	close(t.loading)
	t.loading = nil
	if t.epoch != epoch {
		return d.notLoaded(t) // invalidated during the scan
	}
	t.scan = scan
	if err != nil {
		return err
	}
	if !scan.begun || scan.next < scan.to {
		return d.notLoaded(t)
	}
	for _, f := range t.late {
		if e, ok := t.index.get(f.key); !ok || e.Base < f.entry.Base {
			t.index.add(f.key, f.entry)
		}
	}
	t.late = nil
	t.scan = keyScan{}
	t.loaded = true
	t.index.prune(d.cfg.Now())
	return nil
}

// checkScan reports whether a scan that began in epoch may read on.
func (d *Keys) checkScan(t *keyTable, epoch int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t.epoch != epoch {
		return d.notLoaded(t)
	}
	return t.index.checkCapacity()
}

// restore stores the keys that a scan has found, unless t was invalidated since it began in epoch.
func (d *Keys) restore(t *keyTable, epoch int, found []foundKey) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t.epoch != epoch {
		return
	}
	now := d.cfg.Now()
	for _, f := range found {
		t.index.restore(f.key, f.entry, now)
	}
}

func (d *Keys) notLoaded(t *keyTable) error {
	return fmt.Errorf("%w: the idempotency keys of partition %d are being read from its log", topology.ErrUnavailable, t.log.Partition)
}

// restartScan abandons a scan that hit a gap. The window was located from local data, and the
// missing records may extend it downward.
func (d *Keys) restartScan(log topology.LogID, s *keyScan, at topology.Offset) error {
	s.begun = false
	return fmt.Errorf("%w: the idempotency keys of partition %d from offset %d on are being fetched from another broker", topology.ErrUnavailable, log.Partition, at)
}

type foundKey struct {
	key   Digest
	entry Entry
}

// read continues a scan until it completes, ctx ends or LoadWait expires.
func (d *Keys) read(ctx context.Context, t *keyTable, epoch int, s *keyScan, full bool, least topology.Offset) error {
	log := t.log
	if !s.begun {
		if err := d.begin(log, s, full, least); err != nil {
			return fmt.Errorf("%w: the idempotency keys of partition %d could not be read: %w", topology.ErrUnavailable, log.Partition, err)
		}
		d.loads.Inc()
	}
	var found []foundKey
	var buf []byte
	var decoder recordbatch.Decoder
	until := time.Now().Add(d.cfg.LoadWait)
	for s.next < s.to && ctx.Err() == nil && time.Now().Before(until) {
		if next := skipLost(d.cfg.Logs, log, s.next); next > s.next {
			s.next = next
			continue
		}
		info := d.cfg.Logs.Info(log)
		if s.next < info.Start { // removed by retention
			s.next = info.Start
			continue
		}
		if s.next >= info.HighWatermark {
			if begin, err := beginOf(d.cfg.Logs, log); err != nil || max(info.End, s.next) < begin {
				return d.restartScan(log, s, info.End)
			}
			return nil // the rest is not known to be on a quorum yet
		}
		if err := d.checkScan(t, epoch); err != nil {
			return err
		}
		var res data.ReadResult
		var err error
		if res, buf, err = d.cfg.Logs.Read(log, s.next, scanBytes, buf); err != nil {
			return fmt.Errorf("%w: the idempotency keys of partition %d could not be read: %w", topology.ErrUnavailable, log.Partition, err)
		}
		if len(res.Missing) > 0 {
			return d.restartScan(log, s, res.Missing[0].From)
		}
		found = found[:0]
		for i := range res.Batches {
			c := &res.Batches[i]
			if c.Header.Idempotent() {
				found = s.collect(found, c, &decoder, d.budget != nil)
			}
		}
		d.restore(t, epoch, found)
		if res.Next <= s.next {
			return fmt.Errorf("%w: the log of partition %d has a gap at offset %d", topology.ErrUnavailable, log.Partition, s.next)
		}
		s.next = res.Next
	}
	if s.next < s.to {
		return nil
	}
	// A gap may have been filled since the scan began, extending the window.
	from, err := d.cfg.Logs.OffsetForTime(log, d.cfg.Now().Add(-d.scanWindow))
	if err != nil {
		return fmt.Errorf("%w: the idempotency keys of partition %d could not be read: %w", topology.ErrUnavailable, log.Partition, err)
	}
	if from < s.window {
		return d.restartScan(log, s, from)
	}
	return nil
}

// begin sets the offsets to scan: the window, limited to earlier incarnations' writes unless full
// is set.
func (d *Keys) begin(log topology.LogID, s *keyScan, full bool, least topology.Offset) error {
	led, err := beginOf(d.cfg.Logs, log)
	if err != nil {
		return err
	}
	info := d.cfg.Logs.Info(log)
	s.partial = map[Digest]Entry{}
	end := max(info.End, least, led)
	s.next, s.to = end, end
	if end <= info.Start {
		s.begun = true
		return nil
	}
	from, err := d.cfg.Logs.OffsetForTime(log, d.cfg.Now().Add(-d.scanWindow))
	if err != nil {
		return err
	}
	if !full {
		if s.to, err = d.cfg.Logs.OffsetForTime(log, d.started.Add(ClockSlack)); err != nil {
			return err
		}
		s.to = max(min(s.to, info.End), least)
	}
	s.next, s.window = max(tailFrom(from, end), info.Start), from
	s.begun = true
	return nil
}

// collect gathers the ordinary or the shared marks of one batch. A request counts once all its
// records have been seen consecutively.
func (s *keyScan) collect(found []foundKey, c *data.Batch, decoder *recordbatch.Decoder, shared bool) []foundKey {
	records, err := decoder.Decode(c.Bytes)
	if err != nil {
		return found // the store reports corrupt batches
	}
	for i := range records {
		r := &records[i]
		value, ok := r.Hidden(markHeader)
		if !ok {
			continue
		}
		p, ok := parseMark(value)
		if !ok || p.shared != shared {
			continue
		}
		offset := c.Header.BaseOffset + topology.Offset(i)
		here := min(len(records)-i, p.total-p.index)
		e := s.partial[p.key]
		if p.index == 0 {
			e = Entry{request: p.request, Base: offset, Version: c.Header.Version, Time: p.time, owner: p.owner}
		} else if e.records != p.index || e.Base+topology.Offset(p.index) != offset || e.request != p.request {
			delete(s.partial, p.key)
			continue
		}
		e.records += here
		if e.records < p.total {
			s.partial[p.key] = e
			continue
		}
		delete(s.partial, p.key)
		found = append(found, foundKey{p.key, e})
	}
	return found
}
