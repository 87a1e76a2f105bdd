package producehttp

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

func TestLines(t *testing.T) { // docs/internals/wire.md 3.1
	like := recordbatch.Record{Timestamp: 5, Key: []byte("k")}
	for _, c := range []struct{ name, body, want, err string }{
		{"several", "1\n{\"a\":2}\n\"x\"\n", `"k"="1"@5;"k"="{\"a\":2}"@5;"k"="\"x\""@5;`, ""},
		{"the last without a line feed", "1\n2", `"k"="1"@5;"k"="2"@5;`, ""},
		{"carriage returns", "1\r\n2\r\n", `"k"="1"@5;"k"="2"@5;`, ""},
		{"only one carriage return goes", "1 \r\r\n", `"k"="1 \r"@5;`, ""},
		{"blank lines", "\n\r\n  \t\n1\n\n", `"k"="1"@5;`, ""},
		{"nothing but blank lines", "\n\r\n \n", "", ""},
		{"white space is kept", " 1 \n", `"k"=" 1 "@5;`, ""},
		{"no JSON", "1\n\nnope\n3\n", "", "invalid JSON on line 3: at byte 1: expected a value, found 'n'"},
		{"cut short", "1\n{\"a\":", "", "invalid JSON on line 2: at byte 6: expected a value, found the end of the input"},
		{"two values in a line", "1 2\n", "", "invalid JSON on line 1: at byte 3: more than one JSON value"},
		{"too large", "1\n\"" + strings.Repeat("x", 60) + "\"\n", "", "line 2: the record has 63 bytes; the limit is 50 (maxRecordBytes): too large"},
	} {
		records, err := parseLines([]byte(c.body), like, 50)
		if fmt.Sprint(err) != c.err && (err != nil || c.err != "") {
			t.Errorf("%s: %v, want %q", c.name, err, c.err)
		}
		if got := fixture.Show(records); err == nil && got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func FuzzLines(f *testing.F) {
	f.Add([]byte("1\n{\"a\":2}\r\n\n\"x\""))
	f.Add([]byte("\r\n\r\r\n1"))
	f.Fuzz(func(t *testing.T, b []byte) {
		records, err := parseLines(b, recordbatch.Record{}, 1<<20)
		if err != nil {
			if !errors.Is(err, topology.ErrInvalid) {
				t.Fatal(err)
			}
			return
		}
		n := 0
		for _, line := range bytes.Split(b, []byte("\n")) {
			line = bytes.TrimPrefix(bytes.TrimSuffix(line, []byte("\r")), []byte("\ufeff"))
			if len(bytes.Trim(line, " \t")) == 0 {
				continue
			}
			if n >= len(records) || !bytes.Equal(records[n].Value, line) {
				t.Fatalf("line %q is not record %d", line, n)
			}
			n++
		}
		if n != len(records) {
			t.Fatalf("%d records of %d lines", len(records), n)
		}
	})
}

func TestProducerFrames(t *testing.T) { // docs/internals/wire.md 3.1
	for _, c := range []struct{ name, body, want, err string }{
		{"two", "\x00\x00\x00\x01a\x00\x00\x00\x02bc", `null="a"@5;null="bc"@5;`, ""},
		{"cut in the length", "\x00\x00\x00\x01a\x00\x00", "", "invalid body: message 2: truncated length"},
		{"overruns", "\x00\x00\x00\x09a", "", "invalid body: message 1 declares 9 bytes, but only 1 remain"},
		{"empty message", "\x00\x00\x00\x00", "", "invalid body: message 1 is empty"},
		{"too large", "\x00\x00\x00\x0b" + strings.Repeat("x", 11), "", "body: message 1: the record has 11 bytes; the limit is 10 (maxRecordBytes): too large"},
	} {
		records, err := parseMessages([]byte(c.body), recordbatch.Record{Timestamp: 5}, 10, "body")
		if fmt.Sprint(err) != c.err && (err != nil || c.err != "") {
			t.Errorf("%s: %v, want %q", c.name, err, c.err)
		}
		if got := fixture.Show(records); err == nil && got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func FuzzProducerFrames(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x01a\x00\x00\x00\x02bc"))
	f.Add([]byte("\xff\xff\xff\xffa"))
	f.Fuzz(func(t *testing.T, b []byte) {
		records, err := parseMessages(b, recordbatch.Record{}, 1<<20, "body")
		if err != nil {
			return
		}
		var again []byte
		for _, r := range records {
			again = append(again, byte(len(r.Value)>>24), byte(len(r.Value)>>16), byte(len(r.Value)>>8), byte(len(r.Value)))
			again = append(again, r.Value...)
		}
		if !bytes.Equal(again, b) {
			t.Fatal("the records do not make the body again")
		}
	})
}

func parseLines(b []byte, like recordbatch.Record, limit int) ([]recordbatch.Record, error) {
	var l fixture.Sink
	err := decodeLines(&l, b, like, limit, true)
	return l, err
}

func parseMessages(b []byte, like recordbatch.Record, limit int, what string) ([]recordbatch.Record, error) {
	var l fixture.Sink
	err := ingest.DecodeMessages(&l, b, like, limit, what)
	return l, err
}

// Digests are stored in the log. If they changed, a retry across an upgrade would get a 422.
func TestRequestDigestIsStable(t *testing.T) {
	for want, call := range map[string]fixture.Call{
		"80064f4846b2782ef24f5dad292b3aab": {},
		"8139d1106c4b50e1aac4ce2ed7166140": {Query: "?partitionKey=k&timestamp=5000&partition=2", Headers: []string{"Content-Type: " + typeLines, "Skein-Header: h=v"}},
	} {
		d := newTestHandler(t, producing.CoalescerConfig{}, nil)
		call.Body, call.Headers = "1", append(call.Headers, "Idempotency-Key: x")
		d.do(call)
		var stored []byte
		for log := range d.Store.Logs {
			stored, _ = d.Store.Records(t, log)[0].Hidden("__skein.idem")
		}
		if got := fmt.Sprintf("%x", stored); !strings.Contains(got, want) {
			t.Errorf("mark %s lacks digest %s", got, want)
		}
	}
}
