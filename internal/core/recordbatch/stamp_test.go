package recordbatch

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// docs/internals/storage.md: a stamp is the append time. It leaves all records as they were, the checksum right, and the digest the same.
func TestSetAppendTime(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var b Builder
		made := rng.Int64N(1 << 50)
		b.Reset(made)
		b.SetCompression(rng.IntN(2) == 0)
		if rng.IntN(2) == 0 {
			b.SetIdempotent()
		}
		for range 1 + rng.IntN(20) {
			b.Append(&Record{Timestamp: made + rng.Int64N(1<<40) - 1<<39, Value: make([]byte, rng.IntN(1<<rng.IntN(16)))})
		}
		batch := b.Seal(nil)
		SetPosition(batch, 12, 3)
		before := mustParse(batch)
		if before.AppendTime() != made {
			t.Fatalf("append time %d of a batch without a stamp, want %d", before.AppendTime(), made)
		}
		var d1, d2 Decoder
		want, err := d1.Decode(batch)
		if err != nil {
			t.Fatal(err)
		}
		stamped := slices.Clone(batch)
		for _, at := range []int64{rng.Int64N(1 << 50), 0, rng.Int64N(1 << 50)} { // the next leader stamps it again
			SetAppendTime(stamped, at, 0)
			h, err := Check(stamped)
			if err != nil || h.AppendTime() != at {
				t.Fatalf("stamped with %d: %+v, %v", at, h, err)
			}
			if got, err := d2.Decode(stamped); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("stamped with %d: other records than before, %v", at, err)
			}
			if h.Digest() != before.Digest() {
				t.Fatalf("the digest is %08x, before it was %08x", h.Digest(), before.Digest())
			}
			h.MaxTimestamp, h.Attributes, h.CRC = before.MaxTimestamp, before.Attributes, before.CRC
			if h != before {
				t.Fatalf("%+v, before %+v", h, before)
			}
		}
	}
}

func TestAppendTimeWithinSlack(t *testing.T) {
	var b Builder
	b.Reset(1000)
	b.Append(&Record{Timestamp: 5000})
	batch := b.Seal(nil)
	for _, c := range []struct{ at, slack, want int64 }{{1000, 0, 1000}, {1100, 100, 1000}, {900, 100, 1000}, {1101, 100, 1101}, {1050, 100, 1101}, {1000, 100, 1000}} {
		SetAppendTime(batch, c.at, c.slack)
		if h, err := Check(batch); err != nil || h.AppendTime() != c.want {
			t.Errorf("%+v: %+v, %v", c, h, err)
		}
	}
}

// What went wrong before the stamp is found after it.
func TestStampHidesNothing(t *testing.T) {
	good := goldenBatch(true)
	for at := posAttributes; at < len(good); at++ {
		bad := slices.Clone(good)
		bad[at] ^= 0x10
		SetAppendTime(bad, 77, 0)
		if _, err := Check(bad); err == nil {
			t.Fatalf("byte %d was wrong before the stamp, and nothing is after it", at)
		}
	}
}

// BenchmarkSetAppendTime stamps a batch; it must cost next to nothing, however large the batch is.
func BenchmarkSetAppendTime(b *testing.B) {
	for _, size := range []int{100, 64 << 10, 8 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			var builder Builder
			builder.SetCompression(false)
			builder.Append(&Record{Value: make([]byte, size)})
			batch := builder.Seal(nil)
			at := int64(1_700_000_000_000)
			for b.Loop() {
				at++
				SetAppendTime(batch, at, 0)
			}
		})
	}
}
