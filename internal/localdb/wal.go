package localdb

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// wal follows the write-ahead log of badger from outside. Badger maps its logs into memory at full size, but as sparse
// files: a write to a page that the full disk cannot back ends the process with SIGBUS. So space on disk is taken ahead:
// for the log in use, and for the one that badger goes on with when that is full. Badger opens the latter by its number
// and is content with a file of size 0, even one that has space beyond its end.
type wal struct {
	file  *os.File // the log in use, to sync it after badger has gone on to the next
	id    int      // its number
	used  int64    // upper bound of what badger has put into the log and the memtable since the log began
	ready bool     // the next log is made, with its space
}

func (db *DB) walPath(id int) string { return filepath.Join(db.kv, fmt.Sprintf("%05d.mem", id)) }

// openWAL finds the log that badger has begun, takes its space and makes the next one.
func (db *DB) openWAL() error {
	logs, err := listFiles(db.kv, ".mem")
	if err != nil {
		return err
	}
	for _, path := range logs {
		id, err := strconv.Atoi(strings.TrimSuffix(filepath.Base(path), ".mem"))
		if err != nil {
			return fmt.Errorf("parse write-ahead log name %s: %w", path, err)
		}
		db.wal.id = max(db.wal.id, id)
	}
	if db.wal.file, err = os.OpenFile(db.walPath(db.wal.id), os.O_RDWR, 0); err != nil {
		return fmt.Errorf("open write-ahead log: %w", err)
	}
	if err := syncDir(db.kv); err != nil {
		return err
	}
	db.wal.used = entryBound(nil, nil) // heads
	done, err := allocate(db.wal.file, walSpace, false)
	if err != nil {
		return diskFull(err, "preallocate write-ahead log")
	}
	if !done {
		db.log.Warn().Str("dir", db.kv).Msg("file system does not support preallocation; a full disk may crash the broker")
	}
	if err := db.nextWAL(); err != nil {
		db.log.Warn().Err(err).Msg("cannot preallocate the local database's next write-ahead log; will retry")
	}
	return nil
}

// shrinkWAL releases the preallocated, unwritten tail of a log that a crash left behind, so that
// recovery can use the space. It returns the remaining size.
func shrinkWAL(path string) (int64, error) {
	const slack = 4 << 10 // the last transaction may itself end in a few zero bytes
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	size := int64(min(len(b), len(bytes.TrimRight(b, "\x00"))+slack))
	return size, os.Truncate(path, size)
}

// nextWAL makes the log that badger will go on with. Its name is durable before anything is written to it.
func (db *DB) nextWAL() error {
	if db.wal.ready {
		return nil
	}
	path := db.walPath(db.wal.id + 1)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := allocate(f, walSpace, true); err != nil {
		_ = os.Remove(path)
		return diskFull(err, "preallocate next write-ahead log")
	}
	if err := errors.Join(f.Sync(), syncDir(db.kv), db.allocateManifest()); err != nil {
		_ = os.Remove(path)
		return fmt.Errorf("create next write-ahead log: %w", err)
	}
	db.wal.ready = true
	return nil
}

