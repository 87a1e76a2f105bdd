package dedup

import (
	"context"
	"fmt"
	"math"
	"sort"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
)

// keyScan is the progress of loading a log's keys. It resumes after an attempt times out.
type keyScan struct {
	begun    bool
	next, to topology.Offset
	decided  topology.Offset  // end of the previous leaders' writes, which are committed
	saved    []foundKey       // keys of the snapshot that are not restored yet
	partial  map[Digest]Entry // requests whose records are only partly read
}

const (
	scanBytes   = 1 << 20 // bytes per read
	restoreKeys = 1024    // keys of a snapshot that are restored between two checks of the capacity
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
	t.floor = max(t.floor, scan.to)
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
	t.index.prune(now)
}

func (d *Keys) notLoaded(t *keyTable) error {
	return fmt.Errorf("%w: the idempotency keys of partition %d are being read from its log", topology.ErrUnavailable, t.log.Partition)
}

func unreadableKeys(log topology.LogID, err error) error {
	return fmt.Errorf("%w: the idempotency keys of partition %d could not be read: %w", topology.ErrUnavailable, log.Partition, err)
}

type foundKey struct {
	key   Digest
	entry Entry
}

// read continues a scan until it completes, ctx ends or LoadWait expires.
func (d *Keys) read(ctx context.Context, t *keyTable, epoch int, s *keyScan, full bool, least topology.Offset) error {
	log := t.log
	if !s.begun {
		if err := d.begin(ctx, log, s, full, least); err != nil {
			return unreadableKeys(log, err)
		}
		d.loads.Inc()
	}
	var found []foundKey
	var buf []byte
	var decoder recordbatch.Decoder
	until := time.Now().Add(d.cfg.LoadWait)
	for s.next < s.to && ctx.Err() == nil && time.Now().Before(until) {
		if err := d.restoreSaved(t, epoch, s, s.next); err != nil {
			return err
		}
		info := d.cfg.Logs.Info(log)
		if s.next < info.Start { // removed by retention
			s.next = info.Start
			continue
		}
		keyed := d.cfg.Logs.SkipUnkeyed(ctx, log, s.next, s.to)
		if keyed > s.next {
			s.next = keyed
			continue
		}
		committed := max(info.HighWatermark, s.decided)
		if s.next >= committed {
			return nil // the rest is not known to be on a quorum yet
		}
		if err := d.checkScan(t, epoch); err != nil {
			return err
		}
		res, grown, err := anycopy.Read(ctx, d.cfg.Logs, log, s.next, committed, scanBytes, buf)
		if err != nil {
			return unreadableKeys(log, err)
		}
		buf = grown
		found = found[:0]
		for i := range res.Batches {
			c := &res.Batches[i]
			if c.Header.Idempotent() {
				found = s.collect(found, c, &decoder, d.budget != nil)
			}
		}
		d.restore(t, epoch, found)
		s.next = res.Next
	}
	if s.next < s.to {
		return nil
	}
	return d.restoreSaved(t, epoch, s, math.MaxInt64)
}

// restoreSaved restores the keys of the snapshot that lie below an offset. A scan that overlaps the
// snapshot thus merges the two, oldest first.
func (d *Keys) restoreSaved(t *keyTable, epoch int, s *keyScan, below topology.Offset) error {
	left := sort.Search(len(s.saved), func(i int) bool { return s.saved[i].entry.Base >= below })
	for left > 0 {
		if err := d.checkScan(t, epoch); err != nil {
			return err
		}
		n := min(left, restoreKeys)
		d.restore(t, epoch, s.saved[:n])
		s.saved = s.saved[n:]
		left -= n
	}
	return nil
}

// begin sets the offsets to scan: the window, limited to earlier incarnations' writes unless full
// is set.
func (d *Keys) begin(ctx context.Context, log topology.LogID, s *keyScan, full bool, least topology.Offset) error {
	led, err := beginOf(d.cfg.Logs, log)
	if err != nil {
		return err
	}
	info := d.cfg.Logs.Info(log)
	s.partial = map[Digest]Entry{}
	s.decided = led
	end := max(info.End, least, led)
	s.next, s.to = end, end
	if end == 0 {
		s.begun = true
		return nil
	}
	if end <= info.Start {
		err := d.useSnapshot(ctx, log, s, end)
		s.begun = err == nil
		return err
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
	// A batch can be slightly older than the keys that joined it, so the preceding one is read too.
	s.next = max(min(from, end)-1, info.Start)
	mayLackKeys := info.Start > 0 && from <= info.Start
	if mayLackKeys || from < s.to {
		err := d.useSnapshot(ctx, log, s, end)
		if err != nil && mayLackKeys { // otherwise the log has the same keys
			return err
		}
	}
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
