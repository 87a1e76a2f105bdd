package client

import (
	"bytes"
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write the golden files of testdata again")

// goldenRecords have each form that a field can take. test/features/client reads what the brokers' own code makes of them.
func goldenRecords() []Record {
	return []Record{
		{Timestamp: time.UnixMilli(1700000000500), Key: []byte("key"), Value: []byte("value"), Headers: []Header{
			{"trace", []byte("abc")}, {"empty", []byte{}}, {"null", nil}, {"trace", []byte("again")},
		}},
		{Timestamp: time.UnixMilli(1600000000000), Value: []byte{}},
		{Timestamp: time.UnixMilli(0), Key: []byte{}},
		{Timestamp: time.UnixMilli(1700000000001), Key: []byte("grüße"), Value: []byte(strings.Repeat("0123456789", 100))},
	}
}

// TestGolden pins what a producer sends. Compressed bytes may change with the library that makes them, so the stored ones
// need only stay readable.
func TestGolden(t *testing.T) {
	for name, compressed := range map[string]bool{"plain": false, "zstd": true} {
		file := filepath.Join("testdata", "batch-"+name+".hex")
		made := sealed(goldenRecords(), compressed)
		if *update {
			if err := os.WriteFile(file, []byte(dumpHex(made)), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		stored := readHex(t, file)
		if !compressed && !bytes.Equal(made, stored) {
			t.Errorf("the batch differs from %s:\n%s", file, dumpHex(made))
		}
		checkGolden(t, file, stored, goldenRecords())
	}
}

// TestGoldenOfTheBrokers reads the golden batches of internal/core/recordbatch.
func TestGoldenOfTheBrokers(t *testing.T) {
	for _, name := range []string{"plain", "zstd"} {
		file := filepath.Join("..", "internal", "core", "recordbatch", "testdata", name+".hex")
		records := checkGolden(t, file, readHex(t, file), goldenRecords()) // with a hidden header more
		for i, r := range records {
			if r.Offset != 1<<40+int64(i) || r.Generation != 9 {
				t.Errorf("%s: record %d lies at %d of generation %d", file, i, r.Offset, r.Generation)
			}
		}
	}
}

func checkGolden(t *testing.T, file string, batch []byte, want []Record) []Record {
	t.Helper()
	got, err := decodeAll(batch)
	if err != nil || len(got) != len(want) {
		t.Fatalf("%s: %d records, %v", file, len(got), err)
	}
	for i := range want {
		if !sameRecord(&got[i], &want[i]) {
			t.Errorf("%s: record %d is %+v, want %+v", file, i, got[i], want[i])
		}
	}
	return got
}

func dumpHex(b []byte) string {
	var lines strings.Builder
	for len(b) > 0 {
		n := min(32, len(b))
		lines.WriteString(hex.EncodeToString(b[:n]) + "\n")
		b = b[n:]
	}
	return lines.String()
}

// readHex reads a file of hexadecimal digits, with white space anywhere and comments after a #.
func readHex(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var digits strings.Builder
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		digits.WriteString(strings.Join(strings.Fields(line), ""))
	}
	b, err := hex.DecodeString(digits.String())
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return b
}
