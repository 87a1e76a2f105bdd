package segment

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

func TestCacheClosesOnlyIdleFiles(t *testing.T) {
	var id topology.LogID
	dir := NewDir(memfs.New(1, 1<<30), "/data")
	if err := dir.FS.MkdirAll(dir.LogPath(id)); err != nil {
		t.Fatal(err)
	}
	cache := NewCache(dir, 2)
	var handles []*Handle
	for base := range topology.Offset(3) {
		h, err := cache.Acquire(id, New(base, 0), Overwrite)
		if err != nil {
			t.Fatal(err)
		}
		handles = append(handles, h)
	}
	if n := cache.Len(); n != 3 {
		t.Fatalf("%d files are open while 3 are in use", n)
	}
	for _, h := range handles {
		cache.Release(h)
	}
	if h, _ := cache.Lookup(handles[0].seg); h != nil || cache.Len() != 2 {
		t.Fatalf("the first idle file is still open, or %d files are", cache.Len())
	}
	h, _ := cache.Lookup(handles[2].seg)
	cache.Drop(h.seg)
	if err := h.WriteV([][]byte{{1}}, 0); err != nil {
		t.Errorf("a dropped file was closed while in use: %v", err)
	}
	if cache.Release(h); cache.Len() != 1 {
		t.Errorf("%d files are open after the release of a dropped one, want 1", cache.Len())
	}
	if bases, err := dir.List(id); err != nil || !slices.Equal(bases, []topology.Offset{0, 1, 2}) {
		t.Errorf("List returned %v, %v", bases, err)
	}
}

type closeHook struct {
	vfs.File
	onClose func()
}

func (f closeHook) Close() error { f.onClose(); return nil }

// Closing a file that compaction or retention has removed frees its blocks. Commits must not wait for that.
func TestCacheClosesDroppedFilesWithoutItsLock(t *testing.T) {
	cache, seg, closes := NewCache(Dir{}, 2), New(0, 0), 0
	h := cache.insert(seg, closeHook{onClose: func() {
		if closes++; !cache.mu.TryLock() {
			t.Error("the file was closed under the lock")
			return
		}
		cache.mu.Unlock()
	}}, 0)
	cache.Drop(seg)
	if cache.Release(h); closes != 1 {
		t.Errorf("the file was closed %d times, want 1", closes)
	}
}
