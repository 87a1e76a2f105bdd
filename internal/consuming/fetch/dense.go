package fetch

import (
	"errors"
	"iter"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Dense yields a stored batch in the form that native clients accept, with one record per offset.
// A sparse batch becomes one batch for each run of consecutive records at or after from; each is
// valid until the next. The errors are those of Decode.
func (w *Scratch) Dense(c *data.Chunk, from topology.Offset) iter.Seq2[data.Chunk, error] {
	return func(yield func(data.Chunk, error) bool) {
		if !c.Header.Sparse() {
			yield(*c, nil)
			return
		}
		records, err := w.Decode(c)
		if err != nil {
			yield(data.Chunk{}, err)
			return
		}
		for len(records) > 0 && records[0].Offset < from {
			records = records[1:]
		}
		var builder recordbatch.Builder
		var run data.Chunk
		for len(records) > 0 {
			n := recordbatch.Consecutive(records)
			run.Bytes, run.Header = builder.Rebuild(run.Bytes[:0], c.Header.Covering(records[0].Offset, records[n-1].Offset+1), records[:n])
			if !yield(run, nil) {
				return
			}
			records = records[n:]
		}
	}
}

// denseAt returns a dense batch with the record of c at an offset.
func (w *Scratch) denseAt(c *data.Chunk, at topology.Offset) (data.Chunk, error) {
	for run, err := range w.Dense(c, at) {
		if errors.Is(err, ErrNoMemory) || err == nil && run.Header.BaseOffset <= at {
			return run, err
		}
	}
	return data.Chunk{}, ErrNoRecord
}
