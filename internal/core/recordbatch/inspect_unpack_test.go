package recordbatch

import (
	"bytes"
	"errors"
	"strconv"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestUnpackWithinDoesNotTrustTheDeclaredSize(t *testing.T) {
	var raw []byte
	for i := range 200_000 {
		raw = strconv.AppendInt(raw, int64(i*i%9973), 10)
	}
	var streamed bytes.Buffer
	w, _ := zstd.NewWriter(&streamed, zstd.WithEncoderConcurrency(1))
	_, _ = w.Write(raw)
	_ = w.Close()
	for name, body := range map[string][]byte{
		"declared": compress(nil, raw), "undeclared": streamed.Bytes(), "two frames": compress(compress(nil, raw[:1000]), raw[1000:]),
	} {
		for limit, want := range map[int]error{16 << 20: nil, len(raw): nil, len(raw) / 2: topology.ErrTooLarge} {
			var d Decoder
			reserved := 0
			got, err := d.unpackWithin(Header{Attributes: codecZstd}, body, Limits{Unpacked: limit, Reserve: func(n int) error {
				reserved = n
				return nil
			}})
			if !errors.Is(err, want) || err == nil && !bytes.Equal(got, raw) || reserved > limit || cap(d.raw) > reserved+decodeSlack {
				t.Errorf("%s, limit %d: %d bytes, %v; reserved %d, allocated %d", name, limit, len(got), err, reserved, cap(d.raw))
			}
		}
	}
}
