package search

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

func TestMatch(t *testing.T) {
	records := map[string]recordbatch.Record{
		"compact": {Timestamp: 1000, Key: []byte("Order-1"), Value: []byte(`{"item":"Merino-Wool","city":"Köln"}`)},
		"python":  {Timestamp: 2000, Key: []byte(`"Order-1"`), Value: []byte(`{"item": "merino-wool", "city": "K\u00f6ln"}`)},
		"binary":  {Timestamp: 3000, Key: []byte{0, 0xff, 'a'}, Value: []byte("\x01\x02wool\xca\xfe")},
		"escaped": {Timestamp: 5000, Key: []byte(`"K\u00f6ln"`), Value: []byte(`a\u003cb \u0026 \"c\/d\" \ud83e\uddf6 ~\\u0041 \ud83e\u00C9\x\u12\`)},
		"headers": {Timestamp: 4000, Key: []byte("ab"), Headers: []recordbatch.RecordHeader{
			{Key: "a=b", Value: []byte("http://x/?c=d")}, {Key: "trace", Value: []byte{0, 1}}, {Key: "null"},
		}},
	}
	for _, c := range []struct {
		query Query
		want  string
	}{
		{Query{}, "compact python binary headers escaped"},
		{Query{Contains: "WOOL"}, "compact python binary"},
		{Query{Contains: `"item": "merino`}, "compact python"},
		{Query{Contains: `"city":"Köln"`}, "compact python"},
		{Query{Contains: "KÖLN"}, "compact python escaped"},
		{Query{Contains: `k\u00f6ln`}, "python escaped"},
		{Query{Contains: `A<B & "C/D" 🧶`}, "escaped"},
		{Query{Contains: `\u0041`}, "escaped"},
		{Query{Contains: `~A`}, ""}, // the backslash is itself escaped
		{Query{Contains: `é\x\u12\`}, "escaped"},
		{Query{Key: "Köln"}, "escaped"},
		{Query{Contains: "order-"}, "compact python"},
		{Query{Contains: "?c="}, "headers"},
		{Query{Contains: "CA FE"}, "binary"},
		{Query{Contains: "w.*l"}, ""},
		{Query{Contains: "6162"}, ""}, // text is not shown as hexadecimal
		{Query{Key: "6162"}, ""},
		{Query{Key: "Order-1"}, "compact python"},
		{Query{Key: "order-1"}, ""},
		{Query{Key: "Order"}, ""},
		{Query{Key: "00 ff 61"}, "binary"},
		{Query{Headers: []string{"trace", "null", "trace=0001", "a=b: http://x/?c=d", "a=b=http://x/?c=d"}}, "headers"},
		{Query{Headers: []string{"trace", "absent"}}, ""},
		{Query{Headers: []string{"trace="}}, ""},
		{Query{Headers: []string{"traces"}}, ""},
		{Query{Since: time.UnixMilli(2000), Until: time.UnixMilli(4000)}, "python binary"},
		{Query{Contains: "wool", Key: "Order-1", Until: time.UnixMilli(2000)}, "compact"},
	} {
		m, err := New(c.query)
		if err != nil {
			t.Fatal(err)
		}
		for name, r := range records {
			if got := m.Match(&r); got != strings.Contains(c.want, name) {
				t.Errorf("%+v on %s: got %v", c.query, name, got)
			}
		}
	}
}

func TestInvalidQueries(t *testing.T) {
	for want, q := range map[string]Query{
		"longer than":   {Headers: []string{strings.Repeat("x", MaxTextBytes+1)}},
		"not after the": {Since: time.Unix(2, 0), Until: time.Unix(1, 0)},
	} {
		if _, err := New(q); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
