package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// An audit is due every auditIntervals cuts, and at least every maxAuditPeriod. Audits that need
	// more than auditRequests listings are spaced out further: to one a second by default.
	auditIntervals = 10
	maxAuditPeriod = 5 * time.Minute
	auditRequests  = 300
	pageTimeout    = time.Minute
)

// An auditor checks that the store still has everything behind the newest cut (A20). Each cut inherits
// most of its objects, so a loss would otherwise spoil all later cuts unnoticed.
//
// It runs on the driver and scans the store itself. Having each leader list its logs again would cost
// a request per partition, and would trust the leaders to have the right store.
type auditor struct {
	cfg     *Config
	status  *status
	wake    chan struct{}
	cutSoon func()
	running chan struct{} // a lock that is held during an audit

	mu         sync.Mutex // guards the rest
	newest     *taken     // nil unless this broker is the driver and has taken a cut
	audited    *taken
	problem    error     // of the last audit
	repairs    repairs   // that no cut has passed on yet
	epoch      int64     // of the claim, at the last audit
	validUntil time.Time // later cuts do not count without another audit
	notBefore  time.Time // the earliest that the budget allows the next audit
	dueAt      time.Time
}

// taken is a cut that this broker has written.
type taken struct {
	*cut.Cut
	info  cut.Info
	began time.Time // by Config.Uptime
}

// repairs is what the next cut must do about a loss.
type repairs struct {
	packs   bool // have no parent
	objects []missingOffset
}

// missingOffset is the highest offset of a log that a cut needs and no object holds.
type missingOffset struct {
	topology.LogID
	Offset topology.Offset `json:"offset"`
}

// damage is the result of an audit.
type damage struct {
	repairs
	logs  map[topology.LogID]bool
	first string // describes one of them
}

// offer takes a new cut, or nil if this broker is no longer the driver. It reports whether a recent
// audit vouches for the cut. If not, the error says why, unless the audit has yet to run.
func (a *auditor) offer(t *taken) (vouched bool, _ error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.newest = t; t == nil {
		a.validUntil, a.problem, a.repairs = time.Time{}, nil, repairs{}
	}
	wait.Signal(a.wake)
	return a.valid(), a.problem
}

func (a *auditor) valid() bool {
	return time.Now().Before(a.validUntil) && a.epoch == a.cfg.Claim.Epoch()
}

// takeRepairs returns the pending repairs once. If the cut fails, the next audit repeats them.
func (a *auditor) takeRepairs() (r repairs) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r, a.repairs = a.repairs, repairs{}
	return r
}

// run audits periodically, and each new cut while the last audit does not vouch for it.
func (a *auditor) run(ctx context.Context) {
	for {
		a.mu.Lock()
		next, idle := a.dueAt, a.newest == nil
		if !a.valid() && a.newest != a.audited {
			next = a.notBefore
		}
		a.mu.Unlock()
		if idle {
			next = time.Now().Add(maxAuditPeriod)
		}
		if !time.Now().Before(next) {
			_ = a.audit(ctx) // it reports the result
		}
		if !sleepUntil(ctx, next, a.wake) {
			return
		}
	}
}

