// Package diskspace withholds part of a disk from produce (docs/internals/storage.md), so that
// committed offsets, topics and the database still work when it is full. A preallocated file holds half
// of the reserve, at most 64 MiB; the rest must stay free. If another process fills the disk, the file
// shrinks in small steps, and its last quarter is kept for writes that free space. Produce is admitted
// only while the file has its full size.
package diskspace

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// Usage describes the space of a disk.
type Usage struct {
	Total   int64 // bytes of the file system
	Free    int64 // free bytes, excluding the reserve file
	Reserve int64 // current size of the reserve file
	Kept    int64 // the part of Free that is withheld from produce
	Full    bool  // produce is rejected

	Allowance int64 // bytes that the writes which finish jobs may still take from the reserve
	Depletion Depletion
}

// Reserve guards the reserved space of one disk. It is safe for concurrent use.
type Reserve struct {
	fs     vfs.FS
	dir    string
	hold   int64 // full size of the reserve file
	floor  int64 // bytes that must be free for produce
	piece  int64 // minimum step by which the file shrinks
	slack  int64 // stays free after each write from the reserve
	logger zerolog.Logger

	mu    sync.Mutex
	file  vfs.File
	held  int64 // current size of the file
	full  bool
	spent int64 // of the allowance
	last  vfs.Space
	ample time.Time // when the disk last had ample space; zero if it had not at the last check
	since int64     // bytes admitted since then
	lent  time.Time // when EnsureLast last provided space for a large write, which may still be running

	publishedMu sync.Mutex // unlike mu, never held during a disk call
	published   Usage
}

// A disk with ample space is checked only once per ampleTime. If other processes fill it within that
// time, a write fails as on any full disk.
const (
	ampleSpace = 256 << 20 // in addition to twice the floor
	ampleTime  = 100 * time.Millisecond
)

// maxHold bounds the reserve file. Committed offsets and the database never need more.
const maxHold = 64 << 20

// lastSlack is the overhead of a small write: partial blocks, a new file and its directory.
const lastSlack = 64 << 10

// lentFor is how long the database may take to write a table into the space that it was given.
const lentFor = 5 * time.Second

// Config tunes a Reserve. Dir is required.
type Config struct {
	Dir    string // the data directory; created if missing
	FS     vfs.FS // default vfs.OS
	Bytes  int64  // withheld from produce; default 16 MiB or 2% of the disk, whichever is larger
	Logger zerolog.Logger
}

// Open opens the reserve. A broker does so before it opens its database, so that it can start on a
// full disk, which is not an error here. The store that receives the reserve closes it.
func Open(cfg Config) (*Reserve, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.OS{}
	}
	if err := cfg.FS.MkdirAll(cfg.Dir); err != nil {
		return nil, fmt.Errorf("open the reserve: %w", err)
	}
	space, err := cfg.FS.Space(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("open the reserve: %w", err)
	}
	cfg.Bytes = cmp.Or(cfg.Bytes, max(16<<20, space.Total/50))
	hold := min(cfg.Bytes/2, maxHold)
	r := &Reserve{
		fs: cfg.FS, dir: cfg.Dir, hold: hold, floor: cfg.Bytes - hold, piece: hold / 8, slack: hold / 32,
		logger: cfg.Logger.With().Str("component", "reserve").Logger(),
	}
	if r.file, err = r.fs.Open(filepath.Join(r.dir, "reserve"), os.O_RDWR|os.O_CREATE); err != nil {
		return nil, fmt.Errorf("open the reserve: %w", err)
	}
	if r.held, err = r.file.Size(); err != nil {
		return nil, errors.Join(fmt.Errorf("open the reserve: %w", err), r.file.Close())
	}
	if r.held > r.hold && r.file.Truncate(r.hold) == nil {
		r.held = r.hold
	}
	// The stored reserve may be one extent, of which a truncation would free nothing.
	if space.CopyOnWrite && space.Free > 2*cfg.Bytes && r.file.Truncate(0) == nil {
		r.held = 0
	}
	r.Refresh()
	if err := r.fs.SyncDir(r.dir); err != nil {
		return nil, errors.Join(fmt.Errorf("open the reserve: %w", err), r.file.Close())
	}
	return r, nil
}

// Refresh checks the disk, regrows the reserve file if possible, and decides whether it is full.
func (r *Reserve) Refresh() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refresh(0)
}

// refresh is Refresh before a write of n bytes. The caller holds mu, as for all unexported methods.
func (r *Reserve) refresh(n int64) {
	space, err := r.fs.Space(r.dir)
	if err != nil {
		return // the next write reports the error
	}
	missing := r.hold - r.held
	// The margin keeps growing and shrinking from alternating.
	if missing > 0 && space.Free-missing >= r.floor+r.floor/4 && r.file.Allocate(r.hold) == nil && r.file.Sync() == nil {
		r.held = r.hold
		space.Free -= missing
	}
	// The last quarter makes the next deletion possible, so it is restored from any free space.
	if missing := r.hold/4 - r.held; missing > 0 && space.Usable()-missing >= r.slack+2*lastSlack && time.Since(r.lent) > lentFor &&
		r.file.Allocate(r.hold/4) == nil {
		r.held = r.hold / 4
		space.Free, space.Privileged = max(0, space.Free-missing), min(space.Privileged, space.Usable()-missing)
	}
	r.observe(space)
	was := r.full
	low := r.floor
	if was {
		low += r.floor / 8
	}
	r.full = r.held < r.hold || space.Free-n < low
	if was != r.full {
		r.publish()
		event := r.logger.Info()
		if r.full {
			event = r.logger.Warn()
		}
		event.Int64("free", space.Free).Int64("reserve", r.held).Bool("full", r.full).Msg("disk full state changed")
	}
}

