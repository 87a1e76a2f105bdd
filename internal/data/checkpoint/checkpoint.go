// Package checkpoint encodes and stores the records that recovery starts from, under the prefix "n/" of
// the local database. A Log describes only durable bytes, and the Run marker's LSN is stored only after
// the checkpoints that cover it. An unknown version is an error, never ignored.
package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/span"
)

// KV is the database that holds the records; localdb.DB satisfies it. It is safe for concurrent use.
// Updates are atomic and become durable in order, on return if sync is set.
type KV interface {
	Get(key []byte) ([]byte, error) // nil, nil when absent
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// DB reads and writes the records of this package. Writes are durable on return unless stated.
type DB struct{ kv KV }

// NewDB returns a DB that stores its records in kv.
func NewDB(kv KV) DB { return DB{kv} }

// MaxLogsPerUpdate keeps an update far below the database's transaction limit.
const MaxLogsPerUpdate = 256

func (db DB) put(key, value []byte) error {
	return db.kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) { put(key, value) })
}

func (db DB) delete(key []byte) error {
	return db.kv.Update(true, func(_ func(key, value []byte), del func(key []byte)) { del(key) })
}

// Run returns the run marker, and whether there is one.
func (db DB) Run() (_ Run, found bool, _ error) {
	b, err := db.kv.Get([]byte(keyRun))
	if err != nil {
		return Run{}, false, fmt.Errorf("read checkpoints: %w", err)
	}
	if b == nil {
		return Run{}, false, nil
	}
	m, err := decodeRun(b)
	return m, err == nil, err
}

// PutRun stores the run marker, and atomically deletes the drop markers of the purged topics.
func (db DB) PutRun(m Run, purged ...uuid.UUID) error {
	return db.kv.Update(true, func(put func(key, value []byte), del func(key []byte)) {
		put([]byte(keyRun), m.encode())
		for _, topic := range purged {
			del(dropKey(topic))
		}
	})
}

// Logs calls fn with the checkpoint of each log.
func (db DB) Logs(fn func(topology.LogID, Log)) error {
	return db.kv.Scan([]byte(keyLog), func(key, value []byte) error {
		id, ok := parseLogKey(keyLog, key)
		if !ok {
			return fmt.Errorf("key %x: %w", key, errCorrupt)
		}
		n, err := decodeLog(value)
		if err != nil {
			return fmt.Errorf("checkpoint of %s: %w", id, err)
		}
		fn(id, n)
		return nil
	})
}

// PutLog stores the checkpoint of a log.
func (db DB) PutLog(id topology.LogID, n Log) error { return db.put(logKey(keyLog, id), n.encode()) }

// PutLogs stores states[id] for each of ids, durably if sync is set.
func (db DB) PutLogs(sync bool, ids []topology.LogID, states map[topology.LogID]Log) error {
	return db.kv.Update(sync, func(put func(key, value []byte), _ func(key []byte)) {
		for _, id := range ids {
			put(logKey(keyLog, id), states[id].encode())
		}
	})
}

// Starts returns the log start offsets, which override lower ones in checkpoints.
func (db DB) Starts() (map[topology.LogID]topology.Offset, error) {
	return scanFixed[topology.Offset](db.kv, keyStart)
}

// PutStarts stores log start offsets.
func (db DB) PutStarts(starts map[topology.LogID]topology.Offset) error {
	return db.kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
		for id, start := range starts {
			put(logKey(keyStart, id), binary.BigEndian.AppendUint64(nil, uint64(start)))
		}
	})
}

// Dropped returns the topics that have a drop marker.
func (db DB) Dropped() (topics []uuid.UUID, _ error) {
	err := db.kv.Scan([]byte(keyDrop), func(key, _ []byte) error {
		if b := key[len(keyDrop):]; len(b) == 16 {
			topics = append(topics, uuid.UUID(b))
		}
		return nil
	})
	return topics, err
}

// PutDropped stores the drop marker of a topic.
func (db DB) PutDropped(topic uuid.UUID) error { return db.put(dropKey(topic), nil) }

// Rebooted reports whether the unclean reboot marker is set.
func (db DB) Rebooted() (bool, error) {
	b, err := db.kv.Get([]byte(keyReboot))
	return b != nil, err
}

// PutRebooted sets the unclean reboot marker.
func (db DB) PutRebooted() error { return db.put([]byte(keyReboot), []byte{1}) }

// DeleteRebooted clears the unclean reboot marker.
func (db DB) DeleteRebooted() error { return db.delete([]byte(keyReboot)) }

// Compactions returns the state of each log that was ever compacted.
func (db DB) Compactions() (map[topology.LogID]Compaction, error) {
	return scanFixed[Compaction](db.kv, keyCompaction)
}

// PutCompaction stores the compaction state of a log.
func (db DB) PutCompaction(id topology.LogID, c Compaction) error {
	return db.putFixed(logKey(keyCompaction, id), c)
}

// Swaps returns the intents of unfinished swaps.
func (db DB) Swaps() (map[topology.LogID]SwapIntent, error) {
	return scanFixed[SwapIntent](db.kv, keySwap)
}

