package dedup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	Logs   LogReader
	Window time.Duration // how long a key is remembered; default 10m
	Keys   int           // keys remembered per partition; default 10000
	// TotalKeys limits the keys in memory, at about 150 bytes each; default 200000. Beyond it, idle
	// partitions are evicted and reloaded on demand.
	TotalKeys int
	LoadWait  time.Duration // wait for a partition's keys to load; default 10s

	Now        func() time.Time
	Registerer prometheus.Registerer

	Shared bool // other brokers write to the logs too
}

func (c *KeysConfig) setDefaults() {
	c.Window = cmp.Or(c.Window, 10*time.Minute)
	c.Keys = cmp.Or(c.Keys, 10000)
	c.TotalKeys = cmp.Or(c.TotalKeys, 200000)
	c.LoadWait = cmp.Or(c.LoadWait, 10*time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
}

// Keys remembers idempotency keys per log. It rebuilds its state from hidden record headers after a
// restart, a leader change or a write with an unknown outcome. It is safe for concurrent use.
type Keys struct {
	cfg     KeysConfig
	started time.Time // start of this incarnation

	loads     prometheus.Counter
	evictions prometheus.Counter // of keys younger than producerTail

	mu      sync.Mutex
	tables  map[topology.LogID]*keyTable // under mu
	total   int                          // under mu: entries of all tables
	evicted bool                         // under mu: a table has been evicted
}

// keyTable holds the keys of one log. Keys.mu guards it.
type keyTable struct {
	log         topology.LogID
	entries     map[Digest]Entry
	held        map[uint32]int // number of entries by owner
	order       []keyAge       // next to evict first, from head on; may include replaced keys
	head        int
	pending     map[Digest]*Claim
	loaded      bool
	loading     chan struct{} // closed when the current load stops; nil if there is none
	scan        keyScan
	epoch       int              // incremented on each invalidation
	version     topology.Version // the generation for which the table is valid
	assignedEnd topology.Offset  // end of the last idempotent batch that was assigned offsets here
	assignedIn  topology.Version // generation of that batch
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

type keyAge struct {
	key  Digest
	time int64
}

// Claim reserves a key for a write in progress. Its owner must call either Resolve or Abandon.
type Claim struct {
	d       *Keys
	table   *keyTable
	mark    *Mark
	records int
	done    chan struct{}
}

func NewKeys(cfg KeysConfig) *Keys {
	cfg.setDefaults()
	d := &Keys{cfg: cfg, started: cfg.Now(), tables: map[topology.LogID]*keyTable{}}
	with := metric.With(cfg.Registerer)
	d.loads = with.Counter("skein_produce_idempotency_loads_total", "Times the idempotency keys of a partition were read from its log.")
	with.GaugeFunc("skein_produce_idempotency_keys", "Idempotency keys held in memory.", func() float64 {
		keys, _ := d.Len()
		return float64(keys)
	})
	d.evictions = fair.RegisterMetrics(cfg.Registerer, "idempotency_keys", int64(cfg.Keys), d.mostRecent)
	return d
}

// Window returns how long a key is remembered.
func (d *Keys) Window() time.Duration { return d.cfg.Window }

// mostRecent returns the most keys younger than producerTail that a partition holds. Older ones do
// not count, because a busy partition is always full of them.
func (d *Keys) mostRecent() (most int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	since := d.cfg.Now().Add(-producerTail).UnixMilli()
	for _, t := range d.tables {
		n := int64(0)
		for _, age := range t.order[t.head:] {
			if age.time >= since {
				n++
			}
		}
		most = max(most, n)
	}
	return most
}

// Claim looks up a request that has the given number of records in log, which this broker leads in
// generation version. It returns either the entry of an earlier attempt or a claim that the caller
// owns. It calls await to wait for an attempt in progress.
//
// It fails with core.ErrKeyReused, with topology.ErrUnavailable if the keys do not load in time, or
// with the error of await.
func (d *Keys) Claim(ctx context.Context, log topology.LogID, version topology.Version, mark *Mark, records int,
	await func(done <-chan struct{}) error) (*Entry, *Claim, error) {
	for {
		d.mu.Lock()
		t := d.table(log)
		if t.version != version {
			if t.version != 0 {
				d.invalidate(t) // another broker may have led in between
			}
			t.version = version
		}
		if !t.loaded {
			if err := d.load(ctx, t); err != nil { // releases d.mu
				return nil, nil, err
			}
			continue
		}
		d.prune(t)
		if e, ok := t.entries[mark.Key]; ok && e.Time >= d.oldest() {
			d.mu.Unlock()
			if e.request != mark.Request || e.records != records {
				return nil, nil, core.ErrKeyReused
			}
			return &e, nil, nil
		}
		p := t.pending[mark.Key]
		if p == nil {
			p = &Claim{d: d, table: t, mark: mark, records: records, done: make(chan struct{})}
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

// table returns the table of a log, and creates it if necessary. d.mu must be held.
func (d *Keys) table(log topology.LogID) *keyTable {
	t := d.tables[log]
	if t == nil {
		t = &keyTable{log: log, entries: map[Digest]Entry{}, held: map[uint32]int{}, pending: map[Digest]*Claim{}, rescan: d.evicted || d.cfg.Shared}
		d.tables[log] = t
	}
	t.lastUsed = d.cfg.Now()
	return t
}

// Abandon releases a claim whose records will never be written.
func (p *Claim) Abandon() {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	p.end()
}

// end removes the claim and wakes its waiters. d.mu must be held.
func (p *Claim) end() {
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
		d.add(p.table, p.mark.Key, e)
		p.table.order = append(p.table.order, keyAge{p.mark.Key, e.Time})
		d.prune(p.table)
	case errors.Is(err, topology.ErrOutcomeUnknown):
		d.invalidate(p.table)
	}
}

// add sets an entry but does not update t.order. d.mu must be held.
func (d *Keys) add(t *keyTable, key Digest, e Entry) {
	d.remove(t, key)
	t.entries[key] = e
	t.held[e.owner]++
	d.total++
}

// remove deletes an entry, if there is one. d.mu must be held.
func (d *Keys) remove(t *keyTable, key Digest) {
	e, ok := t.entries[key]
	if !ok {
		return
	}
	delete(t.entries, key)
	if t.held[e.owner]--; t.held[e.owner] == 0 {
		delete(t.held, e.owner)
	}
	d.total--
}

// invalidate empties t so that it is reloaded. d.mu must be held.
func (d *Keys) invalidate(t *keyTable) {
	d.total -= len(t.entries)
	clear(t.entries)
	clear(t.held)
	t.order, t.head = nil, 0
	t.loaded = false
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
	for key, e := range t.entries {
		if e.Base+topology.Offset(e.records) > end {
			d.remove(t, key)
		}
	}
	if t.loading != nil || !t.loaded {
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
	}
}

// oldest returns the arrival time of the oldest key that has not expired, in ms.
func (d *Keys) oldest() int64 { return d.cfg.Now().Add(-d.cfg.Window).UnixMilli() }

// prune drops expired and excess entries. The keys of an owner that holds fewer than the average
// are spared, and move to the end of the order. d.mu must be held.
func (d *Keys) prune(t *keyTable) {
	oldest := d.oldest()
	for ; t.head < len(t.order); t.head++ {
		age := t.order[t.head]
		e, ok := t.entries[age.key]
		if !ok || e.Time != age.time {
			continue
		}
		if age.time >= oldest {
			if len(t.entries) <= d.cfg.Keys {
				break
			}
			if t.held[e.owner]*len(t.held) < len(t.entries) {
				t.order = append(t.order, age)
				continue
			}
			if d.cfg.Now().Sub(time.UnixMilli(age.time)) < producerTail {
				d.evictions.Inc()
			}
		}
		d.remove(t, age.key)
	}
	if t.head > len(t.order)/2 {
		t.order = append([]keyAge(nil), t.order[t.head:]...)
		t.head = 0
	}
}

// Sweep drops expired keys and empty tables, then evicts the least recently used tables down to
// TotalKeys.
func (d *Keys) Sweep() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.cfg.Now()
	for log, t := range d.tables {
		d.prune(t)
		if d.idle(t) && len(t.entries) == 0 && now.Sub(t.lastUsed) > d.cfg.Window {
			delete(d.tables, log) // a reload would find nothing either
		}
	}
	for d.total > d.cfg.TotalKeys {
		var oldest *keyTable
		for _, t := range d.tables {
			if d.idle(t) && len(t.entries) > 0 && (oldest == nil || t.lastUsed.Before(oldest.lastUsed)) {
				oldest = t
			}
		}
		if oldest == nil {
			return
		}
		d.total -= len(oldest.entries)
		delete(d.tables, oldest.log)
		d.evicted = true
	}
}

func (d *Keys) idle(t *keyTable) bool { return len(t.pending) == 0 && t.loading == nil }

// Len returns the number of keys in memory, and the number of logs tracked.
func (d *Keys) Len() (keys, logs int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.total, len(d.tables)
}
