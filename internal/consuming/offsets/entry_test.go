package offsets

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/skeinmq/skein/internal/core/topology"
)

func drawPosition(t *rapid.T) Entry {
	return Entry{
		Offset:      topology.Offset(rapid.Int64Range(0, math.MaxInt64).Draw(t, "offset")),
		Version:     topology.Version(rapid.Uint32().Draw(t, "version")),
		Timestamp:   rapid.Int64Range(0, math.MaxInt64).Draw(t, "timestamp"),
		Reason:      Reason(rapid.Uint8().Draw(t, "reason")),
		Reservation: Reservation(rapid.Uint64().Draw(t, "reservation")),
		Member:      rapid.StringN(0, -1, MaxMemberName).Draw(t, "member"),
	}
}

func TestEntriesSurviveTheirEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPosition(t)
		b := AppendEntry(nil, p)
		got, err := DecodeEntry(b)
		if err != nil || got != p {
			t.Fatalf("decoded %+v, %v; encoded was %+v", got, err, p)
		}
		for n := range b {
			if _, err := DecodeEntry(b[:n]); !errors.Is(err, errCorruptEntry) {
				t.Fatalf("the first %d of %d bytes decode: %v", n, len(b), err)
			}
		}
	})
}

// The stored form must stay readable: these bytes were written by version 1.
func TestEntryFormatIsPinned(t *testing.T) {
	p := Entry{Offset: 300, Version: 7, Timestamp: 1700000000000, Reason: ByCommit, Member: "c1", Reservation: 4}
	const want = "0103ac020780d095ffbc3104026331"
	if got := hex.EncodeToString(AppendEntry(nil, p)); got != want {
		t.Errorf("encoded as %s, want %s", got, want)
	}
}

func TestCorruptEntriesAreRejected(t *testing.T) {
	good := AppendEntry(nil, Entry{Offset: 5, Version: 1, Timestamp: 9, Reason: ByPoll, Member: "m"})
	for name, b := range map[string][]byte{
		"empty":               nil,
		"unknown format":      append([]byte{2}, good[1:]...),
		"bytes after the end": append(bytes.Clone(good), 0),
		"long form of 5":      {1, 1, 0x85, 0x00, 1, 9, 0, 0},
		"offset above int64":  {1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01, 1, 9, 0, 0},
		"member not UTF-8":    {1, 1, 5, 1, 9, 0, 1, 0xff},
		"member too long":     AppendEntry(nil, Entry{Member: strings.Repeat("x", 256)}),
	} {
		if p, err := DecodeEntry(b); !errors.Is(err, errCorruptEntry) {
			t.Errorf("%s: decoded as %+v, %v", name, p, err)
		}
	}
}

func FuzzDecodePosition(f *testing.F) {
	f.Add(AppendEntry(nil, Entry{Offset: 300, Version: 7, Timestamp: 1700000000000, Reason: ByCommit, Member: "c1", Reservation: 4}))
	f.Add([]byte{1, 2, 0, 0, 0, 0, 0})
	f.Add([]byte{1, 1, 0x80})
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := DecodeEntry(b)
		if err != nil {
			if !errors.Is(err, errCorruptEntry) {
				t.Fatalf("error of another kind: %v", err)
			}
			return
		}
		if again := AppendEntry(nil, p); !bytes.Equal(again, b) {
			t.Fatalf("%x decodes, but encodes as %x", b, again)
		}
	})
}
