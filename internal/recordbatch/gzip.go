package recordbatch

import (
	"bytes"

	"github.com/klauspost/compress/gzip"
)

// A batch that was produced with gzip is stored as zstd, and Export restores gzip, which every Kafka
// client decodes. Released readers reject unknown batch attributes, so the origin is kept in the
// unused bit of the zstd frame header, which decoders must ignore.
const (
	posFrameDescriptor = HeaderSize + 4
	frameWasGzip       = 1 << 4
)

func wasGzip(h Header, batch []byte) bool {
	return h.Compressed() && len(batch) > posFrameDescriptor && batch[posFrameDescriptor]&frameWasGzip != 0
}

var gzipWriters = newStack(func() *gzip.Writer {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return w
})

// gzipTail compresses b[from:] in place, using the spare capacity of b as scratch space.
func gzipTail(b []byte, from int) []byte {
	w, out := gzipWriters.take(), bytes.NewBuffer(b[len(b):])
	defer gzipWriters.give(w)
	w.Reset(out)
	_, _ = w.Write(b[from:]) // writes to a buffer cannot fail
	_ = w.Close()
	b = append(b[:from], out.Bytes()...)
	*out = bytes.Buffer{} // the idle writer must not pin b
	return b
}
