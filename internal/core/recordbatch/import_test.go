package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/pierrec/lz4/v4"
	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
)

func streamed[W io.WriteCloser](open func(io.Writer) W) func(dst, src []byte) []byte {
	return func(dst, src []byte) []byte {
		out := bytes.NewBuffer(dst)
		w := open(out)
		_, _ = w.Write(src)
		_ = w.Close()
		return out.Bytes()
	}
}

var clientCodecs = map[string]struct {
	id     int16
	encode func(dst, src []byte) []byte
}{
	"none":   {codecNone, func(dst, src []byte) []byte { return append(dst, src...) }},
	"gzip":   {codecGzip, streamed(gzip.NewWriter)},
	"snappy": {codecSnappy, s2.EncodeSnappy},
	"xerial": {codecSnappy, xerial.Encode},
	"lz4":    {codecLZ4, streamed(lz4.NewWriter)},
	"zstd":   {codecZstd, compress},
}

func encodedValue(value []byte) []byte {
	var b Builder
	b.Reset(0)
	b.Append(&Record{Timestamp: 7, Value: value})
	return b.records
}

// framed returns a batch of one record whose highest timestamp is unset.
func framed(codec int16, body []byte) []byte {
	b := slices.Concat(make([]byte, HeaderSize), body)
	Header{Length: int32(len(b) - lengthOverhead), Attributes: codec, MaxTimestamp: -1, ProducerID: 9, Records: 1}.put(b)
	binary.BigEndian.PutUint32(b[posCRC:], crc32c.Checksum(b[posAttributes:]))
	return b
}

func TestImportCodecs(t *testing.T) {
	for name, codec := range clientCodecs {
		for _, size := range []int{10, 3 * firstGuess} {
			value := bytes.Repeat([]byte("v"), size)
			raw := encodedValue(value)
			body := codec.encode(nil, raw)
			var d Decoder
			if _, err := d.Import(nil, framed(codec.id, body), Limits{Unpacked: size / 8}, AnyCodec); !errors.Is(err, topology.ErrTooLarge) || d.Held() > size/4+128 {
				t.Errorf("%s, %d bytes, above the limit: %v, with a buffer of %d", name, size, err, d.Held())
			}
			if _, err := d.Import(nil, framed(codec.id, body[:len(body)/2]), Limits{}, AnyCodec); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, %d bytes, truncated: %v", name, size, err)
			}
			batch := framed(codec.id, body)
			in, err := d.Import(nil, batch, Limits{Unpacked: len(raw)}, Uncompressed)
			if err != nil {
				t.Fatalf("%s, %d bytes: %v", name, size, err)
			}
			if in.Transcoded != nil {
				batch = in.Transcoded
			}
			if h, _, err := d.Inspect(batch, Limits{}); err != nil || h != in.Header || h.ProducerID != 9 {
				t.Errorf("%s, %d bytes: stored as %+v, %v", name, size, h, err)
			}
			if got, err := d.Decode(batch); err != nil || !bytes.Equal(got[0].Value, value) {
				t.Errorf("%s, %d bytes: the value changed: %v", name, size, err)
			}
		}
	}
}

// Every batch that Import accepts is readable.
func FuzzImport(f *testing.F) {
	for _, codec := range clientCodecs {
		f.Add(codec.id, codec.encode(nil, encodedValue(make([]byte, 600))))
	}
	f.Fuzz(func(t *testing.T, codec int16, body []byte) {
		var d Decoder
		batch := framed(codec, body)
		in, err := d.Import(nil, batch, Limits{Unpacked: 1 << 16}, AnyCodec)
		if err != nil {
			return
		}
		if in.Transcoded != nil {
			batch = in.Transcoded
		}
		_, checkErr := Check(batch)
		if _, err := d.Decode(batch); err != nil || checkErr != nil {
			t.Fatal(err, checkErr)
		}
	})
}

func TestImportReservesNothingForAnUncompressedBatch(t *testing.T) {
	var b Builder
	b.Reset(0)
	b.SetCodec(Uncompressed)
	b.Append(&Record{Value: make([]byte, 4096)})
	limits := Limits{Reserve: func(n int) error {
		t.Errorf("reserved %d bytes", n)
		return nil
	}}
	for _, to := range []Codec{AnyCodec, Uncompressed} {
		if in, err := new(Decoder).Import(nil, b.Seal(nil), limits, to); err != nil || in.Transcoded != nil {
			t.Errorf("to codec %d: %d bytes were transcoded: %v", to, len(in.Transcoded), err)
		}
	}
}
