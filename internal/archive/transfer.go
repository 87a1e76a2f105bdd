package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// maxUnarchivedAge is when a slowly written log is uploaded. Until then, backups pack its records.
	maxUnarchivedAge = 24 * time.Hour

	// An upload below smallBytes that eviction or compaction asks for is rationed per broker, because
	// requests cost more than the disk space that it would free.
	smallBytes    = 1 << 20
	smallInterval = 30 * time.Second
	smallBurst    = 2048
)

// errDiverged means that the archive holds other records than the log does at the same offsets (A8).
var errDiverged = errors.New("the archive has a different history than the log; archiving and eviction of this partition have stopped")

// measure updates the estimate of a log's unarchived part. It reads the log only if that part has a
// new beginning, or if the local copy has shrunk.
func (a *Archiver) measure(l *ledLog, info data.LogInfo) {
	l.mu.Lock()
	l.follow(info.Start)
	b, end, listed, compacted := l.backlog, l.end, l.listed, l.settings.Compacted
	l.mu.Unlock()
	var compaction topology.Compaction
	if compacted {
		if start, local := a.bounds(l.id); start == local {
			compaction = a.cfg.Logs.Compaction(l.id)
		}
	}
	switch {
	case !listed || end >= info.HighWatermark:
		b = backlog{}
	case b.from != end || b.since.IsZero() || info.Bytes < b.logBytes:
		b.bytes, b.since, _ = a.cfg.Logs.Backlog(l.id, end) // zero until the local copy is readable there
	default:
		b.bytes += info.Bytes - b.logBytes
	}
	b.from, b.logBytes = end, info.Bytes
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.compaction = compaction; l.end == end {
		l.backlog = b
	}
}

// A transfer is the next request, or series of requests, that a log needs.
type transfer struct {
	log       *ledLog
	operation string // the label of its errors
	run       func(context.Context, *ledLog) error
	rationed  bool      // by Archiver.small
	since     time.Time // the oldest goes first
}

// nextTransfer returns what a log needs from the store now, if anything.
func (a *Archiver) nextTransfer(l *ledLog, now time.Time) (_ transfer, ok bool) {
	info := a.cfg.Logs.Info(l.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	t, pending := transfer{log: l}, l.backlog
	awaited := max(l.evictTo, l.horizon) > l.end
	upload := pending.bytes >= a.cfg.UploadBytes || awaited && pending.bytes >= smallBytes ||
		l.listed && min(l.repairTo, info.HighWatermark) > l.end ||
		!pending.since.IsZero() && now.Sub(pending.since) > maxUnarchivedAge
	if unknown := !l.listed && info.HighWatermark > 0; !upload && !unknown {
		l.due = time.Time{}
	} else if l.due.IsZero() {
		l.due = now
	}
	switch {
	case l.busy || now.Before(l.retryAt):
		return t, false
	case !l.listed || l.stale || l.diverged || l.partial != nil:
		if t.operation, t.run = "list", a.list; !l.settings.Tiered {
			t.since = now // consumers may be waiting for the others
		}
		return t, info.HighWatermark > 0
	case min(l.confirmTo(), l.end) > max(l.confirmed, info.Start) && (l.confirmTo() <= l.end || l.confirmed <= info.Start):
		t.operation, t.run = "list", a.confirm
	case l.needsBase():
		t.operation, t.run = "upload", a.uploadBase
	case upload || awaited:
		t.operation, t.run, t.rationed, t.since = "upload", a.uploadTail, !upload, cmp.Or(pending.since, now)
	case l.hasOutgrown(info.Bytes, a.cfg.UploadBytes) && (l.buildsBase > 0 || now.After(l.cleanAt)):
		t.operation, t.run, t.since = "upload", a.uploadBase, now
	case now.After(l.cleanAt):
		t.operation, t.run, t.since = "delete", a.clean, now
	default: // what failed is no longer needed, so no success will end its failures
		l.forgetFailures()
	}
	return t, t.run != nil
}

// runTransfers starts the transfers of all logs, one at a time for each, until ctx ends.
func (a *Archiver) runTransfers(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, concurrentLogs+cap(a.encoders.inUse))
	for {
		select {
		case <-a.wake:
		case <-ctx.Done():
			return
		}
		var due []transfer
		var trouble *error
		now := time.Now()
		for _, l := range a.ledLogs() {
			if t, ok := a.nextTransfer(l, now); ok {
				due = append(due, t)
			}
			if err := l.lastingFailure(); err != nil {
				trouble = &err
			}
		}
		a.trouble.Store(trouble)
		slices.SortFunc(due, func(a, b transfer) int { return a.since.Compare(b.since) })
		for _, t := range due {
			if t.rationed && !a.small.AllowN(now, 1) {
				continue
			}
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return
			}
			t.log.mu.Lock()
			t.log.busy = true
			t.log.mu.Unlock()
			running.Go(func() {
				defer func() { <-slots }()
				a.execute(ctx, t)
			})
		}
	}
}

// errNoProgress means that a transfer has nothing to do yet, as behind an open transaction.
var errNoProgress = errors.New("nothing to transfer yet")

