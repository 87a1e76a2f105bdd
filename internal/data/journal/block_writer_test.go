package journal

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

func commit(j *Journal, batch []byte) error {
	if ok, _ := j.Reserve(int64(RecordHeaderSize + EntrySize + len(batch))); !ok {
		return fmt.Errorf("no space for %d bytes", len(batch))
	}
	j.Begin(KindBatches)
	j.AddEntry(Entry{Next: 1, Size: int32(len(batch))})
	j.AddBatch(batch)
	return j.Commit()
}

// checkRecords reopens a journal, and requires the batches of the records above LSN after.
func checkRecords(t *testing.T, fsys vfs.FS, dir string, after uint64, want [][]byte) {
	t.Helper()
	j, err := Open(fsys, dir, 0, false)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	list, _, err := j.Scan(after)
	if err != nil || len(list) < len(want) || len(list) > len(want)+1 {
		t.Fatalf("%d records, want %d and at most one unacknowledged: %v", len(list), len(want), err)
	}
	for i, batch := range want {
		if items, _, err := list[i].Read(nil); err != nil || !bytes.Equal(items[0].Batches, batch) {
			t.Fatalf("record %d differs: %v", list[i].LSN, err)
		}
	}
}

// A power loss tears a write that shares its first block with acknowledged records, in a file that
// has stale ones. The size of the files is no multiple of a block.
func TestTornWriteKeepsEarlierRecords(t *testing.T) {
	const size = 20<<10 + 123
	for seed := range uint64(300) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			source := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)})
			random := rand.New(source)
			fsys := memfs.New(seed, 2*size) // padding must need no further space
			block := []int64{vfs.BlockSize, 0, 4 * vfs.BlockSize}[seed%3]
			fsys.SetDirectBlock(block)
			j, err := Open(fsys, "/", size, true)
			if err != nil {
				t.Fatal(err)
			}
			if want := block == vfs.BlockSize; j.Direct() != want {
				t.Fatalf("direct I/O with an alignment of %d: %v", block, j.Direct())
			}
			fsys.CrashAt(1 + random.IntN(200))
			var acked [][]byte
			for err == nil {
				batch := make([]byte, 1+random.IntN(1<<random.IntN(13)))
				_, _ = source.Read(batch)
				if err = commit(j, batch); err == nil {
					acked = append(acked, batch)
					j.Released.Store(uint64(max(0, len(acked)-3)))
				}
			}
			if !fsys.Crashed() {
				t.Fatal(err)
			}
			fsys.Crash()
			checkRecords(t, fsys, "/", j.Released.Load(), acked[j.Released.Load():])
		})
	}
}

func TestRecordSizesOnDisk(t *testing.T) {
	dir, source := t.TempDir(), rand.NewChaCha8([32]byte{})
	j, err := Open(vfs.OS{}, dir, 5*maxStaged, true)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	t.Log("direct I/O:", j.Direct())
	var acked [][]byte
	for _, size := range []int{vfs.BlockSize, maxStaged, 100, vfs.BlockSize, 2*maxStaged + 1, 100} {
		batch := make([]byte, size-RecordHeaderSize-EntrySize)
		_, _ = source.Read(batch)
		if err := commit(j, batch); err != nil {
			t.Fatal(err)
		}
		acked = append(acked, batch)
		if list, _, err := j.Scan(0); err != nil || len(list) != len(acked) { // it reads through the page cache
			t.Fatalf("%d records, want %d: %v", len(list), len(acked), err)
		}
	}
	checkRecords(t, vfs.OS{}, dir, 0, acked)
}

// Small records rarely reach a block that was never written, and a used file is not zeroed again.
func TestZeroAhead(t *testing.T) {
	const size, step = 4 << 20, 32 << 10
	fsys := memfs.New(1, 2*size)
	j, err := Open(fsys, "/", size, true)
	if err != nil {
		t.Fatal(err)
	}
	writes := 0
	fsys.Fail(func(op memfs.Op) error {
		if op.Kind == memfs.OpWrite {
			writes++
		}
		return nil
	})
	batch := bytes.Repeat([]byte{1}, 1024-RecordHeaderSize-EntrySize)
	const perFile = (size - FileStart) / 1024
	var acked [][]byte
	for pass, want := range []int{size / (step + vfs.BlockSize), size / (step + vfs.BlockSize), 0} {
		writes, acked = 0, nil
		j.Released.Store(j.LSN)
		for range perFile {
			if err := commit(j, batch); err != nil {
				t.Fatal(err)
			}
			acked = append(acked, batch)
		}
		if extra := writes - perFile; extra < want || extra > want+min(want, 1) {
			t.Errorf("file %d: %d writes of zeros, want %d", pass, extra, want)
		}
	}
	fsys.Crash()
	checkRecords(t, fsys, "/", j.Released.Load(), acked)
}
