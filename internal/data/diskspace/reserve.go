package diskspace

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/topology"
)

// Usage tells how full the disk is.
type Usage struct {
	Total   int64 // bytes of the file system
	Free    int64 // bytes that are free, the reserve file not counted
	Reserve int64 // bytes that the reserve file holds now
	Kept    int64 // of Free, kept back from produce
	Full    bool  // produce is refused
}

// Reserve guards the reserve (docs/internals/design.md, section 5). A part of the disk, the reserve, is kept from produce: half of it,
// 64 MiB at most, is held by a preallocated file, the rest must be free for produce to be admitted. Positions, topics and the database
// live from what is free; when somebody else has filled the disk, the file is given up piece by piece, no more than is
// needed for the next write, so that a writer who still fills the disk cannot take all of it. The last quarter is for what frees
// room. It is taken back when there is room.
type Reserve struct {
	fs     vfs.FS
	dir    string
	hold   int64 // size of the whole reserve file
	floor  int64 // bytes that must be free for produce
	piece  int64 // the reserve file is given up by this much at least
	slack  int64 // stays free after each write from the reserve
	logger zerolog.Logger

	mu    sync.Mutex
	file  vfs.File
	held  int64 // size of the reserve file now
	full  bool
	last  vfs.Space
	ample time.Time // when the disk was last seen to have ample room; zero since it had not
	since int64     // bytes that were admitted since then
	lent  time.Time // when EnsureLast last provided space for a large write, which may still be running
}

// While a disk has far more room than the reserve asks for it is not looked at for each write: others would have to write
// ampleRoom within ampleTime, and then a write fails as on any full disk.
const (
	ampleSpace = 256 << 20 // beside twice the floor
	ampleTime  = 100 * time.Millisecond
)

// maxHold bounds the reserve file: more is never needed to keep positions and the database going.
const maxHold = 64 << 20

// lastSlack is what a small write takes on disk beside its bytes: blocks, a new file, its directory.
const lastSlack = 64 << 10

// lentFor is how long the database may take to write a table into the space that it was given.
const lentFor = 5 * time.Second

// Config tunes a Reserve. Dir is required.
type Config struct {
	Dir    string // the data folder; it is made if there is none
	FS     vfs.FS // default OS{}
	Bytes  int64  // kept back from produce; default the larger of 16 MiB and 2 % of the disk
	Logger zerolog.Logger
}

// Open opens the reserve of a data folder, before the database: so that a broker can start on a full disk. The
// Store that it is given to closes it. A disk without room for the reserve is full, not an error.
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
	if cfg.Bytes <= 0 {
		cfg.Bytes = max(16<<20, space.Total/50)
	}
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
	r.Refresh()
	if err := r.fs.SyncDir(r.dir); err != nil {
		return nil, errors.Join(fmt.Errorf("open the reserve: %w", err), r.file.Close())
	}
	return r, nil
}

// Refresh looks at the disk, takes back the reserve where there is room, and decides whether produce is admitted.
func (r *Reserve) Refresh() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refresh(0)
}

// refresh does that. n more bytes are about to be written. The caller holds mu.
func (r *Reserve) refresh(n int64) {
	space, err := r.fs.Space(r.dir)
	if err != nil {
		return // the next write will tell
	}
	missing := r.hold - r.held
	// Taking back needs more room than giving up leaves, so that the two do not take turns.
	if missing > 0 && space.Free-missing >= r.floor+r.floor/4 && r.file.Allocate(r.hold) == nil && r.file.Sync() == nil {
		r.held = r.hold
		space.Free -= missing
	}
	// The last quarter makes the next deletion possible, so it is restored from any free space.
	if missing := r.hold/4 - r.held; missing > 0 && space.Free-missing >= r.slack+2*lastSlack && time.Since(r.lent) > lentFor &&
		r.file.Allocate(r.hold/4) == nil {
		r.held = r.hold / 4
		space.Free -= missing
	}
	r.observe(space)
	was := r.full
	low := r.floor
	if was {
		low += r.floor / 8
	}
	r.full = r.held < r.hold || space.Free-n < low
	if was != r.full {
		event := r.logger.Info()
		if r.full {
			event = r.logger.Warn()
		}
		event.Int64("free", space.Free).Int64("reserve", r.held).Bool("full", r.full).Msg("disk full state changed")
	}
}

// Admit says whether produce may write n bytes. The error wraps topology.ErrDiskFull.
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

// Ensure makes sure that n bytes can be written beside produce, giving up as much of the reserve as that takes, but for its last
// quarter. The error wraps topology.ErrDiskFull. It may be called at any time, by whoever is about to write.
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

// EnsureLast is Ensure for what comes before room is freed: the deletion of a topic, or the next log of the database. It has the
// last quarter too, and takes no more of it than it needs, as whoever fills the disk takes the rest.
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
	if err := r.shrink(min(r.held, n+lastSlack-r.last.Free)); err != nil {
		return err
	}
	return r.checkFree(n)
}

// ensure frees n bytes, but does not shrink the reserve file below keep. The caller holds mu.
func (r *Reserve) ensure(n, keep int64) error {
	space, err := r.fs.Space(r.dir)
	if err != nil {
		return fmt.Errorf("check free space: %w", err)
	}
	r.observe(space)
	if space.Free >= n+r.slack {
		return nil
	}
	if give := min(r.held-keep, max(r.piece, n+r.slack-space.Free)); give > 0 {
		if err := r.shrink(give); err != nil {
			return err
		}
	}
	return r.checkFree(n)
}

// shrink cuts the reserve file by n bytes. The caller holds mu.
func (r *Reserve) shrink(n int64) error {
	if err := r.file.Truncate(r.held - n); err != nil {
		return errors.Join(fmt.Errorf("%w: cannot shrink the reserve file", topology.ErrDiskFull), err)
	}
	r.held -= n
	r.full = true
	r.logger.Warn().Int64("bytes", n).Int64("reserve", r.held).Msg("disk full; released part of the reserve")
	space, err := r.fs.Space(r.dir)
	if err != nil {
		return fmt.Errorf("check free space: %w", err)
	}
	r.observe(space)
	return nil
}

// checkFree refuses n bytes where they were not free when the disk was last seen. The caller holds mu.
func (r *Reserve) checkFree(n int64) error {
	if r.last.Free < n {
		return fmt.Errorf("%w: %d bytes free and the reserve is exhausted", topology.ErrDiskFull, r.last.Free)
	}
	return nil
}

// observe notes how full the disk is. The caller holds mu.
func (r *Reserve) observe(s vfs.Space) {
	r.last, r.ample, r.since = s, time.Time{}, 0
	if s.Free >= 2*r.floor+ampleSpace {
		r.ample = time.Now()
	}
}

// isAmple tells whether n more bytes may be written without a look at the disk, and counts them if so. The caller holds mu.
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

// Usage tells how full the disk is.
func (r *Reserve) Usage() Usage {
	r.mu.Lock()
	defer r.mu.Unlock()
	if space, err := r.fs.Space(r.dir); err == nil {
		r.observe(space)
	}
	return Usage{Total: r.last.Total, Free: r.last.Free, Reserve: r.held, Kept: r.floor, Full: r.full}
}

// Close closes the reserve file, which stays.
func (r *Reserve) Close() error { return r.file.Close() }
