package segment

import (
	"errors"
	"io/fs"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A log's start marker is an empty file that is named after its start offset. It needs no data block,
// so retention can move it on a full disk. It is never synced, so it may be lower than the start.
const startExt = ".start"

// MarkStart replaces the start marker at from, if there is one, with one at to.
func (p Dir) MarkStart(id topology.LogID, from, to topology.Offset) error {
	name := p.file(id, to, startExt)
	if err := p.FS.Rename(p.file(id, from, startExt), name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := p.FS.MkdirAll(p.LogPath(id)); err != nil {
		return err
	}
	f, err := p.OpenFile(name, MayExist)
	if err != nil {
		return err
	}
	return f.Close()
}

// HasStartMarker reports whether a log is known to have a marker at start.
func (p Dir) HasStartMarker(id topology.LogID, start topology.Offset) bool {
	_, err := p.FS.Stat(p.file(id, start, startExt))
	return err == nil
}

// MarkedStart returns the offset of a log's highest start marker, or 0.
func (p Dir) MarkedStart(id topology.LogID) (topology.Offset, error) {
	starts, err := p.list(id, startExt)
	if len(starts) == 0 {
		return 0, err
	}
	return starts[len(starts)-1], nil
}
