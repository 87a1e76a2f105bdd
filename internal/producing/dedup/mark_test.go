package dedup

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"pgregory.net/rapid"
)

func TestMarksSurviveTheLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		total := rapid.IntRange(1, 1000).Draw(t, "total")
		index := rapid.IntRange(0, total-1).Draw(t, "index")
		m := Mark{Key: DigestKey(rapid.String().Draw(t, "key")), Time: rapid.Int64Min(0).Draw(t, "time")}
		m.Request = DigestKey(rapid.String().Draw(t, "request"))
		m.Owner = rapid.Uint32().Draw(t, "owner")
		r := recordbatch.Record{Headers: []recordbatch.RecordHeader{{Key: "a"}}}
		m.Apply(&r, index, total)
		value, ok := r.Hidden(markHeader)
		p, ok2 := parseMark(value)
		if want := (storedMark{m.Key, m.Request, m.Time, index, total, m.Owner, false}); !ok || !ok2 || p != want {
			t.Fatalf("%+v, want %+v", p, want)
		}
	})
}

func FuzzParseMark(f *testing.F) {
	var m Mark
	var r recordbatch.Record
	m.Apply(&r, 3, 200)
	f.Add(slices.Clone(r.Headers[0].Value))
	m.Shared = true
	m.Apply(&r, 0, 1)
	f.Add(slices.Clone(r.Headers[1].Value))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, ok := parseMark(b)
		if !ok {
			return
		}
		m := Mark{Key: p.key, Request: p.request, Time: p.time, Owner: p.owner, Shared: p.shared}
		var r recordbatch.Record
		m.Apply(&r, p.index, p.total)
		q, ok := parseMark(r.Headers[0].Value)
		if !ok || p != q || p.index >= p.total {
			t.Fatalf("%+v is read again as %+v, %v", p, q, ok)
		}
	})
}