// allocateManifest takes space for what badger appends to its manifest with each table: a torn line could not be read.
func (db *DB) allocateManifest() error {
	f, err := os.OpenFile(filepath.Join(db.kv, "MANIFEST"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	_, err = allocate(f, info.Size()+16<<10, true)
	return err
}

// makeWay sees to it that badger can take n more bytes: in the log in use, or by going on to the next log and flushing
// the full one to a table. It refuses with topology.ErrDiskFull.
func (db *DB) makeWay(n int64) error {
	if db.wal.used < memTable { // badger looks whether the log is full before it writes, so this write goes to it
		if db.copyOnWrite { // before Linux 6.17, btrfs wants free space for a mapped page even if it is preallocated
			return db.reclaimSpace(n + vfs.ExtentBytes)
		}
		return db.requestSpace(0)
	}
	return db.prepareRotation(n)
}

// awaitFileSystem blocks while the file system accepts no changes, because it is frozen or its
// journal is stuck. The caller holds mu.
//
// Badger would otherwise block in a page fault on its mapped log. The Go runtime cannot preempt a
// goroutine there, so the next garbage collection would stop the whole process, which could then
// neither report the stall nor disconnect its clients. The page fault updates the log's modification
// time; doing that first moves the wait into a system call, which blocks only its caller.
func (db *DB) awaitFileSystem() {
	_ = os.Chtimes(db.wal.file.Name(), time.Time{}, time.Now()) // only the wait matters
}

// prepareRotation secures the next log, the space for a table, and n more bytes. A full disk must
// not block votes and deletions, so there it borrows the ballast and accepts a smaller margin.
func (db *DB) prepareRotation(n int64) error {
	space := int64(rotationSpace)
	if db.checkFree(space+n) != nil {
		db.borrowed = db.giveBallast(space+n) == nil
		if space = tableSpace + restartSpace + n; !db.wal.ready {
			space += walSpace
		}
	}
	if err := db.requestSpace(space); err != nil {
		return err
	}
	if err := db.nextWAL(); err != nil {
		return err
	}
	return db.checkSteady(tableSpace + restartSpace + n)
}

// returnBallast takes back borrowed space before another program does. If badger is still flushing
// the previous log after a second, the space stays free until the next update.
func (db *DB) returnBallast() {
	if !db.borrowed {
		return
	}
	for deadline := time.Now().Add(time.Second); !isMissing(db.walPath(db.wal.id - 1)); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return
		}
	}
	db.borrowed = false
	_ = db.nextWAL() // prepareRotation tries again
	db.refillBallast()
}

// refillBallast grows the ballast toward its full size, as far as there is free space.
func (db *DB) refillBallast() {
	f, err := os.OpenFile(db.ballastPath(), os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return
	}
	if free, err := freeBytes(db.kv); err == nil && free > 0 {
		_, _ = allocate(f, min(ballastBytes, info.Size()+free), false)
	}
}

// wrote notes that n bytes at most went to badger, and follows it to the next log if it went there: that is when the file
// made ahead has got a size. What the full log holds is durable when wrote returns, so a later sync of the new log alone
// leaves nothing behind.
func (db *DB) wrote(n int64) error {
	db.wal.used += n
	if !db.wal.ready {
		return nil
	}
	next, err := os.OpenFile(db.walPath(db.wal.id+1), os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("open next write-ahead log: %w", err)
	}
	info, err := next.Stat()
	if err != nil || info.Size() == 0 {
		_ = next.Close()
		return err
	}
	full := db.wal.file
	db.wal = wal{file: next, id: db.wal.id + 1, used: n + entryBound(nil, nil)}
	err = full.Sync()
	_ = full.Close()
	if err != nil {
		return fmt.Errorf("sync previous write-ahead log: %w", err)
	}
	if db.borrowed {
		return nil // the table needs the free space
	}
	if err := db.nextWAL(); err != nil {
		db.log.Warn().Err(err).Msg("cannot preallocate the local database's next write-ahead log; will retry")
	}
	db.compactSoon()
	return nil
}

// requestSpace asks the owner of the disk for n bytes.
func (db *DB) requestSpace(n int64) error {
	if db.ensureSpace == nil {
		return nil
	}
	if err := db.ensureSpace(n); err != nil {
		if errors.Is(err, topology.ErrDiskFull) {
			return err
		}
		return fmt.Errorf("%w: %w", topology.ErrDiskFull, err)
	}
	return nil
}

// freeBytes returns how much this process can write to the file system of dir.
func freeBytes(dir string) (int64, error) {
	space, err := vfs.OS{}.Space(dir)
	return space.Usable(), err
}

// Badger writes a table within milliseconds of checkSteady. With less than steadyBelow to spare, the
// free space is first watched for steadyFor.
const (
	steadyBelow = 64 << 20
	steadyFor   = 50 * time.Millisecond
)

