package fetch

import (
	"errors"
	"iter"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Dense yields a stored batch in the form that native clients accept: in a native codec, outside any
// transaction, and with one record per offset. A sparse batch becomes one batch for each run of
// consecutive records at or after from; each is valid until the next. The errors are those of Decode.
func (w *Scratch) Dense(c *data.Batch, from topology.Offset) iter.Seq2[data.Batch, error] {
	return func(yield func(data.Batch, error) bool) {
		if !c.Header.Sparse() {
			yield(w.inNativeCodec(c))
			return
		}
		h, size := c.Header, recordbatch.DecodedSize(c.Header, c.Bytes)
		if !h.Native() {
			h = h.WithCodec(nativeCodec(size))
		}
		w.copiedBytes = max(w.copiedBytes, size+2*len(c.Bytes))
		records, err := w.Decode(c)
		if err != nil {
			yield(data.Batch{}, err)
			return
		}
		for len(records) > 0 && records[0].Offset < from {
			records = records[1:]
		}
		var builder recordbatch.Builder
		var run data.Batch
		for len(records) > 0 {
			n := recordbatch.Consecutive(records)
			run.Bytes, run.Header = builder.Rebuild(run.Bytes[:0], h.Covering(records[0].Offset, records[n-1].Offset+1), records[:n])
			if !yield(run, nil) {
				return
			}
			records = records[n:]
		}
	}
}

// maxPlainConversion is the decoded size up to which a converted batch is not compressed again.
// Compression would cost several times the CPU, but keeps a large response from holding memory.
const maxPlainConversion = 2 << 20

func nativeCodec(decodedSize int) recordbatch.Codec {
	if decodedSize > maxPlainConversion {
		return recordbatch.NativeZstd
	}
	return recordbatch.Uncompressed
}

// inNativeCodec returns c, or a converted copy that is valid until the next call.
func (w *Scratch) inNativeCodec(c *data.Batch) (out data.Batch, err error) {
	if c.Header.Native() && !c.Header.Transactional() {
		return *c, nil
	}
	to, copied := recordbatch.NativeZstd, len(c.Bytes) // zstd needs only another header
	if c.Header.Native() {
		to = c.Header.Codec()
	} else if c.Header.Codec() != recordbatch.Zstd {
		size := recordbatch.DecodedSize(c.Header, c.Bytes)
		to, copied = nativeCodec(size), max(2*copied, min(size, maxPlainConversion))
		w.decodedBytes, w.expanded = max(w.decodedBytes, size), w.expanded+size
	}
	if w.copiedBytes = max(w.copiedBytes, copied); !w.Reserve(0, 0) {
		return out, ErrNoMemory
	}
	w.native, out.Header, err = w.decoder.Recode(w.native[:0], c.Header.WithoutTransaction(), c.Bytes, to)
	out.Bytes = w.native
	return out, err
}

// denseAt returns a dense batch with the record of c at an offset.
func (w *Scratch) denseAt(c *data.Batch, at topology.Offset) (data.Batch, error) {
	for run, err := range w.Dense(c, at) {
		if errors.Is(err, ErrNoMemory) || err == nil && run.Header.BaseOffset <= at {
			return run, err
		}
	}
	return data.Batch{}, ErrNoRecord
}
