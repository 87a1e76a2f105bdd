package localdb

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// DB is the open database. All methods are safe for concurrent use.
type DB struct {
	dir         string // of Config
	kv          string // folder of badger in it
	copyOnWrite bool   // see vfs.Space
	log         zerolog.Logger
	ensureSpace func(int64) error
	metrics     *metrics
	badger      *badger.DB
	lock        *DirLock
	identity    atomic.Pointer[Identity]
	identityMu  sync.Mutex // serializes changes of identity

	life   sync.Mutex
	closed bool
	ops    sync.WaitGroup // calls under way; none is added once closed

	failure failure // of a write or sync: nothing is written any more

	mu      sync.Mutex // one transaction at a time
	wal     wal
	summary summary // of the last committed transaction

	syncing sync.Mutex // one sync at a time
	synced  uint64     // last transaction that this process made durable; <= summary.Seq
	witness witness

	borrowed bool // under mu: part of the ballast is released for a table

	compacting atomic.Bool
	background sync.WaitGroup // the compaction
}

// Open opens the database in cfg.Dir, or makes it, and counts the start. It fails with ErrLocked, ErrNewer,
// ErrOtherOrdinal, ErrDamaged, topology.ErrDiskFull or an error of the file system. The caller closes the DB.
func Open(cfg Config) (*DB, error) {
	db, err := open(cfg)
	if err != nil {
		return nil, fmt.Errorf("local database: %w", err)
	}
	return db, nil
}

func open(cfg Config) (_ *DB, err error) {
	db := &DB{
		dir:         cfg.Dir,
		kv:          filepath.Join(cfg.Dir, "kv"),
		log:         cfg.Logger,
		ensureSpace: cfg.EnsureSpace,
		metrics:     newMetrics(cfg.Registerer),
		witness:     witness{path: cmp.Or(cfg.Witness, filepath.Join(cfg.Dir, "witness"))},
		failure:     failure{set: make(chan struct{})},
	}
	if cfg.Lock != nil {
		db.lock, err = cfg.Lock.share()
	} else {
		db.lock, err = Lock(cfg.Dir)
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = db.shut()
		}
	}()
	if isMissing(db.kv) && isMissing(filepath.Join(cfg.Dir, "SCHEMA")) {
		// Removing the whole directory is how an operator asks for a new database.
		if err := db.witness.clear(); err != nil {
			return nil, err
		}
	}
	if err := checkSchema(cfg.Dir); err != nil {
		return nil, err
	}
	logs, err := db.prepare()
	if err != nil {
		return nil, err
	}
	if err := db.openBadger(); err != nil {
		return nil, err
	}
	if err := db.awaitTables(logs); err != nil {
		return nil, err
	}
	if err := db.settle(cfg.Ordinal); err != nil {
		return nil, err
	}
	db.metrics.register(db)
	return db, nil
}

// openBadger opens badger. Badger flattens its errors to text, so an error counts as damage unless
// it contains the text of an operating system error that says nothing about the files' contents.
func (db *DB) openBadger() (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = db.damaged("replay write-ahead log: %v", cause)
		}
	}()
	b, err := badger.Open(badgerOptions(db.kv, badgerLog{db.log, func(err error) { _ = db.fail(err) }}))
	if err == nil {
		db.badger = b
		return nil
	}
	for _, errno := range []syscall.Errno{
		syscall.ENOSPC, syscall.EDQUOT, syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.EMFILE,
		syscall.ENFILE, syscall.ENOMEM, syscall.ENODEV, syscall.EINVAL, syscall.EFBIG, syscall.EIO,
	} {
		switch {
		case !strings.Contains(err.Error(), errno.Error()):
		case vfs.IsNoSpace(errno):
			return fmt.Errorf("%w: %s: %w", topology.ErrDiskFull, db.kv, err)
		default:
			return fmt.Errorf("open %s: %w", db.kv, err)
		}
	}
	if errors.Is(err, badger.ErrEncryptionKeyMismatch) { // the database is never encrypted
		return db.damaged("%s is corrupt", badger.KeyRegistryFileName)
	}
	return db.damaged("%w", err)
}

// dropStoredBallast removes the ballast if the disk has ample space to allocate it again. A stored
// one may be a single extent, of which a copy-on-write file system frees no part.
func (db *DB) dropStoredBallast(free int64) {
	if free > 8*ballastBytes {
		_ = os.Remove(db.ballastPath())
	}
}

