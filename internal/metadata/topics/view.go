package topics

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Keys of the view in localdb.
//
//	t/v/<name>             the live topic of that name, JSON of a storedEntry
//	t/d/<id:16>            the record that deleted the topic of that id, JSON of a storedEntry
//	t/p/<id:16><part:2>    a part of the JSON of a large entry
//	t/a/<partition:2>      the applied offset of that partition of the log:8
//	t/f/<partition:2>      the floor of that partition:8
//	t/k                    JSON of a departureRecord
//
// Integers are big-endian.
const (
	livePrefix      = "t/v/"
	tombstonePrefix = "t/d/"
	partPrefix      = "t/p/"
	appliedPrefix   = "t/a/"
	floorPrefix     = "t/f/"
	departuresKey   = "t/k"
)

func liveKey(name string) []byte { return append([]byte(livePrefix), name...) }

func tombstoneKey(id uuid.UUID) []byte { return append([]byte(tombstonePrefix), id[:]...) }

func offsetKey(prefix string, p topology.Partition) []byte {
	return binary.BigEndian.AppendUint16([]byte(prefix), uint16(p))
}

// view is this broker's materialized view of the topic log. It stores each change in localdb, and
// then updates the index and everything that is derived from it. Only the view writes to the index.
// Methods that take a partition require its lock, unless they say that they take it.
type view struct {
	cfg      *Config
	index    *index
	placer   *placer
	capacity *capacity
	dropper  *dropper

	loaded      atomic.Bool
	partitions  []*partition
	growthBegan signal
}

func (v *view) partitionOf(name string) *partition { return v.partitions[partitionID(name)] }

var errNotLoaded = fmt.Errorf("%w: the topics are not loaded yet", topology.ErrUnavailable)

// loadEntries reads the live topics and the tombstones from localdb.
func (v *view) loadEntries() error {
	scan := func(prefix, describeKey string, add func(*entry)) error {
		return v.cfg.KV.Scan([]byte(prefix), func(key, value []byte) error {
			e, err := readEntry(v.cfg.KV, value)
			if err != nil {
				return fmt.Errorf(describeKey+": %w", key[len(prefix):], err)
			}
			v.partitionOf(e.Name).replace(nil, e)
			add(e)
			return nil
		})
	}
	if err := scan(livePrefix, "view of topic %q", v.putLive); err != nil {
		return fmt.Errorf("read the topics: %w", err)
	}
	if err := scan(tombstonePrefix, "record of the deleted topic %x", v.index.putTombstone); err != nil {
		return fmt.Errorf("read the deleted topics: %w", err)
	}
	return nil
}

// apply applies the record at the given offset of the log.
func (v *view) apply(p *partition, at topology.Offset, t topology.Topic) error {
	d := v.index.recordDelta(&entry{Topic: t, Next: at + 1})
	if err := v.commit(p, d, at+1); err != nil {
		return fmt.Errorf("store topic %q at offset %d: %w: %w", t.Name, at, topology.ErrUnavailable, err)
	}
	return nil
}

// learn merges entries from a peer, and has Run drop the data of those that are deleted (T3).
func (v *view) learn(ctx context.Context, list []*entry) error {
	for _, e := range list {
		if err := v.merge(ctx, e); err != nil {
			return err
		}
	}
	v.dropper.wake.notify()
	return nil
}

// merge applies one entry from a peer. It takes the partition's lock.
func (v *view) merge(ctx context.Context, e *entry) error {
	p := v.partitionOf(e.Name)
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	d := v.index.peerDelta(e)
	expired := d == delta{tombstone: e} && 0 < e.Next && e.Next <= p.floor // the peer has yet to forget it (T6)
	if d == (delta{}) || expired {
		return nil
	}
	if err := v.commit(p, d, p.applied); err != nil {
		return fmt.Errorf("store topic %q: %w: %w", e.Name, topology.ErrUnavailable, err)
	}
	return nil
}

// commit stores d and the applied offset in one transaction, and then makes d visible.
func (v *view) commit(p *partition, d delta, applied topology.Offset) error {
	imported := d.live != nil && d.live.Import.State != "" // its state decides on the margin after a power loss (O21)
	fenced := d.live != nil && d.live.KeyOrder != nil      // a growth relies on what this broker has seen (T7)
	oldParts, err := partKeysOf(v.cfg.KV, d.removed, d.live, d.tombstone)
	if err != nil {
		return err
	}
	err = v.cfg.KV.Update(imported || fenced, func(put func(key, value []byte), del func(key []byte)) {
		putEntry := func(key []byte, e *entry) {
			value, parts := encodeEntry(e)
			put(key, value)
			for i, part := range parts {
				put(partKey(e.ID, i), part)
			}
		}
		for _, key := range oldParts {
			del(key)
		}
		if d.removed != nil {
			del(liveKey(d.removed.Name))
		}
		if d.renamed != nil {
			del(liveKey(d.renamed.Name))
		}
		if d.live != nil {
			putEntry(liveKey(d.live.Name), d.live)
		}
		if d.tombstone != nil {
			putEntry(tombstoneKey(d.tombstone.ID), d.tombstone)
		}
		if applied != p.applied {
			put(offsetKey(appliedPrefix, p.id), binary.BigEndian.AppendUint64(nil, uint64(applied)))
		}
	})
	if err != nil {
		return err
	}
	p.applied = applied
	if d.removed != nil {
		p.hash ^= d.removed.hash()
		v.placer.resize(&d.removed.Topic, 0)
		v.capacity.replace(&d.removed.Topic, nil)
		v.index.remove(d.removed)
	}
	if d.live != nil {
		p.replace(v.index.live(d.live.Name), d.live)
		v.putLive(d.live)
	}
	if d.renamed != nil { // after live, so that the ID is never unknown
		p.hash ^= d.renamed.hash()
		v.capacity.replace(&d.renamed.Topic, nil)
		v.index.removeName(d.renamed)
	}
	if d.tombstone != nil {
		before := v.index.tombstone(d.tombstone.ID)
		p.replace(before, d.tombstone)
		v.index.putTombstone(d.tombstone)
		switch {
		case d.removed != nil && d.removed.ID == d.tombstone.ID:
			v.dropper.schedule(d.removed.Topic)
		case before == nil:
			v.dropper.schedule(d.tombstone.Topic)
		}
	}
	return nil
}

