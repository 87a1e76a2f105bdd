package journal

import (
	"bytes"
	"encoding/hex"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"pgregory.net/rapid"
)

func TestEntryRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := Entry{
			Log:     topology.LogID{Topic: uuid.UUID(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "topic")), Partition: topology.Partition(rapid.Int32().Draw(t, "partition"))},
			Segment: topology.Offset(rapid.Int64Range(0, 1<<40).Draw(t, "segment")), Pos: rapid.Int64Min(0).Draw(t, "pos"),
			Version: topology.Version(rapid.Uint32().Draw(t, "version")), Size: rapid.Int32Min(1).Draw(t, "size"),
		}
		e.First = e.Segment + topology.Offset(rapid.Int64Range(0, 1<<40).Draw(t, "first"))
		e.Next = e.First + topology.Offset(rapid.Int64Range(1, 1<<40).Draw(t, "next"))
		b := appendEntry(nil, e)
		if got, ok := DecodeEntry(b); !ok || got != e || len(b) != EntrySize {
			t.Fatalf("%+v\n%+v", e, got)
		}
		e = GapEntry(e.Log, e.First, e.Next, e.Version)
		if got, ok := DecodeEntry(appendEntry(nil, e)); !ok || got != e || !got.IsGap() {
			t.Fatalf("%+v\n%+v", e, got)
		}
	})
}

// TestGolden pins the layouts of docs/internals/formats.md.
func TestGolden(t *testing.T) {
	id := topology.LogID{Topic: uuid.MustParse("00112233-4455-6677-8899-aabbccddeeff"), Partition: 7}
	entry := appendEntry(nil, Entry{Log: id, Segment: 1000, Pos: 4096, First: 1234, Next: 1240, Version: 3, Size: 777})
	head := make([]byte, RecordHeaderSize)
	recordHeader{Kind: KindBatches, Length: 777 + EntrySize, Count: 1, LSN: 42, crc: 0xdeadbeef}.put(head, 0x01020304)
	checkGolden(t, map[string][]byte{
		"gap":    appendEntry(nil, GapEntry(id, 1240, 2000, 4)),
		"record": append(head, entry...),
	})
	if h, ok := decodeRecordHeader(head, 0x01020304); !ok || h.LSN != 42 || h.Length != 837 {
		t.Errorf("record header %+v", h)
	}
	if _, ok := decodeRecordHeader(head, 0); ok {
		t.Error("a record header passes without the salt of its file")
	}
}

// FuzzScan reads anything as a journal file: no panic, no endless loop, no record that is not whole.
func FuzzScan(f *testing.F) {
	record := func(lsn uint64, body string) []byte {
		b := make([]byte, RecordHeaderSize)
		recordHeader{Kind: KindBatches, Length: len(body), Count: 1, LSN: lsn}.put(b, 5)
		return append(b, body...)
	}
	body := strings.Repeat("x", EntrySize+10)
	f.Add(append(record(1, body), record(2, body)...))
	f.Add(append(record(7, body)[:50], record(8, body)...))
	gap := appendEntry(nil, GapEntry(topology.LogID{}, 3, 9, 1))
	f.Add(record(1, string(gap)))
	f.Fuzz(func(t *testing.T, b []byte) {
		file := &File{File: memFile{bytes.NewReader(append(make([]byte, FileStart), b...))}, salt: 5, size: int64(FileStart + len(b))}
		list, err := scanFile(file)
		if err != nil {
			t.Fatal(err)
		}
		last := int64(0)
		for _, r := range list {
			if r.pos <= last && last > 0 || r.pos+RecordHeaderSize+int64(r.Length) > file.size {
				t.Fatalf("record %+v", r)
			}
			last = r.pos
			_, _, _ = r.Read(nil)
		}
	})
}

// memFile is a File that can only be read.
type memFile struct{ *bytes.Reader }

func (memFile) Close() error { return nil }

func (memFile) WriteV([][]byte, int64) error { return fs.ErrPermission }

func (memFile) WriteSync([][]byte, int64) error { return fs.ErrPermission }

func (memFile) Sync() error { return nil }

func (memFile) Truncate(int64) error { return fs.ErrPermission }

func (memFile) Allocate(int64) error { return fs.ErrPermission }

func (f memFile) Size() (int64, error) { return f.Reader.Size(), nil }

func (memFile) StartWriteback(int64, int64) {}

func (memFile) DontNeed(int64, int64) {}

func (memFile) DiscardPrefix(int64) error { return nil }

var update = flag.Bool("update", false, "rewrite the golden files in testdata")

func checkGolden(t *testing.T, golden map[string][]byte) {
	t.Helper()
	for name, b := range golden {
		file := filepath.Join("testdata", name+".hex")
		text := hex.Dump(b)
		if *update {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if string(want) != text {
			t.Errorf("%s differs from %s:\n%s", name, file, text)
		}
	}
}
