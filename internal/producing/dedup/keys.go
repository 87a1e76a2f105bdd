package dedup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// KeysConfig configures Keys. Logs is required.
type KeysConfig struct {
	Logs        LogReader
	Window      time.Duration // how long a key is remembered; default 10m
	MemoryBytes int64         // for the keys of all logs; default 32 MiB
	LoadWait    time.Duration // wait for a partition's keys to load; default 10s

	Now        func() time.Time
	Registerer prometheus.Registerer

	Shared bool // other brokers write to the logs too
}

func (c *KeysConfig) setDefaults() {
	c.Window = cmp.Or(c.Window, 10*time.Minute)
	c.MemoryBytes = cmp.Or(c.MemoryBytes, 32<<20)
	c.LoadWait = cmp.Or(c.LoadWait, 10*time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
}

// Keys remembers idempotency keys per log. It rebuilds its state from a snapshot and hidden record
// headers after a restart, a leader change or a write with an unknown outcome. It is safe for
// concurrent use.
//
// One Keys holds either ordinary keys (NewKeys) or shared keys (NewSharedKeys).
type Keys struct {
	cfg        KeysConfig
	started    time.Time     // start of this incarnation
	scanWindow time.Duration // age of the oldest batch that a load reads
	newIndex   func() keyIndex
	budget     *sharedBudget // nil for ordinary keys
	loads      prometheus.Counter

	mu       sync.Mutex
	tables   map[topology.LogID]*keyTable // under mu
	prunedAt time.Time                    // under mu: last call of pruneAll
}

// keyIndex stores the entries of one log, and decides which of them to keep. Keys.mu guards it.
type keyIndex interface {
	// get returns the latest entry of a key, which may have expired.
	get(key Digest) (Entry, bool)
	// add stores the entry of a write that this broker made.
	add(key Digest, e Entry)
	// restore stores an entry that was read from the log.
	restore(key Digest, e Entry, now time.Time)
	// checkCapacity returns topology.ErrBusy if no more entries may be restored now.
	checkCapacity() error
	// prune drops expired entries.
	prune(now time.Time)
	// truncate drops the entries that have a record at or above end. It returns false if the index
	// must be reloaded instead.
	truncate(end topology.Offset) bool
	// all yields every entry, in any order.
	all() iter.Seq2[Digest, Entry]
	// toSave yields up to limit entries for a snapshot. It returns false if it has more and may omit none.
	toSave(limit int) (iter.Seq2[Digest, Entry], bool)
	clear()
	len() int
}

// keyTable holds the keys of one log. Keys.mu guards it.
type keyTable struct {
	log         topology.LogID
	index       keyIndex
	pending     map[Digest]*Claim
	late        []foundKey // writes that ended while the table was not loaded
	loaded      bool
	loading     chan struct{} // closed when the current load stops; nil if there is none
	scan        keyScan
	epoch       int              // incremented on each invalidation
	version     topology.Version // the generation for which the table is valid
	assignedEnd topology.Offset  // end of the last idempotent batch that was assigned offsets here
	assignedIn  topology.Version // generation of that batch
	floor       topology.Offset  // a new claim is written at this offset or later
	rescan      bool             // load the entire window, including this incarnation's writes
	lastUsed    time.Time
}

type Entry struct {
	request Digest
	owner   uint32
	Base    topology.Offset // of the first record
	records int
	Version topology.Version
	Time    int64 // arrival of the request, in ms
}

// Claim reserves a key for a write in progress. Its owner must call either Resolve or Abandon.
type Claim struct {
	d       *Keys
	table   *keyTable
	mark    *Mark
	records int
	floor   topology.Offset // at most the offset of its first record
	lease   fair.Lease      // see Reserve
	done    chan struct{}
}

func newKeys(cfg KeysConfig) *Keys {
	cfg.setDefaults()
	return &Keys{cfg: cfg, started: cfg.Now(), scanWindow: cfg.Window, tables: map[topology.LogID]*keyTable{}}
}

// NewKeys returns a Keys for ordinary keys. It forgets some early when its memory is full (keys_budget.go).
func NewKeys(cfg KeysConfig) *Keys {
	d := newKeys(cfg)
	with := metric.With(cfg.Registerer)
	d.loads = with.Counter("skein_produce_idempotency_loads_total", "Times the idempotency keys of a partition were read from its log.")
	with.GaugeFunc("skein_produce_idempotency_keys", "Idempotency keys held in memory.", func() float64 {
		keys, _ := d.Len()
		return float64(keys)
	})
	limit := int(d.cfg.MemoryBytes / keyBytes)
	budget := &keyBudget{
		limit: limit, window: d.cfg.Window, now: d.cfg.Now,
		store: newKeyStore(limit), queues: map[*keyQueue]struct{}{}, arrivals: map[int64]int{},
	}
	budget.forgotten = with.Counter("skein_produce_idempotency_keys_forgotten_total", "Idempotency keys evicted from memory before their window ended.")
	// The pool's metrics count only recent keys, because a busy broker is always full of older ones.
	budget.forgottenRecent = fair.RegisterMetrics(cfg.Registerer, "idempotency_keys", int64(limit), func() int64 {
		d.mu.Lock()
		defer d.mu.Unlock()
		return budget.recent()
	})
	d.newIndex = budget.newIndex
	return d
}

// Window returns how long a key is remembered.
func (d *Keys) Window() time.Duration { return d.cfg.Window }

// Claim looks up a request that has the given number of records in log, which this broker leads in
// generation version. It returns either the entry of an earlier attempt or a claim that the caller
// owns. It calls await to wait for an attempt in progress.
//
// It fails with core.ErrKeyReused, with topology.ErrUnavailable if the keys do not load in time, with
// topology.ErrBusy if they do not fit into memory yet, or with the error of await.
func (d *Keys) Claim(ctx context.Context, log topology.LogID, version topology.Version, mark *Mark, records int,
	await func(done <-chan struct{}) error) (*Entry, *Claim, error) {
	for {
		t, err := d.lockLoaded(ctx, log, version)
		if err != nil {
			return nil, nil, err
		}
		t.index.prune(d.cfg.Now())
		if e, ok := t.index.get(mark.Key); ok && e.Time >= d.oldest() && e.Base >= mark.Floor {
			d.mu.Unlock()
			if e.request != mark.Request || e.records != records {
				return nil, nil, core.ErrKeyReused
			}
			return &e, nil, nil
		}
		p := t.pending[mark.Key]
		if p == nil {
			p = &Claim{d: d, table: t, mark: mark, records: records, floor: t.floor, done: make(chan struct{})}
			t.pending[mark.Key] = p
			d.mu.Unlock()
			return nil, p, nil
		}
		same := p.mark.Request == mark.Request
		d.mu.Unlock()
		if !same {
			return nil, nil, core.ErrKeyReused
		}
		if err := await(p.done); err != nil {
			return nil, nil, fmt.Errorf("the same request is still in progress: %w", err)
		}
	}
}

// lockLoaded returns the table of a log once it is loaded for a generation. It holds d.mu unless it fails.
func (d *Keys) lockLoaded(ctx context.Context, log topology.LogID, version topology.Version) (*keyTable, error) {
	for {
		d.mu.Lock()
		t := d.table(log)
		if t.version != version {
			if t.version != 0 {
				d.invalidate(t) // another broker may have led in between
			}
			t.version = version
		}
		if t.loaded {
			return t, nil
		}
		if err := d.load(ctx, t); err != nil { // releases d.mu
			return nil, err
		}
	}
}

// table returns the table of a log, and creates it if necessary. d.mu must be held.
func (d *Keys) table(log topology.LogID) *keyTable {
	t := d.tables[log]
	if t == nil {
		t = &keyTable{log: log, index: d.newIndex(), pending: map[Digest]*Claim{}, rescan: d.cfg.Shared}
		d.tables[log] = t
	}
	t.lastUsed = d.cfg.Now()
	return t
}

// Reserve takes the memory for a shared key before its record is written. If the owner has used its
// share, it fails with topology.ErrBusy, and the caller must abandon the claim. An ordinary key needs
// no reservation.
func (p *Claim) Reserve() error {
	d := p.d
	if d.budget == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	account := accountOf(p.mark.Owner)
	mayHaveExpired := d.cfg.Now().Sub(d.prunedAt).Abs() >= pruneInterval
	if mayHaveExpired && !d.budget.pool.Allows(account, 1) {
		d.pruneAll() // idle partitions are otherwise pruned only by Sweep
	}
	p.lease = d.budget.pool.Lease(account)
	return p.lease.Grow(1)
}

// pruneInterval limits how often the writes repeat a search for expired keys.
const pruneInterval = time.Second

// Abandon releases a claim whose records will never be written.
func (p *Claim) Abandon() {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	p.end()
}

// end removes the claim and wakes its waiters. d.mu must be held.
func (p *Claim) end() {
	p.lease.Release()
	delete(p.table.pending, p.mark.Key)
	close(p.done)
}

// Resolve records the outcome of the write. Only the log can settle an unknown outcome, so that
// invalidates the table.
func (p *Claim) Resolve(base topology.Offset, version topology.Version, err error) {
	d := p.d
	d.mu.Lock()
	defer d.mu.Unlock()
	defer p.end()
	switch {
	case err == nil:
		e := Entry{request: p.mark.Request, owner: p.mark.Owner, Base: base, records: p.records, Version: version, Time: p.mark.Time}
		if !p.table.loaded { // the index takes its entries oldest first
			p.table.late = append(p.table.late, foundKey{p.mark.Key, e})
			return
		}
		p.table.index.add(p.mark.Key, e)
		p.table.index.prune(d.cfg.Now())
	case errors.Is(err, topology.ErrOutcomeUnknown):
		d.invalidate(p.table)
	}
}

// invalidate empties t so that it is reloaded. d.mu must be held.
func (d *Keys) invalidate(t *keyTable) {
	t.index.clear()
	t.late = nil
	t.loaded = false
	t.floor = 0
	t.rescan = true
	t.epoch++
	t.scan = keyScan{}
}

// Truncate forgets the requests that extend beyond the new end of a log.
func (d *Keys) Truncate(log topology.LogID, end topology.Offset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.tables[log]
	if t == nil {
		return
	}
	t.floor = min(t.floor, end)
	truncated := t.index.truncate(end)
	if !truncated || t.loading != nil || !t.loaded {
		d.invalidate(t)
	}
}

// Appended records the end of an idempotent batch that was assigned offsets. A reload waits until
// the log reaches it.
func (d *Keys) Appended(log topology.LogID, h recordbatch.Header) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t := d.tables[log]; t != nil {
		t.assignedEnd, t.assignedIn = h.Next(), h.Version
		t.floor = h.Next()
	}
}