// Admit returns an error that wraps topology.ErrDiskFull unless produce may write n bytes.
func (r *Reserve) Admit(n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isAmple(n) {
		return nil
	}
	r.refresh(n)
	if !r.full {
		return nil
	}
	return fmt.Errorf("%w: %d bytes free, %d reserved", topology.ErrDiskFull, r.last.Free, r.floor)
}

// Ensure frees n bytes for an internal write, using all but the last quarter of the reserve file. Its
// error wraps topology.ErrDiskFull.
func (r *Reserve) Ensure(n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ensure(n, r.hold/4)
}

// EnsureScratch is Ensure for the temporary files of compaction. It leaves half of the reserve file
// to committed offsets and deletions.
func (r *Reserve) EnsureScratch(n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ensure(n, r.hold/2)
}

// EnsureLast is Ensure for writes that lead to free space, such as a topic deletion or a new database
// log. It may use the last quarter, but releases only as much of it as it needs.
func (r *Reserve) EnsureLast(n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n > lastSlack {
		r.lent = time.Now()
	}
	err := r.ensure(n, r.hold/4)
	if err == nil || r.held == 0 {
		return err
	}
	if err := r.shrink(min(r.held, n+lastSlack-r.last.Usable())); err != nil {
		return err
	}
	return r.checkFree(n)
}

// ensure frees n bytes, but does not shrink the reserve file below keep.
func (r *Reserve) ensure(n, keep int64) error {
	if err := r.measure(); err != nil || r.last.Usable() >= n+r.slack {
		return err
	}
	if give := min(r.held-keep, max(r.piece, n+r.slack-r.last.Usable())); give > 0 {
		if err := r.shrink(give); err != nil {
			return err
		}
	}
	return r.checkFree(n)
}

func (r *Reserve) shrink(n int64) error {
	if r.last.CopyOnWrite {
		n += (r.held - n) % vfs.ExtentBytes
	}
	if err := r.file.Truncate(r.held - n); err != nil {
		return errors.Join(fmt.Errorf("%w: cannot shrink the reserve file", topology.ErrDiskFull), err)
	}
	r.held -= n
	r.full = true
	r.publish()
	r.logger.Warn().Int64("bytes", n).Int64("reserve", r.held).Msg("disk full; released part of the reserve")
	if r.last.CopyOnWrite {
		_ = r.fs.SyncAll(r.dir) // if it fails, the measurement shows no new space
	}
	return r.measure()
}

func (r *Reserve) measure() error {
	space, err := r.fs.Space(r.dir)
	if err != nil {
		return fmt.Errorf("check free space: %w", err)
	}
	r.observe(space)
	return nil
}

// checkFree returns an error unless n bytes were free at the last check.
func (r *Reserve) checkFree(n int64) error {
	if r.last.Usable() < n {
		return fmt.Errorf("%w: %d bytes free and the reserve is exhausted", topology.ErrDiskFull, r.last.Usable())
	}
	return nil
}

func (r *Reserve) observe(s vfs.Space) {
	r.last, r.ample, r.since = s, time.Time{}, 0
	r.refund()
	if s.Free >= 2*r.floor+ampleSpace {
		r.ample = time.Now()
	}
	r.publish()
}

func (r *Reserve) publish() {
	r.publishedMu.Lock()
	defer r.publishedMu.Unlock()
	r.published = Usage{Total: r.last.Total, Free: r.last.Free, Reserve: r.held, Kept: r.floor, Full: r.full}
	r.published.Allowance, r.published.Depletion = r.allowance()
}

// isAmple reports whether n more bytes may be written without a check, and counts them if so.
func (r *Reserve) isAmple(n int64) bool {
	if r.full || r.held < r.hold || r.ample.IsZero() || time.Since(r.ample) > ampleTime || r.since+n > ampleSpace/2 {
		return false
	}
	r.since += n
	return true
}

// IsFull reports whether produce was rejected when the disk was last checked.
func (r *Reserve) IsFull() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.full
}

// Usage checks the disk and returns its usage.
func (r *Reserve) Usage() Usage {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.measure() // on error, report the last measurement
	return r.LastUsage()
}

// LastUsage returns the result of the latest check. It never waits for the disk.
func (r *Reserve) LastUsage() Usage {
	r.publishedMu.Lock()
	defer r.publishedMu.Unlock()
	return r.published
}

// Close closes the reserve file, and leaves it on the disk.
func (r *Reserve) Close() error { return r.file.Close() }
