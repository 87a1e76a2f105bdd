package checkpoint

import (
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/span"
	"pgregory.net/rapid"
)

func drawLog(t *rapid.T) Log {
	n := Log{
		LSN: rapid.Uint64().Draw(t, "lsn"), Oldest: rapid.Int64().Draw(t, "oldest"), Newest: rapid.Int64().Draw(t, "newest"),
		Bytes: rapid.Int64().Draw(t, "bytes"), Segments: rapid.Int32().Draw(t, "segments"),
		Roll: rapid.Bool().Draw(t, "roll"), Truncating: rapid.Bool().Draw(t, "cutting"),
		Last: Tail{
			Base: topology.Offset(rapid.Int64().Draw(t, "base")), Size: rapid.Int64Min(0).Draw(t, "size"),
			FirstTime: rapid.Int64().Draw(t, "first"), MaxTime: rapid.Int64().Draw(t, "max"), Exists: rapid.Bool().Draw(t, "ok"),
		},
	}
	n.Start = topology.Offset(rapid.Int64Min(0).Draw(t, "start"))
	n.End = topology.Offset(rapid.Int64Min(int64(n.Start)).Draw(t, "end"))
	n.HighWatermark = topology.Offset(rapid.Int64().Draw(t, "hw"))
	at := int64(n.Start)
	for range rapid.IntRange(0, 3).Draw(t, "gaps") {
		if at < 0 || at >= int64(n.End)-2 {
			break
		}
		from := rapid.Int64Range(at, int64(n.End)-1).Draw(t, "gap from")
		to := rapid.Int64Range(from+1, int64(n.End)).Draw(t, "gap to")
		n.Gaps.List = append(n.Gaps.List, span.Range{From: topology.Offset(from), To: topology.Offset(to)})
		at = to + 1
	}
	n.Spans.List = make([]span.Span, 0)
	for range rapid.IntRange(0, 4).Draw(t, "stretches") {
		n.Spans.List = append(n.Spans.List, span.Span{Version: topology.Version(rapid.Uint32().Draw(t, "v")), First: topology.Offset(rapid.Int64Min(0).Draw(t, "from"))})
	}
	return n
}

func TestLogRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := drawLog(t)
		b := n.encode()
		got, err := decodeLog(b)
		if err != nil || !reflect.DeepEqual(got, n) {
			t.Fatalf("%+v\n%+v, %v", n, got, err)
		}
		if cut := rapid.IntRange(0, len(b)-1).Draw(t, "cut"); cut < len(b) {
			if _, err := decodeLog(b[:cut]); err == nil {
				t.Fatalf("cut to %d of %d bytes: no error", cut, len(b))
			}
		}
	})
}

// TestGolden pins the layouts of docs/internals/formats.md.
func TestGolden(t *testing.T) {
	id := topology.LogID{Topic: uuid.MustParse("00112233-4455-6677-8899-aabbccddeeff"), Partition: 7}
	golden := map[string][]byte{
		"log": Log{
			LSN: 42, Start: 10, End: 1240, HighWatermark: 1240, Oldest: 1_700_000_000_000, Newest: 1_700_000_001_000, Bytes: 99999, Segments: 2,
			Last: Tail{Base: 1000, Size: 4873, FirstTime: 1_700_000_000_500, MaxTime: 1_700_000_001_000, Exists: true}, Roll: true, Spans: span.Table{List: []span.Span{{Version: 1, First: 0}, {Version: 3, First: 1200}}},
		}.encode(),
		"log-gaps": Log{
			LSN: 42, End: 1240, HighWatermark: 1300, Oldest: 1_700_000_000_000, Newest: 1_700_000_001_000, Bytes: 4873, Segments: 1,
			Last: Tail{Base: 1000, Size: 4873, FirstTime: 1_700_000_000_500, MaxTime: 1_700_000_001_000, Exists: true}, Spans: span.Table{List: []span.Span{{Version: 5, First: 1000}}},
			Gaps: span.Gaps{List: []span.Range{{From: 0, To: 700}, {From: 900, To: 1000}}},
		}.encode(),
		"run":     Run{LSN: 42, Skip: 41, Flush: 1, Clean: true, Boot: "3f0a"}.encode(),
		"key-log": logKey(keyLog, id),
	}
	checkGolden(t, golden)
	if m, err := decodeRun(golden["run"]); err != nil || m != (Run{LSN: 42, Skip: 41, Flush: 1, Clean: true, Boot: "3f0a"}) {
		t.Errorf("run mark %+v, %v", m, err)
	}
	if got, ok := parseLogKey(keyLog, golden["key-log"]); !ok || got != id {
		t.Errorf("key gives %v", got)
	}
}

func FuzzDecodeLog(f *testing.F) {
	f.Add(Log{}.encode())
	f.Add(Log{LSN: 1 << 60, End: 1 << 40, Spans: span.Table{List: []span.Span{{Version: 1, First: 0}, {Version: 9, First: 77}}}}.encode())
	f.Add(Log{End: 9, Gaps: span.Gaps{List: []span.Range{{From: 0, To: 3}, {From: 5, To: 9}}}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := decodeLog(b)
		if err != nil {
			return
		}
		again, err := decodeLog(n.encode())
		if err != nil || !reflect.DeepEqual(n, again) {
			t.Fatalf("%+v\n%+v, %v", n, again, err)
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
