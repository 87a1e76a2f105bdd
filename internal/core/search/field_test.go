package search

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

func TestField(t *testing.T) {
	r := recordbatch.Record{Value: []byte(`{"id": 9007199254740993, "long": "18446744073709551615", "price": 0.10,
		"items": [{"sku": "a b"}], "a.b": true, "none": null, "word": "wool"}`)}
	for text, want := range map[string]bool{
		"id = 9007199254740993": true, "id = 9007199254740992": false, "id>9007199254740992": true, "id <= 1e15": false,
		"long == 18446744073709551615": true, "long < 18446744073709551615": false, "price = 0.1": true, "id < 1e99999": true,
		`items[0].sku = "a b"`: true, "items.1.sku != x": false, `"a.b" = true`: true, "none = null": true, "items = null": false,
		"missing = null": false, "missing != 1": false, "word = wool": true, "word != 1": true, "word >= x": false, "word > 1": false,
		"word\u00a0=\u00a0wool\u00a0": true, "$.word = wool": true, "word != 2026-01-31": true, `word != "“wool”"`: true,
	} {
		m, err := New(Query{Field: text})
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if m.Match(&r) != want || m.Match(&recordbatch.Record{Value: []byte("text")}) {
			t.Errorf("%s: want %v, and no match of plain text", text, want)
		}
	}
	for _, text := range []string{
		"id", "id =", "= 1", "a..b = 1", "id => 1", "id = a b", `id = "a`, "id > true", "id = {}", "a[x] = 1",
		"word = “wool”", "word != ‘wool’", "“id” = 1", "'id' = 1", "id = −5", "id > 1,000", "id = +1", "id = .5", "ok = True", "id\u200b = 1",
	} {
		if _, err := New(Query{Field: text}); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}
