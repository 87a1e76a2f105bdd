package offsets

import (
	"bytes"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

const encodedHold = "\x04\xac\x02\x07\x02\x01\x05\x03key0.ab-1"

func TestHoldEncoding(t *testing.T) {
	h := &Hold{Transaction: "key", PollID: "0.ab-1", Offset: 300, Version: 7, Retries: []topology.Offset{1, 5}}
	if got := appendHold(nil, h); string(got) != encodedHold {
		t.Errorf("encoded as %q", got)
	}
}

func FuzzHold(f *testing.F) {
	f.Add([]byte(encodedHold))
	f.Add([]byte("\x04\x00\x00\x7f"))
	f.Add([]byte("\x04\x00\x00\x00\x05k"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := decodeHold(b); err == nil && !bytes.Equal(appendHold(nil, h), b) {
			t.Errorf("%q was decoded as %+v", b, h)
		}
	})
}

// A failover can keep any prefix of a write.
func TestH3HoldIsRemovedLast(t *testing.T) {
	a := attempt{changes: map[string]Change{"a" + holdSuffix: {Deleted: true}, "b" + holdSuffix: {hold: &Hold{}}, "b": {}, retryKey("b", 1): {Deleted: true}}}
	if got, want := a.keys(), []string{"b", retryKey("b", 1), "a" + holdSuffix, "b" + holdSuffix}; !slices.Equal(got, want) {
		t.Errorf("written in the order %q, want %q", got, want)
	}
}
