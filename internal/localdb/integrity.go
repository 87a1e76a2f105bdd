package localdb

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"math"

	"github.com/dgraph-io/badger/v4"
	"github.com/google/uuid"
)

// Badger treats the first unreadable record of a write-ahead log or of its manifest as the end of
// the file, so damage can silently undo committed transactions. The store would then truncate
// records that its checkpoints no longer mention. Open detects this from the contents alone:
//
//  1. Every transaction also writes a summary: its sequence number and a checksum of all live keys
//     and values. The checksum is a sum, so a transaction updates it from the keys it changes.
//  2. After every sync, and before the update returns, the sequence number is written to the
//     witness, a file outside badger. Invariant: witness.Seq <= the last durable transaction, so no
//     crash can leave the witness ahead of the database.
//  3. Open requires summary.Seq >= witness.Seq, which detects the loss of recent transactions, and
//     recomputes the checksum, which detects the loss of older ones.
//
// A rejected database gets no new transaction and keeps its witness, so the next Open rejects it
// too. Checksumming badger's files instead would work only after a clean stop.

var summaryKey = []byte("m/summary")

// summary describes the database after one transaction. It is stored in big-endian field order.
type summary struct {
	Database uuid.UUID // identifies the history that Seq counts
	Seq      uint64
	Checksum uint64 // sum of entryHash over all keys except summaryKey
}

func (s summary) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(s.Database[:], s.Seq), s.Checksum)
}

func entryHash(key, value []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(binary.BigEndian.AppendUint32(make([]byte, 0, 4), uint32(len(key))))
	_, _ = h.Write(key)
	_, _ = h.Write(value)
	return h.Sum64()
}

// apply adds o to txn and updates the checksum to match.
func (s *summary) apply(txn *badger.Txn, o op) error {
	old, err := txn.Get(o.key)
	if err == nil {
		err = old.Value(func(value []byte) error {
			s.Checksum -= entryHash(o.key, value)
			return nil
		})
	}
	if err != nil && !errors.Is(err, badger.ErrKeyNotFound) {
		return err
	}
	if o.del {
		return txn.Delete(o.key)
	}
	s.Checksum += entryHash(o.key, o.value)
	return txn.Set(o.key, o.value)
}

// audit is the result of reading the whole database as of one badger version.
type audit struct {
	stored   summary
	version  uint64 // badger version of stored; 0 if there is no summary
	checksum uint64 // recomputed
	undo     []op   // reverts the keys that changed after the audited version
}

func (db *DB) auditAt(version uint64) (audit, error) {
	txn := db.badger.NewTransaction(false)
	defer txn.Discard()
	it := txn.NewIterator(badger.IteratorOptions{AllVersions: true}) // newest version of a key first
	defer it.Close()
	var a audit
	var key, value []byte
	for it.Rewind(); it.Valid(); {
		key = it.Item().KeyCopy(key)
		changed := it.Item().Version() > version
		var at uint64 // version of value
		var live bool
		for ; it.Valid() && bytes.Equal(it.Item().Key(), key); it.Next() {
			if item := it.Item(); at == 0 && item.Version() <= version {
				at, live = item.Version(), !item.IsDeletedOrExpired()
				var err error
				if value, err = item.ValueCopy(value); err != nil {
					return a, db.damaged("read key %q: %w", key, err)
				}
			}
		}
		if bytes.Equal(key, summaryKey) {
			if _, err := binary.Decode(value, binary.BigEndian, &a.stored); live && err == nil {
				a.version = at
			} else {
				a.stored = summary{}
			}
			continue
		}
		if live {
			a.checksum += entryHash(key, value)
		}
		if changed {
			a.undo = append(a.undo, op{key: bytes.Clone(key), value: bytes.Clone(value), del: !live})
		}
	}
	return a, nil
}

// verify checks the database against its summary and its witness, and initializes db.summary. It
// runs before the first transaction of this process.
func (db *DB) verify() error {
	now, err := db.auditAt(math.MaxUint64)
	if err != nil {
		return err
	}
	seen, witnessed, err := db.witness.read()
	if err != nil {
		return err
	}
	db.summary = now.stored
	db.summary.Checksum = now.checksum
	switch {
	case now.version == 0 && (!witnessed || db.hasOtherDisk(seen.Disk)):
		// The database is new, or has never had a summary.
		db.summary.Database = uuid.New()
		return db.witness.clear()
	case !witnessed:
		db.log.Warn().Str("file", db.witness.path).
			Msg("witness file is missing or unreadable; skipping the rollback check of the local database")
	case now.version != 0 && now.stored.Database != seen.Database:
		return db.damaged("it is not the database that %s was written for", db.witness.path)
	case now.stored.Seq < seen.Seq:
		return db.damaged("it was rolled back: it ends at transaction %d, but %s shows that transaction %d was durable",
			now.stored.Seq, db.witness.path, seen.Seq)
	}
	if now.checksum == now.stored.Checksum {
		return nil
	}
	if db.badger.MaxVersion() > now.version {
		// A writer that keeps no summary can open only the first schema.
		if db.storedIdentity().Schema > schema {
			return db.damaged("it has entries that are newer than transaction %d, which is its last", now.stored.Seq)
		}
		db.log.Info().Msg("local database was last written without a summary; recomputed its checksum")
		return nil
	}
	// Badger writes one transaction to a new log before DB.wrote can sync the previous log. A power
	// loss in between may keep that transaction and drop unsynced ones before it. It was never
	// acknowledged, so reverting it restores a consistent state.
	before, err := db.auditAt(now.version - 1)
	if err != nil {
		return err
	}
	if !witnessed || before.stored.Seq < seen.Seq || before.checksum != before.stored.Checksum {
		return db.damaged("entries are missing or stale: their checksum is %016x, but transaction %d recorded %016x",
			now.checksum, now.stored.Seq, now.stored.Checksum)
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	for _, ops := range parts(before.undo) {
		if err := db.commit(ops); err != nil {
			return err
		}
	}
	return nil
}

// hasOtherDisk reports whether the database holds an identity whose disk ID is not disk.
func (db *DB) hasOtherDisk(disk uuid.UUID) bool {
	stored := db.storedDisk()
	return stored != uuid.Nil && stored != disk
}

// storedDisk returns the disk ID in the database, or uuid.Nil if it has no readable identity.
func (db *DB) storedDisk() uuid.UUID {
	return db.storedIdentity().Disk
}

// storedIdentity returns the identity in the database, or the zero value if it has no readable one.
func (db *DB) storedIdentity() Identity {
	var id Identity
	if text, err := db.get(identityKey); err != nil || json.Unmarshal(text, &id) != nil {
		return Identity{}
	}
	return id
}

// damaged returns an ErrDamaged with the given cause.
func (db *DB) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w", ErrDamaged, db.kv, fmt.Errorf(format, args...))
}