// prepare checks the tables and frees the space that badger needs to open. It returns the paths of
// the write-ahead logs that badger will flush to tables.
func (db *DB) prepare() ([]string, error) {
	if err := os.MkdirAll(db.kv, 0o750); err != nil {
		return nil, err
	}
	space, err := vfs.OS{}.Space(db.kv)
	if err != nil {
		return nil, err
	}
	if db.copyOnWrite = space.CopyOnWrite; db.copyOnWrite {
		if err := overwriteInPlace(db.kv); err != nil {
			db.log.Warn().Err(err).Str("dir", db.kv).Msg("cannot disable copy-on-write; a full disk may crash the broker")
		}
		db.dropStoredBallast(space.Free)
	}
	// The directories must be durable before the witness refers to their contents.
	if err := errors.Join(syncDir(db.dir), syncDir(filepath.Dir(db.dir))); err != nil {
		return nil, err
	}
	manifest, err := db.readManifest()
	if err != nil {
		return nil, err
	}
	if err := db.checkTables(manifest.Tables); err != nil {
		return nil, err
	}
	if err := db.trimManifest(manifest); err != nil {
		return nil, err
	}
	if err := removeUnusedLogs(db.kv); err != nil {
		return nil, err
	}
	logs, err := listFiles(db.kv, ".mem")
	if err != nil {
		return nil, err
	}
	var tables int64
	for _, path := range logs {
		size, err := shrinkWAL(path)
		if err != nil {
			return nil, err
		}
		tables += tableBound(size)
	}
	// Each log left by a process that did not close is flushed to a table, and a new log begins.
	if err := db.reclaimForTable(tables + walSpace + 64<<10); err != nil {
		return nil, err
	}
	return logs, allocateDiscard(db.kv)
}

// awaitTables waits until badger, which does so in the background, has flushed the logs that it found: it removes each
// then. The space that these tables need is so not given to anything else.
func (db *DB) awaitTables(logs []string) error {
	deadline := time.NewTimer(time.Minute)
	defer deadline.Stop()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for _, log := range logs {
		for !isMissing(log) {
			select {
			case <-db.failure.set:
				return db.failure.err
			case <-deadline.C:
				return fmt.Errorf("write-ahead log %s was not flushed within a minute", log)
			case <-tick.C:
			}
		}
	}
	return nil
}

// settle preallocates the log, verifies the database, finishes an interrupted update and counts the
// start.
func (db *DB) settle(ordinal topology.Ordinal) error {
	if err := db.openWAL(); err != nil {
		return err
	}
	if err := db.verify(); err != nil {
		return err
	}
	if err := db.finishIntents(); err != nil {
		return err
	}
	if err := db.begin(ordinal); err != nil {
		return err
	}
	db.takeBallast()
	db.compactSoon()
	return nil
}

// Close ends the database: it waits for calls under way, then flushes what is in memory to one table, unless the database
// has failed: then it writes nothing, and the folder stays locked until the process ends. Calls after it get ErrClosed.
func (db *DB) Close() error {
	db.life.Lock()
	if db.closed {
		db.life.Unlock()
		return nil
	}
	db.closed = true
	db.life.Unlock()
	db.ops.Wait()
	db.background.Wait()
	db.metrics.unregister()

	var err error
	if db.failure.get() == nil {
		err = db.syncTo(db.summary.Seq) // so that the witness covers unsynced updates too
	}
	if err := errors.Join(err, db.shut()); err != nil {
		return fmt.Errorf("close local database: %w", err)
	}
	return nil
}

// shut lets go of all that open took. On a full disk badger is not closed, since that writes a table: all stays in its log,
// which the next Open reads. After a failure it is not closed either, and the folder stays locked, as badger may still be
// trying to write; both end with the process.
func (db *DB) shut() (err error) {
	if db.badger != nil && db.failure.get() != nil {
		return nil // what badger logs to keeps db alive, and with it the open lock file
	}
	if db.badger != nil {
		if err = db.reclaimForTable(tableBound(db.wal.used)); err != nil {
			db.log.Warn().Err(err).Msg("not enough free space to flush the local database; keeping its write-ahead log")
			err = db.badger.Sync()
		} else {
			err = db.badger.Close()
			err = errors.Join(err, removeUnusedLogs(db.kv))
			db.refillBallast() // the next Open needs the space of the removed logs
		}
	}
	if db.wal.file != nil {
		_ = db.wal.file.Close()
	}
	db.witness.close()
	return errors.Join(err, db.lock.Close())
}

// enter counts a call in, unless the database is closed; leave counts it out.
func (db *DB) enter() error {
	db.life.Lock()
	defer db.life.Unlock()
	if db.closed {
		return ErrClosed
	}
	db.ops.Add(1)
	return nil
}

func (db *DB) leave() { db.ops.Done() }

// removeUnusedLogs removes the logs that were made and never written, ahead or by a process that was killed then: they have no
// bytes, which badger takes for an error.
func removeUnusedLogs(dir string) error {
	logs, err := listFiles(dir, ".mem", ".vlog")
	if err != nil {
		return err
	}
	for _, path := range logs {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case info.Size() == 0:
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}

// allocateDiscard makes the file of discard statistics ahead, as small as badger takes it, with its space on disk.
func allocateDiscard(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, "DISCARD"), os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := max(info.Size(), 4<<10)
	done, err := allocate(f, size, false)
	if err == nil && !done {
		err = f.Truncate(size)
	}
	return err
}

// listFiles returns the paths of the files in dir that have one of the extensions.
func listFiles(dir string, extensions ...string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	var paths []string
	for _, e := range entries {
		if slices.Contains(extensions, filepath.Ext(e.Name())) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
