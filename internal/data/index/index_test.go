package index

import (
	"bytes"
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// TestGolden pins the layout of docs/internals/formats.md.
func TestGolden(t *testing.T) {
	checkGolden(t, map[string][]byte{
		"index": appendEntry(appendHeader(nil, 1000), Entry{Offset: 1234, Pos: 4096, Time: 1_700_000_000_500}),
	})
}

func FuzzDecode(f *testing.F) {
	f.Add(appendEntry(appendEntry(appendHeader(nil, 5), Entry{7, 100, 1}), Entry{9, 300, 2}), int64(5), int64(1000))
	f.Add([]byte("SKIX"), int64(0), int64(0))
	f.Fuzz(func(t *testing.T, b []byte, base, size int64) {
		entries, used := decode(b, topology.Offset(base), size, 1<<62)
		if used > len(b) {
			t.Fatalf("used %d of %d bytes", used, len(b))
		}
		if used == 0 {
			return
		}
		again := appendHeader(nil, topology.Offset(base))
		for i, e := range entries {
			if e.Pos >= size || i > 0 && (e.Pos <= entries[i-1].Pos || e.Offset <= entries[i-1].Offset) {
				t.Fatalf("entries %+v", entries)
			}
			again = appendEntry(again, e)
		}
		if !bytes.Equal(again, b[:used]) {
			t.Fatal("re-encoding gives other bytes")
		}
	})
}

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
