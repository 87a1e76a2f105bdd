// Package timeindex summarizes a log in about one entry per MiB, so that a search by time reads only
// the part that can match (P20). Times need not ascend.
//
// Entries refer to offsets, not to segments, so an index also covers records that only other brokers
// have. Its file is a cache: it is checksummed and never synced, and the index ends before the first
// entry that cannot be read.
package timeindex

import (
	"errors"
	"iter"
	"os"
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// blockEntries is the number of saved entries that share one summary in memory. An index thus takes
// about 230 KB of memory per TiB of log.
const blockEntries = 256

// Index is a contiguous list of entries. It is not safe for concurrent use.
type Index struct {
	fs   vfs.FS
	name string

	saved   int     // entries in the file
	blocks  []Entry // blocks[i] summarizes the saved entries from i*blockEntries on
	unsaved []Entry // follow the saved ones; the last may still grow
}

// Open loads an index from its file, which need not exist. It does not keep the file open.
func Open(fs vfs.FS, name string) *Index {
	x := &Index{fs: fs, name: name}
	for x.saved%blockEntries == 0 {
		entries := x.readBlock(len(x.blocks))
		if len(entries) == 0 {
			break
		}
		if x.saved > 0 && entries[0].From != x.End() {
			break
		}
		x.markSaved(entries)
	}
	return x
}

// Start returns the first indexed offset, or 0 if there is none.
func (x *Index) Start() topology.Offset {
	switch {
	case len(x.blocks) > 0:
		return x.blocks[0].From
	case len(x.unsaved) > 0:
		return x.unsaved[0].From
	}
	return 0
}

// End returns the offset after the last indexed one, or 0 if there is none.
func (x *Index) End() topology.Offset { return x.Last().To }

// Last returns a summary of the last entries, or the zero Entry.
func (x *Index) Last() Entry {
	switch {
	case len(x.unsaved) > 0:
		return x.unsaved[len(x.unsaved)-1]
	case len(x.blocks) > 0:
		return x.blocks[len(x.blocks)-1]
	}
	return Entry{}
}

// Add appends an entry. It must begin at End, unless the index is empty.
func (x *Index) Add(e Entry) { x.unsaved = Append(x.unsaved, e) }

// Entries yields the entries that end after from and that match. A summary of several entries must
// match if any of them does.
func (x *Index) Entries(from topology.Offset, match func(Entry) bool) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		visit := func(entries []Entry) bool {
			for _, e := range entries {
				if e.To > from && match(e) && !yield(e) {
					return false
				}
			}
			return true
		}
		for i := x.blockAt(from); i < len(x.blocks); i++ {
			if match(x.blocks[i]) && !visit(x.block(i)) {
				return
			}
		}
		visit(x.unsaved)
	}
}

// All matches every entry.
func All(Entry) bool { return true }

// Sum summarizes the offsets [from, to) as far as they are indexed, which the To of the result shows.
func (x *Index) Sum(from, to topology.Offset) Entry {
	sum := Empty(from, from)
	add := func(entries ...Entry) {
		for _, e := range entries {
			if e.From <= sum.To && sum.To < min(e.To, to) {
				sum.extend(e.Clip(from, to))
			}
		}
	}
	for i := x.blockAt(from); i < len(x.blocks) && sum.To < to; i++ {
		if block := x.blocks[i]; from <= block.From && block.To <= to {
			add(block)
		} else {
			add(x.block(i)...)
		}
	}
	add(x.unsaved...)
	return sum
}

// Truncate drops the entries that reach beyond end, and possibly some before them.
func (x *Index) Truncate(end topology.Offset) { x.keepBlocks(x.blockAt(end)) }

// Trim drops the entries below the start of the log once they are the larger part of the file, or all
// of the index.
func (x *Index) Trim(start topology.Offset) {
	if x.End() <= start {
		x.keepBlocks(0)
		return
	}
	if 2*x.blockAt(start) <= len(x.blocks) {
		return
	}
	kept := slices.Collect(x.Entries(start, All))
	x.keepBlocks(0)
	x.unsaved = kept
}

// Save writes the entries that are complete. After an error they stay in memory for the next call.
func (x *Index) Save() error {
	complete := len(x.unsaved) - 1
	if complete <= 0 {
		return nil
	}
	f, err := x.fs.Open(x.name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	err = replaceTail(f, int64(x.saved)*encodedSize, Encode(x.unsaved[:complete]))
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}
	x.markSaved(x.unsaved[:complete])
	x.unsaved = slices.Clone(x.unsaved[complete:])
	return nil
}

// replaceTail makes b the content of f from a position on.
func replaceTail(f vfs.File, position int64, b []byte) error {
	size, err := f.Size()
	if err == nil && size > position {
		err = f.Truncate(position)
	}
	if err != nil {
		return err
	}
	return f.WriteV([][]byte{b}, position)
}

func (x *Index) markSaved(entries []Entry) {
	for _, e := range entries {
		if x.saved%blockEntries == 0 {
			x.blocks = append(x.blocks, e)
		} else {
			x.blocks[len(x.blocks)-1].extend(e)
		}
		x.saved++
	}
}

// keepBlocks drops everything after the first n blocks.
func (x *Index) keepBlocks(n int) {
	x.saved = min(x.saved, n*blockEntries)
	x.blocks = x.blocks[:n]
	x.unsaved = nil
}

// blockAt returns the first block that ends after an offset, or the number of blocks.
func (x *Index) blockAt(offset topology.Offset) int {
	return sort.Search(len(x.blocks), func(i int) bool { return x.blocks[i].To > offset })
}

// block returns the entries of block i. If they cannot be read, it ends the index before them.
func (x *Index) block(i int) []Entry {
	entries := x.readBlock(i)
	want := min(blockEntries, x.saved-i*blockEntries)
	if len(entries) < want {
		x.keepBlocks(i)
		return nil
	}
	return entries[:want]
}

// readBlock returns the readable entries of block i.
func (x *Index) readBlock(i int) []Entry {
	f, err := x.fs.Open(x.name, os.O_RDONLY)
	if err != nil {
		return nil
	}
	defer f.Close()
	b := make([]byte, blockEntries*encodedSize)
	n, _ := f.ReadAt(b, int64(i)*int64(len(b)))
	return Decode(b[:n])
}
