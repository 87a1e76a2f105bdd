package index

import (
	"sort"
	"sync"

	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/topology"
)

// NoTime marks an append time that is not known.
const NoTime = int64(-1 << 62)

// Entry is the place of a chunk within its segment.
type Entry struct {
	Offset topology.Offset // of the first record of the chunk
	Pos    int64           // where the chunk begins in the segment
	Time   int64           // highest append time of this chunk and those before it in the segment, ms
}

// Index is the sparse index of one open segment. Its first entry stands for a chunk at position 0 or later; entries
// ascend in offset, position and time.
//
// Reading it, making it again and saving it take their time: that is done under build, while mu, which rounds take too, is
// held for moments only. Entries are only ever added, so a slice taken under mu stays valid.
type Index struct {
	build sync.Mutex // before mu

	sync.Mutex
	loaded  bool
	entries []Entry // not loaded: of the chunks appended meanwhile
	saved   int     // entries that the file holds; under build
}

// Entries returns the entries, and whether the index is loaded.
func (x *Index) Entries() ([]Entry, bool) {
	x.Lock()
	defer x.Unlock()
	return x.entries, x.loaded
}

// install takes over what was read or made again of the first size bytes of the segment. What was appended behind them meanwhile
// is kept.
func (x *Index) install(entries []Entry, size int64) []Entry {
	x.Lock()
	defer x.Unlock()
	k := sort.Search(len(x.entries), func(i int) bool { return x.entries[i].Pos >= size })
	last := Last(entries)
	for _, e := range x.entries[k:] {
		e.Time = max(e.Time, last.Time)
		entries = append(entries, e)
	}
	x.entries, x.loaded = entries, true
	return entries
}

// Last is the last entry; position 0 when there is none.
func Last(entries []Entry) Entry {
	if n := len(entries); n > 0 {
		return entries[n-1]
	}
	return Entry{Time: NoTime}
}

// Append adds a chunk if it is far enough from the last entry.
func Append(entries []Entry, e Entry, interval int64) []Entry {
	last := Last(entries)
	e.Time = max(e.Time, last.Time)
	if e.Pos-last.Pos < interval {
		return entries
	}
	return append(entries, e)
}

// SearchOffset is the index of the last entry at or before offset, -1 if none.
func SearchOffset(entries []Entry, offset topology.Offset) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].Offset > offset }) - 1
}

// SearchTime is the index of the last entry whose time is before t, -1 if none.
func SearchTime(entries []Entry, t int64) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].Time >= t }) - 1
}

// Add records a batch if it is at least interval bytes after the last entry. The caller holds the lock.
func (x *Index) Add(e Entry, interval int64) { x.entries = Append(x.entries, e, interval) }

// Len returns the number of entries in memory. The index must not be in use.
func (x *Index) Len() int { return len(x.entries) }

// MarkLoaded declares that a new segment has no index file to load.
func (x *Index) MarkLoaded() {
	x.Lock()
	defer x.Unlock()
	x.loaded = true
}

// Load returns the entries of a segment of size bytes that ends at offset until. Unless they are in
// memory, it reads the valid part of the file and passes the outcome to extend, which adds the rest
// from the segment. synced returns the durable size of the segment.
func (x *Index) Load(file File, size int64, until topology.Offset,
	extend func([]Entry, error) ([]Entry, error), synced func() int64) ([]Entry, error) {
	x.build.Lock()
	defer x.build.Unlock()
	if entries, loaded := x.Entries(); loaded {
		return entries, nil
	}
	entries, err := file.read(size, until)
	x.saved = len(entries)
	if entries, err = extend(entries, err); err != nil {
		return nil, err
	}
	worthSaving := len(entries)-x.saved > 8 // the segment may be closed again soon
	if entries = x.install(entries, size); worthSaving {
		_ = x.save(file, synced())
	}
	return entries, nil
}

// Rebuild deletes the file, and replaces the entries of the first size bytes with the result of scan.
func (x *Index) Rebuild(file File, size int64, scan func() ([]Entry, error)) ([]Entry, error) {
	x.build.Lock()
	defer x.build.Unlock()
	if err := vfs.RemoveIfExists(file.FS, file.Name); err != nil {
		return nil, err
	}
	x.saved = 0
	entries, err := scan()
	if err != nil {
		return nil, err
	}
	return x.install(entries, size), nil
}
