//go:build integration

package sim

import (
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// disk is what a broker's process finds when it starts: files and the small database. Both forget at a power cut what was
// not made durable.
type disk struct {
	fs    *memfs.FS
	kv    *memfs.KV
	id    uuid.UUID
	start uint64                                // number of this start
	old   bool                                  // a copy that was put back
	seen  map[topology.Ordinal]uint64           // highest start that each peer has persisted
	gaps  map[topology.LogID][]data.OffsetRange // at the last start
	held  map[topology.LogID]topology.Offset    // durable end of each log, as the store has told; kept when the disk is lost
	marks map[topology.LogID]topology.Offset    // highest high watermark that this disk has shown

	former  []uuid.UUID                     // earlier ids (O21)
	flushed map[topology.LogID]data.LogInfo // as of the last periodic flush

	tombstones map[uuid.UUID]bool // topics whose deletion the broker has learned (T3)
}

const diskBytes = 6 << 20

func (s *Sim) newDisk() *disk {
	d := &disk{fs: memfs.New(s.rng.Uint64(), diskBytes), seen: map[topology.Ordinal]uint64{}, held: map[topology.LogID]topology.Offset{}, marks: map[topology.LogID]topology.Offset{}}
	d.kv = memfs.NewKV(d.fs)
	return d
}

// copy is a backup of the disk.
func (d *disk) copy(seed uint64) *disk {
	fs, kvs := d.fs.Clone(seed)
	c := &disk{fs: fs, kv: kvs[0], id: d.id, start: d.start, old: true, seen: d.seen, held: map[topology.LogID]topology.Offset{}, marks: map[topology.LogID]topology.Offset{}}
	return c
}

type identity struct {
	Disk   uuid.UUID   `json:"disk"`
	Start  uint64      `json:"start"`
	Former []uuid.UUID `json:"former,omitempty"`
}

var identityKey = []byte("m/identity")

// begin reads or makes the identity and counts the start, durably, as the real database does.
func (d *disk) begin(s *Sim) error {
	text, err := d.kv.Get(identityKey)
	if err != nil {
		return err
	}
	var id identity
	if text == nil {
		id.Disk = s.uuid()
	} else if err := json.Unmarshal(text, &id); err != nil {
		return err
	}
	id.Start++
	return d.setIdentity(id)
}

// renew gives the disk a new id: it counts as another one (P5), which nobody has met, and which no other is a copy of.
func (d *disk) renew(s *Sim) error {
	err := d.setIdentity(identity{Disk: s.uuid(), Start: d.start, Former: append(slices.Clip(d.former), d.id)})
	if err == nil {
		d.old, d.seen = false, map[topology.Ordinal]uint64{}
	}
	return err
}

func (d *disk) setIdentity(id identity) error {
	text, err := json.Marshal(id)
	if err != nil {
		return err
	}
	err = d.kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) { put(identityKey, text) })
	d.id, d.start, d.former = id.Disk, id.Start, id.Former
	return err
}

// uuid draws an id from the seed.
func (s *Sim) uuid() uuid.UUID {
	var id uuid.UUID
	binary.BigEndian.PutUint64(id[:8], s.rng.Uint64())
	binary.BigEndian.PutUint64(id[8:], s.rng.Uint64())
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
	return id
}