func (a *Archiver) execute(ctx context.Context, t transfer) {
	l, err, began := t.log, errNoProgress, time.Now()
	if a.lookup(l.id) == l {
		bounded, cancel := context.WithTimeout(ctx, requestTimeout)
		err = t.run(bounded, l)
		cancel()
	}
	a.measure(l, a.cfg.Logs.Info(l.id))
	l.mu.Lock()
	l.busy = false
	more := l.backlog.bytes >= a.cfg.UploadBytes || max(l.confirmTo(), l.evictTo) > l.confirmed && t.operation == "upload" ||
		l.buildsBase > 0
	switch {
	case err == nil && t.operation == "list" && l.failedUploads > 0: // they would never count as lasting
	case err == nil:
		l.forgetFailures()
	case err == errNoProgress && !t.rationed:
		l.retryAt, err, more = time.Now().Add(stepInterval), nil, false
	default:
		l.outage.add(began, err)
		l.retryAt, l.failures = time.Now().Add(min(stepInterval<<min(l.failures, 5), maxRetryDelay)), l.failures+1
	}
	failedAt := l.outage.since
	if l.deletions.lasting != nil {
		failedAt = l.deletions.since
	}
	l.mu.Unlock()
	if err == nil && more {
		a.wakeTransfers()
	} else if err != nil && err != errNoProgress {
		a.report(ctx, t.operation, l.id, err, failedAt)
	}
}

// list loads the objects of a log (A2), or continues to.
func (a *Archiver) list(ctx context.Context, l *ledLog) error {
	l.mu.Lock()
	if l.partial == nil {
		l.partial, l.stale, l.confirmed = new(partialListing), false, 0
	}
	p := l.partial
	l.mu.Unlock()
	for before, more := p.after, true; more; {
		page, next, err := a.cfg.Store.ListPage(ctx, LogPrefix(l.id), p.after)
		if err != nil && ctx.Err() != nil && p.after != before {
			return errNoProgress // it is merely long
		} else if err != nil {
			return err
		}
		if more = next; len(page) > 0 {
			p.objects, p.after = append(p.objects, ParseListing(l.id, page)...), page[len(page)-1].Key
		}
	}
	listing := p.objects
	slices.SortFunc(listing, compareObjects)
	err := a.compare(ctx, l.id, listing.of(0))
	if err != nil && !errors.Is(err, errDiverged) {
		return err
	}
	start, local := a.bounds(l.id)
	l.mu.Lock()
	first := err != nil && !l.diverged
	if l.repairTo = max(l.repairTo, l.end, listing.of(0).end()); err != nil || l.diverged {
		l.repairTo = 0 // those offsets belong to another history
	}
	l.partial, l.diverged = nil, err != nil
	l.setListing(listing, start, local)
	l.mu.Unlock()
	if first {
		a.cfg.Logger.Error().Err(err).Stringer("log", l.id).Msg("archive does not match the log")
	}
	a.cfg.Arrived(l.id)
	return err
}

// compare checks that the archive's last batch is the log's, as far as the log can tell (A8).
func (a *Archiver) compare(ctx context.Context, log topology.LogID, objects Listing) error {
	if len(objects) == 0 {
		return nil
	}
	last, info := slices.MaxFunc(objects, func(a, b Object) int { return cmp.Compare(a.Next, b.Next) }), a.cfg.Logs.Info(log)
	if last.Next > info.HighWatermark {
		// A deposed leader sees the uploads of its successor.
		if err := a.cfg.Logs.ConfirmStart(ctx, log, info.Start); err != nil {
			return err
		}
		return fmt.Errorf("%w: the log ends at offset %d, but %s exists", errDiverged, info.HighWatermark, last.Key(log))
	}
	if last.Next <= info.Start || last.CRC == 0 {
		return nil
	}
	r, _, err := a.cfg.Logs.ReadRange(ctx, log, last.Next-1, info.HighWatermark, 1, nil)
	if err != nil || len(r.Batches) == 0 {
		return err
	}
	h := r.Batches[0].Header
	if h.Records > 0 && (h.Next() != last.Next || h.CRC != last.CRC) && last.Next > a.cfg.Logs.Compaction(log).Target {
		return fmt.Errorf("%w: offset %d differs from %s", errDiverged, last.Next-1, last.Key(log))
	}
	return nil
}

// confirm checks that the store still has the objects that an eviction relies on (A4). It lists only
// the keys that share their first characters, because a long log has many pages of them.
func (a *Archiver) confirm(ctx context.Context, l *ledLog) error {
	_, local := a.bounds(l.id)
	l.mu.Lock()
	to := min(l.confirmTo(), l.end)
	needed := l.cover[l.search(local):min(l.search(max(local, to-1))+1, len(l.cover))]
	l.mu.Unlock()
	if len(needed) == 0 || to <= local { // the next object may then lie beyond a hole
		return errNoProgress
	}
	prefix, last := needed[0].Key(l.id), needed[len(needed)-1].Key(l.id)
	for len(prefix) > len(last) || prefix != last[:len(prefix)] {
		prefix = prefix[:len(prefix)-1]
	}
	var stored []objectstore.Object
	err := Owned(ctx, a.cfg.Claim, func() (err error) {
		stored, err = a.cfg.Store.List(ctx, prefix)
		return err
	})
	if err != nil {
		return err
	}
	sizes := map[string]int64{}
	for _, s := range stored {
		sizes[s.Key] = s.Size
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range needed {
		if sizes[o.Key(l.id)] != o.Size {
			l.stale = true
			return fmt.Errorf("the store has lost or changed %s", o.Key(l.id))
		}
	}
	l.confirmed = needed[len(needed)-1].Next
	return nil
}