// audit checks the newest cut and publishes the result. It returns nil if the cut can be restored.
func (a *auditor) audit(ctx context.Context) error {
	a.running <- struct{}{}
	defer func() { <-a.running }()
	a.mu.Lock()
	t := a.newest
	a.mu.Unlock()
	if t == nil {
		return topology.ErrNotLeader
	}
	began, epoch, s := time.Now(), a.cfg.Claim.Epoch(), &scanner{store: a.cfg.Store}
	var d damage
	err := archive.Owned(ctx, a.cfg.Claim, func() (err error) {
		d, err = findDamage(ctx, s, t)
		return err
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	problem := err
	if err != nil {
		problem = fmt.Errorf("cannot check the objects of the newest cut: %w", err)
	} else if d.first != "" {
		problem = fmt.Errorf("the newest cut cannot be restored: %s", d.first)
	}
	period, now := min(auditIntervals*a.cfg.Interval, maxAuditPeriod), time.Now()
	pause := time.Duration(s.requests) * period / auditRequests

	a.mu.Lock()
	if a.newest == nil { // another driver may find damage that this result would later hide
		a.mu.Unlock()
		return topology.ErrNotLeader
	}
	wasValid, before := a.valid(), a.problem
	a.audited, a.problem, a.notBefore, a.dueAt = t, problem, now.Add(pause), now.Add(max(pause, period))
	switch {
	case err != nil: // the last result stands until it is too old
		a.dueAt = now.Add(max(pause, period/auditIntervals))
	case problem == nil:
		a.epoch, a.validUntil = epoch, a.dueAt.Add(max(period, 2*now.Sub(began)))
	default:
		a.repairs, a.validUntil = d.repairs, time.Time{}
	}
	a.mu.Unlock()

	switch {
	case err != nil:
		a.status.warnings.Warn().Err(err).Msg("failed to check the newest backup cut; retrying")
	case problem == nil:
		if a.status.vouch(t); before != nil && a.status.get().Error == before.Error() {
			a.status.attempted(time.Time{}, "")
		}
	default:
		if a.status.damaged(max(1, len(d.logs)), d.first); wasValid {
			a.cutSoon()
		}
	}
	a.status.publish(ctx)
	return problem
}

// findDamage lists the keys that a cut needs, in ascending order.
func findDamage(ctx context.Context, s *scanner, t *taken) (d damage, _ error) {
	d.logs = map[topology.LogID]bool{}
	report := func(log topology.LogID, format string, args ...any) {
		if d.logs[log] = true; d.first == "" {
			d.first = partitionName(t.Cut, log) + ": " + fmt.Sprintf(format, args...)
		}
	}
	archived := map[string]cut.Log{}
	for _, l := range t.Logs {
		if l.Start < l.Archived {
			archived[archive.LogPrefix(l.LogID)] = l
		}
	}
	s.begin("topics/")
	for _, prefix := range slices.Sorted(maps.Keys(archived)) {
		stored, err := s.under(ctx, prefix)
		if err != nil {
			return d, err
		}
		l := archived[prefix]
		if first, last, found := archive.ParseListing(l.LogID, stored).Missing(l.Base, l.Start, l.Archived); found {
			d.objects = append(d.objects, missingOffset{l.LogID, last})
			report(l.LogID, "objects under %s are missing between offsets %d and %d", prefix, first, last)
		}
	}

	packs, sizes := cut.PacksPrefix(t.Cluster), map[string]int64{}
	s.begin(packs)
	for _, name := range slices.Sorted(maps.Keys(t.Packs())) {
		size, err := s.size(ctx, packs+name)
		if sizes[name] = size; err != nil {
			return d, err
		}
	}
	for _, l := range t.Logs {
		for _, e := range l.Extents {
			if sizes[e.Pack] < e.Pos+e.Size {
				d.packs = true
				report(l.LogID, "%s is missing or truncated", packs+e.Pack)
			}
		}
	}

	s.begin(t.info.Key)
	size, err := s.size(ctx, t.info.Key)
	if size != t.info.Bytes && d.first == "" {
		d.first = t.info.Key + " is missing or truncated"
	}
	return d, err
}

func partitionName(c *cut.Cut, log topology.LogID) string {
	for _, t := range c.Document.Topics {
		if t.ID == log.Topic.String() {
			return fmt.Sprintf("%s/%d", t.Name, log.Partition)
		}
	}
	return log.String()
}

// A scanner looks up ascending keys with few requests: it reads pages that span many lookups, and
// skips the keys between two lookups that are further apart.
type scanner struct {
	store    objectstore.Store
	requests int

	prefix string
	page   []objectstore.Object // the unread rest
	after  string               // the last key of page
	more   bool
}

func (s *scanner) begin(prefix string) { s.prefix, s.page, s.after, s.more = prefix, nil, "", true }

// seek returns the first object whose key is greater than after, or nil.
func (s *scanner) seek(ctx context.Context, after string) (_ *objectstore.Object, err error) {
	for {
		for ; len(s.page) > 0; s.page = s.page[1:] {
			if s.page[0].Key > after {
				return &s.page[0], nil
			}
		}
		if !s.more {
			return nil, nil
		}
		request, cancel := context.WithTimeout(ctx, pageTimeout)
		s.page, s.more, err = s.store.ListPage(request, s.prefix, max(s.after, after))
		cancel()
		if s.requests++; err != nil {
			return nil, err
		} else if len(s.page) > 0 {
			s.after = s.page[len(s.page)-1].Key
		}
	}
}

// under returns the objects whose keys extend a prefix.
func (s *scanner) under(ctx context.Context, prefix string) (objects []objectstore.Object, _ error) {
	for after := prefix; ; {
		o, err := s.seek(ctx, after)
		if o == nil || !strings.HasPrefix(o.Key, prefix) {
			return objects, err
		}
		objects, after = append(objects, *o), o.Key
	}
}

// size returns the size of an object, or 0 if it is missing.
func (s *scanner) size(ctx context.Context, key string) (int64, error) {
	for after := key[:len(key)-1]; ; {
		o, err := s.seek(ctx, after)
		if o == nil || o.Key > key {
			return 0, err
		} else if after = o.Key; o.Key == key {
			return o.Size, nil
		}
	}
}

// sleepUntil waits for a time or a notification. It returns false if ctx ends first.
func sleepUntil(ctx context.Context, t time.Time, wake <-chan struct{}) bool {
	limited, cancel := context.WithDeadline(ctx, t)
	defer cancel()
	select {
	case <-wake:
	case <-limited.Done():
	}
	return ctx.Err() == nil
}
