package search

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

func TestField(t *testing.T) {
	r := recordbatch.Record{Value: []byte(`{"id": 9007199254740993, "long": "18446744073709551615", "price": 0.10,
		"items": [{"sku": "a b"}], "a.b": true, "none": null, "word": "wool", "n": 7, "version": "1.10", "flag": "true",
		"millis": 1769853600000, "micros": 1769853600000000, "days": 20484, "at": "2026-01-31T11:00:00+01:00"}`)}
	for text, want := range map[string]bool{
		"id = 9007199254740993": true, "id = 9007199254740992": false, "id>9007199254740992": true, "id <= 1e15": false,
		"long == 18446744073709551615": true, "long < 18446744073709551615": false, "price = 0.1": true, "id < 1e99999": true,
		`items[0].sku = "a b"`: true, "items.1.sku != x": false, `"a.b" = true`: true, "none = null": true, "items = null": false,
		"missing = null": false, "missing != 1": false, "word = wool": true, "word != 1": true, "word >= x": false, "word > 1": false,
		"word\u00a0=\u00a0wool\u00a0": true, "$.word = wool": true, "word != 2026-01-31": true, `word != "“wool”"`: true,
		`n = "7"`: true, `n != "7"`: false, `n > "10"`: false, `n < "10"`: true, `long > "9"`: true, `version = "1.1"`: false,
		`"a.b" = "true"`: true, "flag = true": true, "flag != false": true, "word != null": true,
		"word = “wool”": true, "“n” = 7": true, "n > −5": true, "n\u200b = 7\u200e": true, "word != \"wool\u200b\"": false,
		"millis = 2026-01-31": true, "millis > 2026-01-31 09:59": true, `millis > "2026-01-31T10:00:00Z"`: false, "micros < 2026-02-01": true,
		"days = 2026-01-31": true, "days != 2026-01-30": true, "at = 2026-01-31T10:00:00Z": true, "at > 2026-01-31T10:30:00Z": false,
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
		"word != ‘wool’", "'id' = 1", "id > 1,000", "id = +1", "id = .5", "ok = True",
		"n=7;", "word=wool,", "word=wool.", "n > $199", "n > 199€", "n > 5%", "a=7&&b=true", "a=7||a=8", "a=(7)", "a=wool*", "at > 01/02/2026",
	} {
		if _, err := New(Query{Field: text}); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestDateStandsForItsWholeDay(t *testing.T) {
	for _, noon := range []string{`"2026-01-31T12:00:00Z"`, "1769860800000", `"2026-02-01T01:00:00+13:00"`} {
		r := recordbatch.Record{Value: []byte(`{"at":` + noon + `}`)}
		for condition, want := range map[string]bool{
			"<= 2026-01-31": true, ">= 2026-01-31": true, "< 2026-01-31": false, "> 2026-01-31": false,
			"<= 2026-01-30": false, "> 2026-01-30": true, "< 2026-02-01": true, "> 2026-01-31 00:00": true,
		} {
			m, err := New(Query{Field: "at " + condition})
			if err != nil || m.Match(&r) != want {
				t.Errorf("%s %s: want %v; error %v", noon, condition, want, err)
			}
		}
	}
}

func TestMistypedTimesAreNotComparedAsText(t *testing.T) {
	for condition, want := range map[string]error{
		"= 2026-1-31": errDate, "> 30-01-2026": errDate, "= 2026-02-30": errDate, "= 2026-01-31T25:00": errDate, "= 31-Jan-2026": errDate,
		"> 15m": errQuantity, "> -15m": errQuantity, "<= 2026-01": errQuantity, "< 09:00": errQuantity,
	} {
		if _, err := New(Query{Field: "at " + condition}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", condition, err, want)
		}
	}

	r := recordbatch.Record{Value: []byte(`{"at":"2026-01-31T12:00:00Z","ttl":"15m","code":"2026-1-31"}`)}
	for condition, want := range map[string]Fit{
		"at < yesterday": FitIncomparable, "at = 15m": FitIncomparable, `at < "30-01-2026"`: FitIncomparable,
		"ttl = 15m": FitCompared, `ttl > "14m"`: FitCompared, `code = "2026-1-31"`: FitCompared,
	} {
		m, err := NewTyped(Query{Field: condition})
		if err != nil {
			t.Fatal(err)
		}
		if got := m.Match(&r); got != (want == FitCompared) || m.FieldFit() != want {
			t.Errorf("%s: the match is %v with the fit %v, want the fit %v", condition, got, m.FieldFit(), want)
		}
	}
}
