// Package cut is the stored form of backups: cuts, and the packs that they refer to
// (docs/internals/formats.md, "Backups"). Reading them needs only the store.
//
// A cut describes a whole cluster at one moment. It holds the metadata, and for each log it says
// where the records are: in the log's archived objects, and above those in extents of packs.
package cut

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ErrDamaged means that a cut or a pack does not match its checksum or its name.
var ErrDamaged = errors.New("backup is damaged")

// Cut is a cluster at one moment.
type Cut struct {
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"` // in whole milliseconds; everything acknowledged before it is included
	// Level is the cluster's feature level. A cut of a format below 4 may lack it.
	Level topology.FeatureLevel `json:"level,omitempty"`
	// Parent is the time of the cut whose extents this one reuses, or zero.
	Parent time.Time `json:"parent,omitzero"`
	// Inconsistent says why the cut may hold a part of a transaction (A13). It is normally empty.
	Inconsistent string            `json:"inconsistent,omitempty"`
	Document     manifest.Document `json:"document"`
	Logs         []Log             `json:"logs,omitempty"` // those that were ever written, sorted by Sort
	// Retired has the sorted IDs of the topics that a standby only keeps after their deletion (M14). Their
	// names prove nothing, because a user can create such a name.
	Retired []string `json:"retired,omitempty"`
	// Retention was in effect. It is nil if it is unknown, as in older cuts.
	Retention *Retention `json:"retention,omitempty"`
}

// Retention is a cluster's retention-age and retention-bytes, where -1 is unlimited, and its
// backup-retention.
type Retention struct {
	MS       int64 `json:"ms"`
	Bytes    int64 `json:"bytes"`
	BackupMS int64 `json:"backupMs,omitempty"`
}

// Log is one partition in a cut, with Start <= Archived <= End. Archived objects hold the offsets
// [Start, Archived), and Extents hold the records of [Archived, End).
type Log struct {
	topology.LogID
	Start    topology.Offset `json:"start,omitempty"`
	Base     topology.Offset `json:"base,omitempty"` // of a compacted log (A10), or 0
	Archived topology.Offset `json:"archived,omitempty"`
	End      topology.Offset `json:"end"`
	// CRC is the checksum of the batch before End, if that is above Archived. It shows whether a log
	// still has this history.
	CRC      uint32        `json:"crc,omitempty"`
	Extents  []Extent      `json:"extents,omitempty"` // ascending
	Excluded []Transaction `json:"excluded,omitempty"`

	cluster string // set by Cut.Log and Load
}

// Transaction is a Kafka transaction whose batches are stored but are not part of a cut (A12).
type Transaction struct {
	ProducerID int64           `json:"producerId"`
	First      topology.Offset `json:"first"`
	// Marker is the offset of its abort marker, or 0 if it was open at the time of the cut.
	Marker topology.Offset `json:"marker,omitempty"`
}

func (t Transaction) includes(h recordbatch.Header) bool {
	return h.ProducerID == t.ProducerID && h.Next() > t.First && (t.Marker == 0 || h.BaseOffset < t.Marker)
}

// Stable returns the offset below which every transaction had ended at the time of the cut.
func (l Log) Stable() topology.Offset {
	stable := l.End
	for _, t := range l.Excluded {
		if t.Marker == 0 {
			stable = min(stable, t.First)
		}
	}
	return stable
}

func compareIDs(a, b topology.LogID) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
}

// Sort orders logs as a Cut requires.
func Sort(logs []Log) {
	slices.SortFunc(logs, func(a, b Log) int { return compareIDs(a.LogID, b.LogID) })
}

// Log returns a partition of one of the cut's topics. It is empty if it was never written.
func (c *Cut) Log(id topology.LogID) Log {
	l := Log{LogID: id}
	if i, ok := slices.BinarySearchFunc(c.Logs, id, func(l Log, id topology.LogID) int { return compareIDs(l.LogID, id) }); ok {
		l = c.Logs[i]
	}
	l.cluster = c.Cluster
	return l
}

// format is that of new cuts. Each format only adds fields to the one before, so all are decoded alike.
const format = 5

type stored struct {
	Format int `json:"format"`
	*Cut
}

// Write stores c if its new packs exist (A13), and returns its description.
func Write(ctx context.Context, store objectstore.Store, c *Cut) (Info, error) {
	if err := c.checkNewPacks(ctx, store); err != nil {
		return Info{}, err
	}
	encoded, err := Marshal(stored{format, c})
	if err != nil {
		return Info{}, err
	}
	info := c.info()
	info.Bytes = int64(len(encoded))
	return info, store.Put(ctx, info.Key, encoded)
}

// Load reads the cut with the given key.
func Load(ctx context.Context, store objectstore.Store, key string) (*Cut, error) {
	encoded, err := store.Get(ctx, key, 0, objectstore.ToEnd)
	if err != nil {
		return nil, err
	}
	c, err := decode(encoded)
	if err == nil && c.info().Key != key {
		err = fmt.Errorf("%w: it contains %s", ErrDamaged, c.info().Key)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return c, nil
}

func decode(encoded []byte) (*Cut, error) {
	s := stored{Cut: new(Cut)}
	err := Unmarshal(encoded, &s)
	if s.Format > format {
		return nil, fmt.Errorf("the cut has format %d, which needs a newer release", s.Format)
	}
	if err != nil || s.Format < 1 {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, cmp.Or(err, errors.New("no format")))
	}
	for i := range s.Logs {
		l := &s.Logs[i]
		if l.cluster = s.Cluster; l.Start < 0 || l.Start > l.Archived || l.Archived > l.End || i > 0 && compareIDs(s.Logs[i-1].LogID, l.LogID) >= 0 {
			return nil, fmt.Errorf("%w: invalid entry for log %s", ErrDamaged, l.LogID)
		}
	}
	return s.Cut, nil
}

// maxJSONBytes bounds a cut before compression.
const maxJSONBytes = 1 << 30

// Marshal returns v as JSON in a zstd frame with a checksum. It is the encoding of cuts, and of the
// parts of one that brokers exchange.
func Marshal(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	if len(text) > maxJSONBytes {
		return nil, fmt.Errorf("%w: a cut takes more than 1 GiB", topology.ErrTooLarge)
	}
	level := zstd.SpeedDefault
	if len(text) < 64<<10 { // the default's 1.3 MiB of tables would cost more than the text
		level = zstd.SpeedFastest
	}
	w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(1<<20))
	if err != nil {
		return nil, err
	}
	return w.EncodeAll(text, nil), w.Close()
}

// Unmarshal is the inverse of Marshal.
func Unmarshal(encoded []byte, v any) error {
	r, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxJSONBytes))
	if err != nil {
		return err
	}
	defer r.Close()
	text, err := r.DecodeAll(encoded, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}
