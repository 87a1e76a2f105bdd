package txnstate

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

const goldenCheckpoint = "01" + "0000000000000001" + "0000000000000009" + "0000000000000002" + "00000001" + "00000001" +
	"0000000000000007" + "0003" + "0000000000000004" + "0000000000000006" + "00000000000003e8" + "0000000000000002" +
	"0000000000000008" + "0000000000000002" + "0000000000000003"

func TestCheckpointFormat(t *testing.T) {
	c := Checkpoint{From: 1, End: 9, Visible: 2, Open: []Open{{7, 3, 4, 6, 1000, 2}}, Aborted: []core.AbortedTxn{{ProducerID: 8, First: 2, Last: 3}}}
	b := c.Encode()
	if got := hex.EncodeToString(b); got != goldenCheckpoint {
		t.Fatalf("encoded as %s", got)
	}
	if got, err := DecodeCheckpoint(b); err != nil || !reflect.DeepEqual(got, c) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
	for n := range len(b) {
		if _, err := DecodeCheckpoint(b[:n]); err == nil {
			t.Errorf("decoded the first %d bytes", n)
		}
	}
}

func FuzzDecodeCheckpoint(f *testing.F) {
	golden, _ := hex.DecodeString(goldenCheckpoint)
	f.Add(golden)
	f.Add(append(golden[:25:25], 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := DecodeCheckpoint(b); err == nil {
			if again := c.Encode(); !bytes.Equal(again, b) {
				t.Errorf("encoded as %x", again)
			}
		}
	})
}
