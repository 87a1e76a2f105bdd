package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/vfs"
)

const logsDir, segmentExt, indexExt = "logs", ".log", ".index"

// Dir names, lists and removes the files in logs/<topic>/<partition>/.
type Dir struct {
	FS   vfs.FS
	root string
}

// NewDir returns the layout below the data directory root.
func NewDir(fs vfs.FS, root string) Dir { return Dir{fs, root} }

// OpenMode selects how a file is opened.
type OpenMode int

const (
	MustExist OpenMode = iota
	MayExist           // create it if it is missing
	Overwrite          // create it, or empty it
)

// SyncDirs syncs the directory of a log and, if parents is set, the two above it.
func (p Dir) SyncDirs(id topology.LogID, parents bool) error {
	dirs := []string{p.LogPath(id)}
	if parents {
		dirs = append(dirs, p.TopicPath(id.Topic), p.LogsPath())
	}
	for _, dir := range dirs {
		if err := p.FS.SyncDir(dir); err != nil {
			return fmt.Errorf("sync directory %s: %w", dir, err)
		}
	}
	return nil
}

// RenameToSegment makes a file the segment at base. Its index is rebuilt on first use.
func (p Dir) RenameToSegment(id topology.LogID, name string, base topology.Offset) error {
	if err := vfs.RemoveIfExists(p.FS, p.file(id, base, indexExt)); err != nil {
		return err
	}
	return p.FS.Rename(name, p.SegmentPath(id, base))
}

func (p Dir) TempPath(id topology.LogID, name string) string {
	return filepath.Join(p.LogPath(id), name+".tmp")
}

func (p Dir) LogsPath() string             { return filepath.Join(p.root, logsDir) }
func (p Dir) TopicPath(t uuid.UUID) string { return filepath.Join(p.root, logsDir, t.String()) }

func (p Dir) LogPath(id topology.LogID) string {
	return filepath.Join(p.TopicPath(id.Topic), strconv.Itoa(int(id.Partition)))
}

func (p Dir) file(id topology.LogID, base topology.Offset, ext string) string {
	return filepath.Join(p.root, fmt.Sprintf("%s/%s/%d/%020d%s", logsDir, id.Topic, id.Partition, base, ext))
}

// OpenFile opens a file in a log directory, bypassing the cache.
func (p Dir) OpenFile(name string, mode OpenMode) (vfs.File, error) {
	if mode == MustExist {
		return p.FS.Open(name, os.O_RDWR)
	}
	f, err := p.FS.Open(name, os.O_RDWR|os.O_CREATE)
	if err != nil || mode == MayExist {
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

// SegmentPath returns the name of a segment file.
func (p Dir) SegmentPath(id topology.LogID, base topology.Offset) string {
	return p.file(id, base, segmentExt)
}

// OpenSegment opens a segment, bypassing the cache.
func (p Dir) OpenSegment(id topology.LogID, base topology.Offset, mode OpenMode) (vfs.File, error) {
	return p.OpenFile(p.SegmentPath(id, base), mode)
}

// Size returns the size of a segment.
func (p Dir) Size(id topology.LogID, base topology.Offset) (int64, error) {
	return p.FS.Stat(p.SegmentPath(id, base))
}

// IndexFile returns the index file of a segment.
func (p Dir) IndexFile(id topology.LogID, base topology.Offset) index.File {
	return index.File{FS: p.FS, Name: p.file(id, base, indexExt), Base: base}
}

// TimeIndexPath returns the name of a log's time index.
func (p Dir) TimeIndexPath(id topology.LogID) string {
	return filepath.Join(p.LogPath(id), "timeindex")
}

// List returns the base offsets of a log's segment files, ascending.
func (p Dir) List(id topology.LogID) ([]topology.Offset, error) { return p.list(id, segmentExt) }

func (p Dir) list(id topology.LogID, ext string) ([]topology.Offset, error) {
	entries, err := p.FS.ReadDir(p.LogPath(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var bases []topology.Offset
	for _, e := range entries {
		digits, ok := strings.CutSuffix(e.Name, ext)
		if !ok || len(digits) != 20 || e.Dir {
			continue
		}
		if base, err := strconv.ParseInt(digits, 10, 64); err == nil && base >= 0 {
			bases = append(bases, topology.Offset(base))
		}
	}
	slices.Sort(bases)
	return bases, nil
}

// Remove removes a segment's files without a sync. If a crash brings them back, they are removed again.
func (p Dir) Remove(id topology.LogID, base topology.Offset) error {
	for _, ext := range []string{indexExt, segmentExt} {
		if err := vfs.RemoveIfExists(p.FS, p.file(id, base, ext)); err != nil {
			return fmt.Errorf("remove segment %d of %s: %w", base, id, err)
		}
	}
	return nil
}

// WriteSegment durably writes the file of a segment that is not part of its log yet.
func (p Dir) WriteSegment(id topology.LogID, base topology.Offset, bufs [][]byte) error {
	if err := vfs.RemoveIfExists(p.FS, p.file(id, base, indexExt)); err != nil {
		return err
	}
	f, err := p.FS.Open(p.SegmentPath(id, base), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	if err = f.Truncate(0); err == nil {
		err = f.WriteSync(bufs, 0)
	}
	return errors.Join(err, f.Close())
}