// checkSteady is checkFree before badger writes a table, which cannot be preallocated. It also fails
// if the disk fills so fast that the n bytes may be gone by then. A program that retries on a full
// disk thus takes released space while that is still an error, and not a SIGBUS.
func (db *DB) checkSteady(n int64) error {
	before, err := freeBytes(db.kv)
	if err != nil || before < n || before-n >= steadyBelow {
		return db.checkFree(n)
	}
	time.Sleep(steadyFor)
	after, _ := freeBytes(db.kv) // checkFree reports an error
	return db.checkFree(n + 2*max(0, before-after))
}

// checkFree refuses when the file system has less than n bytes free.
func (db *DB) checkFree(n int64) error {
	free, err := freeBytes(db.kv)
	if err != nil {
		return fmt.Errorf("check free space in %s: %w", db.kv, err)
	}
	if free < n {
		return fmt.Errorf("%w: %d bytes free in %s, %d needed", topology.ErrDiskFull, free, db.kv, n)
	}
	return nil
}

// diskFull wraps err, and topology.ErrDiskFull if it tells of a full disk.
func diskFull(err error, what string) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %s: %w", topology.ErrDiskFull, what, err)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// The ballast is a file that only takes space. A database that has to be opened or closed on a full disk gives it up: that
// is the space for the table that its log is flushed to. It gives up no more than is needed, so that it lasts for some starts.
const (
	ballastBytes = 4 << 20
	ballastSlack = 32 << 10 // what the file system may take for itself
	restartSpace = 1 << 20  // stays free beside a table, so that the ballast still suffices for Open
)

func (db *DB) ballastPath() string { return filepath.Join(db.dir, "ballast") }

// reclaimSpace sees to n free bytes, by the owner of the disk or by giving up the ballast.
func (db *DB) reclaimSpace(n int64) error {
	asked := db.requestSpace(n)
	free := db.checkFree(n)
	if free == nil {
		return nil
	}
	if err := db.giveBallast(n); err != nil {
		return errors.Join(free, asked, err)
	}
	db.log.Warn().Str("dir", db.dir).Int64("bytes", n).Msg("disk full; released part of the local database's ballast file")
	return db.checkFree(n)
}

// reclaimForTable is reclaimSpace for files that badger is about to create.
func (db *DB) reclaimForTable(n int64) error {
	if err := db.reclaimSpace(n); err != nil {
		return err
	}
	return db.checkSteady(n)
}

// giveBallast cuts the ballast by what is missing to n free bytes, no more: the rest is for the next time.
func (db *DB) giveBallast(n int64) error {
	free, err := freeBytes(db.kv)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(db.ballastPath(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := max(0, info.Size()-(n-free)-ballastSlack)
	if db.copyOnWrite {
		size -= size % vfs.ExtentBytes
	}
	if err := f.Truncate(size); err != nil {
		return err
	}
	if db.copyOnWrite {
		return vfs.OS{}.SyncAll(db.dir)
	}
	return f.Sync() // some file systems free the blocks only then
}

// takeBallast takes the ballast, or what is missing of it, when there is much more space than that.
func (db *DB) takeBallast() {
	path := db.ballastPath()
	if info, err := os.Stat(path); err == nil && info.Size() >= ballastBytes || db.checkFree(4*ballastBytes) != nil {
		return
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return
	}
	done, err := allocate(f, ballastBytes, false)
	_ = f.Close()
	if err != nil || !done {
		_ = os.Remove(path)
	}
}

// tableBound is the most that a table takes on disk which a log of n bytes is flushed to. Besides its entries, smaller there,
// it holds an index with the first key of each block, and a filter.
func tableBound(n int64) int64 { return min(tableSpace, 2*n+16<<10) }

// entryBound is the most that an entry takes in a log or memtable: a node of the skip list is the larger part.
func entryBound(key, value []byte) int64 {
	const nodeAndHeads = 96 + 8 + 8 + 12
	return int64(len(key) + len(value) + nodeAndHeads)
}

// syncDir makes the names in dir durable.
func syncDir(dir string) error { return vfs.OS{}.SyncDir(dir) }