func (v *view) putLive(e *entry) {
	v.placer.resize(&e.Topic, e.Partitions)
	previous := v.index.put(e)
	if e.IsGrowing() {
		v.growthBegan.notify()
	}
	if previous == nil {
		v.capacity.replace(nil, &e.Topic)
		return
	}
	v.capacity.replace(&previous.Topic, &e.Topic)
	if previous.Partitions < e.Partitions && v.cfg.PartitionsAdded != nil {
		v.cfg.PartitionsAdded()
	}
}

// forget raises the floor of p and drops the tombstones at or below it. The view must hold every
// entry that was repeated above floor.
func (v *view) forget(p *partition, floor topology.Offset) error {
	if floor = max(floor, p.floor); floor == 0 {
		return nil
	}
	var expired []*entry
	var ids []uuid.UUID
	for _, e := range v.index.tombstonesOf(p.id) {
		if 0 < e.Next && e.Next <= floor && !v.dropper.isDropping(e.ID) {
			expired, ids = append(expired, e), append(ids, topology.WithCompanions(e.ID)...)
		}
	}
	if len(expired) == 0 && floor == p.floor {
		return nil
	}
	if err := v.cfg.Data.Forget(ids); err != nil {
		return err
	}
	parts, err := partKeysOf(v.cfg.KV, expired...)
	if err != nil {
		return err
	}
	// A stale local copy of the log must not create those topics again.
	applied := max(p.applied, floor)
	err = v.cfg.KV.Update(false, func(put func(key, value []byte), del func(key []byte)) {
		for _, e := range expired {
			del(tombstoneKey(e.ID))
		}
		for _, key := range parts {
			del(key)
		}
		put(offsetKey(floorPrefix, p.id), binary.BigEndian.AppendUint64(nil, uint64(floor)))
		put(offsetKey(appliedPrefix, p.id), binary.BigEndian.AppendUint64(nil, uint64(applied)))
	})
	if err != nil {
		return fmt.Errorf("forget deleted topics: %w", err)
	}
	p.floor, p.applied = floor, applied
	for _, e := range expired {
		p.hash ^= e.hash()
		v.index.removeTombstone(e)
	}
	return nil
}

// adoptFloor takes p's lock and calls forget, once all entries of a peer with that floor are merged.
func (v *view) adoptFloor(ctx context.Context, p *partition, floor topology.Offset) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	return v.forget(p, floor)
}

// partition is the view's state for one partition of the topic log.
type partition struct {
	id       topology.Partition
	sem      chan struct{}       // a lock that a waiter can give up; it guards the fields below caughtUp
	waiting  chan *pendingChange // unbuffered; received by the holder of sem
	caughtUp atomic.Bool         // the view has every change from before this broker started

	applied   topology.Offset  // the first offset that was not replayed from the local log
	highest   topology.Offset  // the highest Next of an entry
	floor     topology.Offset  // tombstones with a Next up to here have expired (T6)
	hash      uint64           // XOR of the hashes of all entries, including tombstones
	prepared  topology.Version // the last generation that this broker prepared to lead, or 0
	unsettled bool             // the last write failed, and may still take effect
	buf       []byte           // for reads of the log
}

func newPartitions() (list []*partition) {
	for i := range topology.TopicsTopic.Partitions {
		list = append(list, &partition{id: topology.Partition(i), sem: make(chan struct{}, 1), waiting: make(chan *pendingChange)})
	}
	return list
}

// partitionID returns the partition of the log that holds the records of a name (T1).
func partitionID(name string) topology.Partition {
	return topology.TopicsTopic.PartitionOf(token.OfString(name))
}

func (p *partition) log() topology.LogID { return topology.TopicsTopic.Log(p.id) }

func (p *partition) token() token.Token { return topology.TopicsTopic.PartitionToken(p.id) }

func (p *partition) lock(ctx context.Context) error {
	select {
	case p.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return p.errBusy(ctx)
	}
}

func (p *partition) unlock() { <-p.sem }

func (p *partition) errBusy(ctx context.Context) error {
	return fmt.Errorf("wait for a concurrent change to %s: %w: %w", p.log(), topology.ErrUnavailable, ctx.Err())
}

// replace updates the digest when after replaces before, which may be nil.
func (p *partition) replace(before, after *entry) {
	if before != nil {
		p.hash ^= before.hash()
	}
	p.hash ^= after.hash()
	p.highest = max(p.highest, after.Next)
}

// digest takes the lock and summarizes the partition's entries.
func (p *partition) digest(ctx context.Context) (digest, error) {
	if err := p.lock(ctx); err != nil {
		return digest{}, err
	}
	defer p.unlock()
	return digest{Partition: p.id, Hash: p.hash, After: p.highest}, nil
}
