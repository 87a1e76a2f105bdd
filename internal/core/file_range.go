package core

import (
	"syscall"

	"github.com/skeinmq/skein/internal/core/topology"
)

// SegmentFile is a file whose batches the service has verified, unless the client does (see
// Encoding and BatchFetch). It is valid as long as its response.
type SegmentFile interface {
	// SendFile writes up to n bytes at pos to a socket, within its write deadline. After a short
	// count without an error, the caller must Load the range and write the rest itself.
	SendFile(to syscall.RawConn, pos int64, n int) (int, error)
	// Load reads and verifies a FileRange. After an error the caller must abort the response.
	Load(pos int64, n int, base topology.Offset) ([]byte, error)
}

// FileRange is a run of whole stored batches that a response refers to instead of copying it. Its
// size is charged to the memory budget, because a transport may have to load it.
type FileRange struct {
	File SegmentFile
	Pos  int64
	Len  int
	Base topology.Offset // of the first batch
	At   int             // in a Buffer or Payload, the number of in-memory bytes before the range
}

// FileRanges lists the file ranges of a response in order.
type FileRanges []FileRange

// Add appends r, or extends the last range if r continues it.
func (rs *FileRanges) Add(r FileRange) {
	if n := len(*rs); n > 0 {
		if last := &(*rs)[n-1]; last.File == r.File && last.At == r.At && last.Pos+int64(last.Len) == r.Pos {
			last.Len += r.Len
			return
		}
	}
	*rs = append(*rs, r)
}

// Len returns the total size in bytes.
func (rs FileRanges) Len() (n int) {
	for i := range rs {
		n += rs[i].Len
	}
	return n
}
