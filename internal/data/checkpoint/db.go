package checkpoint

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// KV is the small database that notes live in; localdb.DB satisfies it. The keys of this package begin with "n/".
// Methods may be called at the same time. An Update is atomic, and durable on return if sync is set; updates become
// durable in order.
type KV interface {
	Get(key []byte) ([]byte, error) // nil, nil when absent
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// DB reads and writes the records of this package. Writes are durable on return unless stated.
type DB struct{ kv KV }

// NewDB returns a DB that stores its records in kv.
func NewDB(kv KV) DB { return DB{kv} }

// MaxLogsPerUpdate keeps updates far below what a small database takes in one piece.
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

// putFixed stores a struct of integers.
func (db DB) putFixed(key []byte, value any) error {
	b, err := binary.Append(nil, binary.BigEndian, value)
	if err != nil {
		return err
	}
	return db.put(key, b)
}

// DeleteLogs deletes the notes of logs of a dropped topic. The mark of the drop goes later, so this need not be durable.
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

// scanFixed reads the values that putFixed stored under a prefix.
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
