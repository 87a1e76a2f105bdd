package archive

import (
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

func exampleObject() *encoder {
	e := new(encoder)
	e.skip(5, 9, 3, 1700000000000)
	e.closeHole()
	e.finish()
	return e
}

func TestFormatIsPinned(t *testing.T) {
	e := exampleObject()
	const key = "topics/11111111-2222-4333-8444-555555555555/7/00000000000000000005-00000000000000000009-3-00000000-1700000000000-0"
	const index = "0000000000000005000000000000003de74a8bf300000001534b4131"
	if got := hex.EncodeToString(e.buf[recordbatch.HeaderSize:]); e.Key(testLog) != key || got != index {
		t.Errorf("key %s, index %s", e.Key(testLog), got)
	}
}

func TestForeignNamesAreIgnored(t *testing.T) {
	for _, o := range []Object{{First: 1, Next: 2, Version: 3, CRC: 0xffffffff, MaxAppendTime: 4, MaxTimestamp: 5}, {Next: 2, Base: 9}} {
		if got, ok := parseName(o.name()); !ok || got != o {
			t.Errorf("%s: %+v, %t", o.name(), got, ok)
		}
		for _, name := range []string{o.name() + ".tmp", "copy/" + o.name(), o.name()[1:], ""} {
			if _, ok := parseName(name); ok {
				t.Errorf("%q was accepted", name)
			}
		}
	}
}

func TestCover(t *testing.T) {
	l := Listing{{First: 0, Next: 5}, {First: 0, Next: 8}, {First: 5, Next: 7}, {First: 7, Next: 12}, {First: 13, Next: 20}, {First: 2, Next: 10, Base: 10}}
	for _, c := range []struct {
		base, from, to topology.Offset
		want           []Object // nil: missing
	}{
		{0, 0, 12, []Object{l[1], l[3]}},
		{0, 13, 14, []Object{l[4]}},
		{10, 2, 12, []Object{l[5], l[3]}},
		{0, 0, 14, nil},
		{10, 0, 12, nil},
	} {
		if got, err := l.Cover(c.base, c.from, c.to); !reflect.DeepEqual(got, c.want) || errors.Is(err, ErrMissing) != (c.want == nil) {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}

func FuzzObject(f *testing.F) {
	e := exampleObject()
	f.Add(e.buf)
	f.Fuzz(func(t *testing.T, bytes []byte) {
		o := e.Object
		o.Size = int64(len(bytes))
		blocks, err := parseIndex(o, bytes)
		for i := 0; err == nil && i < len(blocks); i++ {
			err = blocks[i].verify(o, bytes[blocks[i].pos:][:blocks[i].size], func(recordbatch.Header, []byte) error { return nil })
		}
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatal(err)
		}
	})
}

// Cover returns ascending objects that hold the offsets [from, to): those of a base below its end,
// unless base is 0, and then ordinary ones. Each may also hold offsets that precede or follow its
// share. The error matches ErrMissing.
func (l Listing) Cover(base, from, to topology.Offset) (cover []Object, _ error) {
	for _, part := range []struct{ base, to topology.Offset }{{base, min(base, to)}, {0, to}} {
		chain, end := l.of(part.base).chain(from)
		if end < part.to {
			return nil, fmt.Errorf("offset %d: %w", end, ErrMissing)
		}
		for i := 0; from < part.to; i++ {
			cover, from = append(cover, chain[i]), chain[i].Next
		}
	}
	return cover, nil
}
