package timeindex

import (
	"encoding/hex"
	"os"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

const fileName = "/log/timeindex"

// fullEntry returns the entry of ten offsets, with timestamps in no order.
func fullEntry(from topology.Offset) Entry {
	return Entry{From: from, To: from + 10, Bytes: EntryBytes, MaxTimestamp: int64(from) * 7919 % 10007, Batches: 1}
}

func grow(x *Index, from topology.Offset, entries int) {
	for i := range topology.Offset(entries) {
		x.Add(fullEntry(from + 10*i))
	}
}

func newFS(t rapid.TB) vfs.FS {
	fs := memfs.New(1, 1<<30)
	must(t, fs.MkdirAll("/log"))
	return fs
}

func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Whatever happens to an index, it describes exactly the offsets between its Start and End.
func TestIndexMatchesTheLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fs := newFS(t)
		x := Open(fs, fileName)
		offset := func(t *rapid.T) topology.Offset {
			return 10 * rapid.Map(rapid.Int64Range(int64(x.Start()/10), int64(x.End()/10)), toOffset).Draw(t, "offset")
		}
		t.Repeat(map[string]func(*rapid.T){
			"add":      func(t *rapid.T) { grow(x, x.End(), rapid.IntRange(1, 600).Draw(t, "entries")) },
			"save":     func(t *rapid.T) { must(t, x.Save()) },
			"reopen":   func(*rapid.T) { x = Open(fs, fileName) },
			"trim":     func(t *rapid.T) { x.Trim(offset(t)) },
			"truncate": func(t *rapid.T) { x.Truncate(offset(t)) },
			"": func(t *rapid.T) {
				from := offset(t)
				to := max(from, offset(t))
				least := rapid.Int64Range(9000, 10007).Draw(t, "timestamp")
				match := func(e Entry) bool { return e.MaxTimestamp >= least }
				var want []Entry
				sum := Empty(from, from)
				for at := from; at < x.End(); at += 10 {
					if match(fullEntry(at)) {
						want = append(want, fullEntry(at))
					}
					if at < to {
						sum.extend(fullEntry(at))
					}
				}
				if got := slices.Collect(x.Entries(from, match)); !slices.Equal(got, want) {
					t.Fatalf("entries %v, want %v", got, want)
				}
				if got := x.Sum(from, to); got != sum {
					t.Fatalf("sum %+v, want %+v", got, sum)
				}
			},
		})
	})
}

func toOffset(n int64) topology.Offset { return topology.Offset(n) }

func TestIndexEndsBeforeDamage(t *testing.T) {
	fs := newFS(t)
	x := Open(fs, fileName)
	grow(x, 0, 1001)
	must(t, x.Save())
	if end := Open(fs, fileName).End(); end != 10_000 {
		t.Fatalf("the saved index ends at %d, want 10000", end)
	}

	f, err := fs.Open(fileName, os.O_RDWR)
	must(t, err)
	must(t, f.WriteV([][]byte{{0xff}}, 300*encodedSize+20))
	must(t, f.Close())
	if end := Open(fs, fileName).End(); end != 3000 {
		t.Errorf("the reopened index ends at %d, want 3000", end)
	}
	readable := slices.Collect(x.Entries(0, All))
	if len(readable) != blockEntries || x.End() != 10*blockEntries {
		t.Errorf("the open index has %d entries up to %d, want its first block", len(readable), x.End())
	}
}

func TestEntryFormat(t *testing.T) {
	e := Entry{From: 1, To: 2, Bytes: 3, MaxAppendTime: 4, MaxTimestamp: 5, Version: 6, Batches: 7, Keyed: true}
	const want = "0000000000000001" + "0000000000000002" + "0000000000000003" + "0000000000000004" + "0000000000000005" +
		"00000006" + "00000007" + "01"
	encoded := Encode([]Entry{e})
	if got := hex.EncodeToString(encoded[:len(encoded)-4]); got != want {
		t.Errorf("encoded as %s, want %s", got, want)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Encode([]Entry{fullEntry(0), fullEntry(10)}))
	f.Fuzz(func(t *testing.T, b []byte) {
		entries := Decode(b)
		if again := Decode(Encode(entries)); !slices.Equal(again, entries) {
			t.Errorf("%v became %v", entries, again)
		}
	})
}
