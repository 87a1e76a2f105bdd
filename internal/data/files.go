package data

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	logsDir     = "logs"
	journalDir  = "journal"
	reserveFile = "reserve"
	segmentExt  = ".log"
	indexExt    = ".index"
	newExt      = ".new" // behind the name of a file that is to be replaced
)

// paths knows where things are below the data folder.
type paths struct{ root string }

func (p paths) logs() string             { return filepath.Join(p.root, logsDir) }
func (p paths) topic(t uuid.UUID) string { return filepath.Join(p.root, logsDir, t.String()) }
func (p paths) journal() string          { return filepath.Join(p.root, journalDir) }

func (p paths) journalFile(i int) string {
	return filepath.Join(p.journal(), strconv.Itoa(i)+".journal")
}

func (p paths) log(id topology.LogID) string {
	return filepath.Join(p.topic(id.Topic), strconv.Itoa(int(id.Partition)))
}

func (p paths) file(id topology.LogID, base topology.Offset, ext string) string {
	return filepath.Join(p.root, fmt.Sprintf("%s/%s/%d/%020d%s", logsDir, id.Topic, id.Partition, base, ext))
}

// maxIdleEntries limits the index entries of idle files to 24 MiB, however many files may be open.
const maxIdleEntries = 1 << 20

// files is an LRU cache of open segments. It exceeds max only while more files are in use.
type files struct {
	fs  FS
	max int

	mu      sync.Mutex
	open    int
	pins    map[*Pin]struct{}
	entries int    // in the indexes of idle handles
	idle    handle // ends of the ring of handles that nobody uses: next is the one used last, prev the one used longest ago
}

// handle is an open segment file and its index. It is in use until released as often as acquired.
type handle struct {
	File
	idx  index
	seg  *segment
	refs int
	dead bool // the segment is gone: close at the last release

	prev, next *handle // in the ring of idle ones
}

// unlink removes h from the idle ring. The caller holds mu.
func (c *files) unlink(h *handle) {
	h.prev.next, h.next.prev = h.next, h.prev
	h.prev, h.next = nil, nil
	c.entries -= len(h.idx.entries)
}

// link makes h the most recently used idle handle. The caller holds mu.
func (c *files) link(h *handle) {
	h.prev, h.next = &c.idle, c.idle.next
	h.prev.next, h.next.prev = h, h
	c.entries += len(h.idx.entries) // an idle handle's index does not change
}

// init prepares an empty cache.
func (c *files) init() {
	c.idle.prev, c.idle.next = &c.idle, &c.idle
	c.pins = map[*Pin]struct{}{}
}

// openMode says how a file that is not open is opened.
type openMode int

const (
	mustExist openMode = iota
	mayExist           // make it if there is none
	anew               // make it, and empty what a failed round left
)

// acquire opens the file of a segment unless it is open. The caller releases the handle.
func (s *Store) acquire(l *log, seg *segment, mode openMode) (*handle, error) {
	for {
		h, drops := s.files.opened(seg)
		if h != nil {
			return h, nil
		}
		f, err := s.files.openFile(s.paths.file(l.id, seg.base, segmentExt), mode)
		if err != nil {
			return nil, err
		}
		if h = s.files.keep(seg, f, drops); h != nil {
			return h, nil
		}
	}
}

// keep makes f the open file of a segment, unless another was faster, with one more user. It closes f and returns nil when the file
// was dropped since there were so many drops: f may be one that another has taken the place of.
func (c *files) keep(seg *segment, f File, drops int) *handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	if seg.drops != drops {
		_ = f.Close()
		return nil
	}
	if h := seg.handle; h != nil {
		_ = f.Close()
		c.use(h)
		return h
	}
	h := &handle{File: f, seg: seg, refs: 1}
	seg.handle = h
	c.open++
	c.evict()
	return h
}

// opened is the open file of a segment with one more user, nil if it is not open, and how often it was dropped.
func (c *files) opened(seg *segment) (h *handle, drops int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if seg.handle != nil {
		c.use(seg.handle)
	}
	return seg.handle, seg.drops
}

func (c *files) openFile(name string, mode openMode) (File, error) {
	if mode == mustExist {
		return c.fs.Open(name, os.O_RDWR)
	}
	f, err := c.fs.Open(name, os.O_RDWR|os.O_CREATE)
	if err != nil || mode == mayExist {
		return f, err
	}
	size, err := f.Size()
	if err == nil && size > 0 {
		err = f.Truncate(0)
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// use counts one more user. The caller holds mu.
func (c *files) use(h *handle) {
	if h.refs == 0 {
		c.unlink(h)
	}
	h.refs++
}

// wouldEvict reports whether opening seg would close another file.
func (c *files) wouldEvict(seg *segment) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return seg.handle == nil && c.open >= c.max
}

// evict closes idle files until the cache is within its limits. The caller holds mu.
func (c *files) evict() {
	for (c.open > c.max || c.entries > maxIdleEntries) && c.idle.prev != &c.idle {
		h := c.idle.prev
		c.unlink(h)
		c.shut(h)
	}
}

func (c *files) shut(h *handle) {
	h.seg.handle = nil
	c.open--
	_ = h.Close()
}

// release ends one use.
func (c *files) release(h *handle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h.refs--
	if h.refs > 0 {
		return
	}
	if h.dead {
		c.open--
		_ = h.Close()
		return
	}
	c.link(h)
	c.evict()
}

// drop closes the file of seg as soon as nobody uses it; the next acquire opens it anew. Who puts another file in its place drops it
// after that.
func (c *files) drop(seg *segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seg.drops++
	h := seg.handle
	if h == nil {
		return
	}
	if h.refs == 0 {
		c.unlink(h)
		c.shut(h)
		return
	}
	h.dead = true
	seg.handle = nil
}

// dropped tells whether the file of seg was dropped since there were so many drops.
func (c *files) dropped(seg *segment, drops int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return seg.drops != drops
}

// count is the number of open files.
func (c *files) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.open
}
