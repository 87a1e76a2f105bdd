package recordbatch

import (
	"bytes"
	"testing"
)

func TestTranscodedBatchesStayCompressed(t *testing.T) {
	for name, exportedAs := range map[string]int16{"gzip": codecGzip, "snappy": codecNone, "lz4": codecNone} {
		for _, size := range []int{minSizedFrame, 1 << 20} {
			codec, raw := clientCodecs[name], encodedValue(make([]byte, size))
			var d Decoder
			in, err := d.Import(nil, framed(codec.id, codec.encode(nil, raw)), Limits{}, NativeZstd)
			if err != nil || in.Header.Attributes != codecZstd {
				t.Fatalf("%s, %d bytes: stored as %+v, %v", name, size, in.Header, err)
			}
			estimate := ExportSize(in.Header, in.Transcoded)
			out, err := Export(make([]byte, 0, estimate), in.Header, in.Transcoded)
			if err != nil || cap(out) != estimate || estimate > 4*size {
				t.Fatalf("%s, %d bytes: exported into %d bytes, estimated %d: %v", name, size, cap(out), estimate, err)
			}
			h, checkErr := Check(out)
			got, err := d.unpack(h, out[HeaderSize:])
			if err != nil || checkErr != nil || h.Attributes != exportedAs || !bytes.Equal(got, raw) {
				t.Errorf("%s, %d bytes: exported as %+v, %v", name, size, h, err)
			}
		}
	}
}