// oldest returns the arrival time of the oldest key that has not expired, in ms.
func (d *Keys) oldest() int64 { return d.cfg.Now().Add(-d.cfg.Window).UnixMilli() }

// pruneAll prunes every table. d.mu must be held.
func (d *Keys) pruneAll() {
	d.prunedAt = d.cfg.Now()
	for _, t := range d.tables {
		t.index.prune(d.prunedAt)
	}
}

// Sweep drops expired keys, the keys of logs that this broker no longer leads, and empty tables.
func (d *Keys) Sweep() {
	d.releaseFormerLogs()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pruneAll()
	now := d.cfg.Now()
	for log, t := range d.tables {
		if d.idle(t) && t.index.len() == 0 && now.Sub(t.lastUsed) > d.cfg.Window {
			delete(d.tables, log) // a reload would find nothing either
		}
	}
}

// releaseFormerLogs empties the tables of logs that this broker no longer leads.
func (d *Keys) releaseFormerLogs() {
	d.mu.Lock()
	tables := slices.Collect(maps.Values(d.tables))
	d.mu.Unlock()
	for _, t := range tables {
		// Replication calls Appended, so it must not be asked under d.mu.
		if _, leads := d.cfg.Logs.Begin(t.log); !leads {
			d.mu.Lock()
			d.invalidate(t)
			d.mu.Unlock()
		}
	}
}

func (d *Keys) idle(t *keyTable) bool { return len(t.pending) == 0 && t.loading == nil }

// Len returns the number of keys in memory, and the number of logs tracked.
func (d *Keys) Len() (keys, logs int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, t := range d.tables {
		keys += t.index.len()
	}
	return keys, len(d.tables)
}
