package fetch

import (
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Archive holds the records between the start that Logs.Info reports and the local start (A3).
type Archive interface {
	// LocalStart returns the start of the local copy if the log may have evicted records. Otherwise it
	// returns 0 and false.
	LocalStart(log topology.LogID) (_ topology.Offset, tiered bool)
	// IsTiered reports whether any replica of a log may have evicted records, even if this one has not.
	IsTiered(log topology.LogID) bool
	// TieredEnd returns the archived end of a log that this broker leads, or -1 unless it is tiered.
	TieredEnd(log topology.LogID) (topology.Offset, error)
	// Read and TimeSpans are those of archive.Archiver. They fail with ErrGap on a follower.
	Read(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, wait bool) (data.ReadResult, error)
	TimeSpans(ctx context.Context, log topology.LogID, from, to topology.Offset) ([]archive.TimeSpan, error)
}

// NoArchive is the Archive of logs that are never evicted.
type NoArchive struct{ Archive }

// LocalStart implements Archive.
func (NoArchive) LocalStart(topology.LogID) (topology.Offset, bool) { return 0, false }

// IsTiered implements Archive.
func (NoArchive) IsTiered(topology.LogID) bool { return false }

// TieredEnd implements Archive.
func (NoArchive) TieredEnd(topology.LogID) (topology.Offset, error) { return -1, nil }

// ErrPending means that records are on their way from the archive. A response with several
// partitions leaves them out, so that the store never delays the others (A6).
var ErrPending = archive.ErrPending

// readEvicted reads an offset that is outside the local copy of a tiered log. It does not wait for the store.
func (rd *Reader) readEvicted(ctx context.Context, log topology.LogID, from topology.Offset, local topology.OutOfRange, maxBytes int) (data.ReadResult, error) {
	if start := rd.cfg.Logs.Info(log).Start; from < start || from >= local.Start {
		return data.ReadResult{Next: from}, &topology.OutOfRange{Start: start, End: local.End}
	}
	return rd.cfg.Archive.Read(ctx, log, from, local.Start, maxBytes, false)
}

// maxDownloads bounds how often a request waits for a block that the cache then replaces before its use.
const maxDownloads = 4

// withDownload calls read, which begins at an offset of a log. After ErrPending it waits for that offset's
// download, and calls read again. read must keep no memory: a store that hangs would otherwise let a few
// dozen requests hold the whole budget (A6).
func (rd *Reader) withDownload(ctx context.Context, log topology.LogID, from topology.Offset, read func() error) error {
	err := read()
	for downloads := 0; errors.Is(err, ErrPending) && downloads < maxDownloads; downloads++ {
		if err := rd.awaitDownload(ctx, log, from); err != nil {
			return err
		}
		err = read()
	}
	return err
}

// awaitDownload waits for a limited time until an archived offset can be read.
func (rd *Reader) awaitDownload(ctx context.Context, log topology.LogID, at topology.Offset) error {
	localStart, _ := rd.cfg.Archive.LocalStart(log)
	_, err := rd.cfg.Archive.Read(ctx, log, at, max(localStart, at+1), 1, true)
	return err
}