// PutSwap stores a swap intent.
func (db DB) PutSwap(id topology.LogID, swap SwapIntent) error {
	return db.putFixed(logKey(keySwap, id), swap)
}

// DeleteSwap deletes a swap intent.
func (db DB) DeleteSwap(id topology.LogID) error { return db.delete(logKey(keySwap, id)) }

// FinishSwap is PutLog and DeleteSwap in one atomic update.
func (db DB) FinishSwap(id topology.LogID, n Log) error {
	return db.kv.Update(true, func(put func(key, value []byte), del func(key []byte)) {
		put(logKey(keyLog, id), n.encode())
		del(logKey(keySwap, id))
	})
}

func (db DB) putFixed(key []byte, value any) error {
	b, err := binary.Append(nil, binary.BigEndian, value)
	if err != nil {
		return err
	}
	return db.put(key, b)
}

// DeleteLogs deletes all records of the logs. It does not sync: the drop marker outlives them.
func (db DB) DeleteLogs(ids []topology.LogID) error {
	for batch := range slices.Chunk(ids, MaxLogsPerUpdate) {
		err := db.kv.Update(false, func(_ func(key, value []byte), del func(key []byte)) {
			for _, id := range batch {
				del(logKey(keyLog, id))
				del(logKey(keyStart, id))
				del(logKey(keyCompaction, id))
				del(logKey(keySwap, id))
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// scanFixed reads the fixed-size values under a prefix, by log.
func scanFixed[T any](kv KV, prefix string) (map[topology.LogID]T, error) {
	values := map[topology.LogID]T{}
	return values, kv.Scan([]byte(prefix), func(key, b []byte) error {
		var value T
		id, ok := parseLogKey(prefix, key)
		if n, err := binary.Decode(b, binary.BigEndian, &value); !ok || err != nil || n != len(b) {
			return fmt.Errorf("key %x: %w", key, errCorrupt)
		}
		values[id] = value
		return nil
	})
}

// Keys of the KV. Layouts: docs/internals/formats.md, "Log checkpoints" and "Compaction".
const (
	keyRun        = "n/run"    // Run
	keyLog        = "n/l"      // + log: Log
	keyStart      = "n/s"      // + log: start offset, if higher than that of Log
	keyReboot     = "n/reboot" // the machine restarted uncleanly, and the disk has no new id yet
	keyDrop       = "n/d"      // + topic: dropped, but files or journal records may remain
	keyCompaction = "n/c"      // + log: Compaction
	keySwap       = "n/w"      // + log: SwapIntent
)

func logKey(prefix string, id topology.LogID) []byte {
	k := append(append(make([]byte, 0, len(prefix)+20), prefix...), id.Topic[:]...)
	return binary.BigEndian.AppendUint32(k, uint32(id.Partition))
}

func parseLogKey(prefix string, k []byte) (topology.LogID, bool) {
	k = k[len(prefix):]
	if len(k) != 20 {
		return topology.LogID{}, false
	}
	return topology.LogID{Topic: uuid.UUID(k[:16]), Partition: topology.Partition(binary.BigEndian.Uint32(k[16:]))}, true
}

func dropKey(topic uuid.UUID) []byte { return append([]byte(keyDrop), topic[:]...) }

var errCorrupt = errors.New("checkpoint is corrupt or was written by a newer version")

const logVersion = 1

// Log is the checkpoint of a log: its state after journal record LSN, all durable in its segments.
type Log struct {
	LSN           uint64
	Start         topology.Offset
	End           topology.Offset
	HighWatermark topology.Offset
	Oldest        int64
	Newest        int64
	Bytes         int64
	Segments      int32
	Last          Tail
	Roll          bool
	Truncating    bool // a truncation is in progress, so the files may be longer
	Gaps          span.Gaps
	Spans         span.Table
}

// encode returns the version byte followed by varints.
func (n Log) encode() []byte {
	b := make([]byte, 0, 64+8*len(n.Spans.List))
	b = append(b, logVersion)
	b = binary.AppendUvarint(b, n.LSN)
	for _, v := range []int64{int64(n.Start), int64(n.End), int64(n.HighWatermark), n.Oldest, n.Newest, n.Bytes, int64(n.Segments)} {
		b = binary.AppendVarint(b, v)
	}
	var flags uint64
	timed, holed := n.Last.MaxTime != index.NoTime, len(n.Gaps.List) > 0
	for i, set := range []bool{n.Last.Exists, n.Roll, n.Truncating, timed, holed} {
		if set {
			flags |= 1 << i
		}
	}
	b = binary.AppendUvarint(b, flags)
	for _, v := range []int64{int64(n.Last.Base), n.Last.Size, n.Last.FirstTime} {
		b = binary.AppendVarint(b, v)
	}
	if timed {
		b = binary.AppendVarint(b, n.Last.MaxTime)
	}
	b = binary.AppendUvarint(b, uint64(len(n.Spans.List)))
	for _, st := range n.Spans.List {
		b = binary.AppendUvarint(b, uint64(st.Version))
		b = binary.AppendUvarint(b, uint64(st.First))
	}
	if holed {
		b = binary.AppendUvarint(b, uint64(len(n.Gaps.List)))
		for _, g := range n.Gaps.List {
			b = binary.AppendUvarint(b, uint64(g.From))
			b = binary.AppendUvarint(b, uint64(g.To))
		}
	}
	return b
}

func decodeLog(b []byte) (Log, error) {
	if len(b) == 0 || b[0] != logVersion {
		return Log{}, errCorrupt
	}
	r := varints{b: b[1:]}
	n := Log{LSN: r.unsigned()}
	n.Start, n.End, n.HighWatermark = topology.Offset(r.signed()), topology.Offset(r.signed()), topology.Offset(r.signed())
	n.Oldest, n.Newest, n.Bytes, n.Segments = r.signed(), r.signed(), r.signed(), int32(r.signed())
	flags := r.unsigned()
	n.Last.Exists, n.Roll, n.Truncating = flags&1 != 0, flags&2 != 0, flags&4 != 0
	n.Last.Base, n.Last.Size, n.Last.FirstTime = topology.Offset(r.signed()), r.signed(), r.signed()
	n.Last.MaxTime = index.NoTime
	if flags&8 != 0 {
		n.Last.MaxTime = r.signed()
	}
	count := r.unsigned()
	if r.bad || count > uint64(len(r.b)) {
		return Log{}, errCorrupt
	}
	list := make([]span.Span, count)
	for i := range list {
		list[i] = span.Span{Version: topology.Version(r.unsigned()), First: topology.Offset(r.unsigned())}
	}
	n.Spans.List = list
	if flags&16 != 0 && !r.gaps(&n) {
		return Log{}, errCorrupt
	}
	if r.bad || len(r.b) > 0 || n.Start < 0 || n.End < n.Start || n.Last.Size < 0 {
		return Log{}, errCorrupt
	}
	return n, nil
}

// gaps decodes the gaps of n, and reports whether they are ascending, disjoint and within the log.
func (r *varints) gaps(n *Log) bool {
	count := r.unsigned()
	if count == 0 || count > uint64(len(r.b)) {
		return false
	}
	at := n.Start - 1
	for range count {
		g := span.Range{From: topology.Offset(r.unsigned()), To: topology.Offset(r.unsigned())}
		if g.From <= at || g.To <= g.From || g.To > n.End {
			return false
		}
		n.Gaps.List = append(n.Gaps.List, g)
		at = g.To
	}
	return true
}

// varints decodes numbers from b. bad is set when the input ends early.
type varints struct {
	b   []byte
	bad bool
}

func (r *varints) unsigned() uint64 {
	v, n := binary.Uvarint(r.b)
	return v * uint64(r.take(n))
}

func (r *varints) signed() int64 {
	v, n := binary.Varint(r.b)
	return v * int64(r.take(n))
}

// take consumes n bytes and returns 1, or 0 if there was no number.
func (r *varints) take(n int) int {
	if n <= 0 {
		r.bad, r.b = true, nil
		return 0
	}
	r.b = r.b[n:]
	return 1
}

// Run is the run marker. It is stored at startup, at each checkpoint and at a clean stop.
type Run struct {
	LSN   uint64 // checkpoints cover the journal up to here
	Skip  uint64 // a record whose sync failed, and which must not be replayed; 0 if none
	Flush byte   // the flush policy of the run
	Clean bool
	Boot  string
}

const (
	runVersion = 1
	runSize    = 19 // without the boot id
)

// encode returns version:1 | flush:1 | clean:1 | lsn:8 | skip:8 | boot id.
func (m Run) encode() []byte {
	b := []byte{runVersion, m.Flush, 0}
	if m.Clean {
		b[2] = 1
	}
	b = binary.BigEndian.AppendUint64(b, m.LSN)
	b = binary.BigEndian.AppendUint64(b, m.Skip)
	return append(b, m.Boot...)
}

func decodeRun(b []byte) (Run, error) {
	if len(b) < runSize || b[0] != runVersion {
		return Run{}, fmt.Errorf("previous run marker: %w", errCorrupt)
	}
	return Run{
		Flush: b[1], Clean: b[2] == 1, LSN: binary.BigEndian.Uint64(b[3:]), Skip: binary.BigEndian.Uint64(b[11:]), Boot: string(b[19:]),
	}, nil
}

// Tail is the last segment of a log as of its last committed batch.
type Tail struct {
	Base      topology.Offset
	Size      int64
	FirstTime int64 // append time of its first batch, ms
	MaxTime   int64 // highest append time, ms; index.NoTime if unknown
	Exists    bool  // false if the log has no segment
}

// Compaction is the compaction state of a log. Its fields are its stored layout.
type Compaction struct {
	topology.Compaction
	Aging      topology.Offset // Cleaned at AgingSince; the next candidate for Horizon
	AgingSince int64           // ms since the epoch
	Fills      int64           // counts fills, which invalidate a pass in progress
}

// SwapIntent says that a file of Size bytes replaces the segments in [Base, Until). It is stored as is.
type SwapIntent struct {
	Base, Until topology.Offset
	Size        int64
}
