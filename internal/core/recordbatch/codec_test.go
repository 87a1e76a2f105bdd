package recordbatch

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/pierrec/lz4/v4"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kgo"
)

// text returns about n bytes with long and short literals and matches.
func text(n int) (b []byte) {
	noise := rand.NewChaCha8([32]byte{})
	for i := 0; len(b) < n; i++ {
		if b = strconv.AppendInt(b, int64(i*i%9973), 10); i%5000 == 4999 {
			b = append(b, make([]byte, 1400)...)
			_, _ = noise.Read(b[len(b)-700:])
		}
	}
	return b
}

// wantRecords checks a batch with this package's decoder and with that of franz-go.
func wantRecords(t *testing.T, batch []byte, codec Codec, raw []byte) {
	t.Helper()
	h, err := Check(batch)
	if err != nil || h.Codec() != codec {
		t.Fatalf("codec %d, want %d: %v", h.Codec(), codec, err)
	}
	ours, ourErr := new(Decoder).unpack(h, batch[HeaderSize:])
	theirs, theirErr := kgo.DefaultDecompressor().Decompress(batch[HeaderSize:], kgo.CompressionCodecType(h.Attributes&codecMask))
	if !bytes.Equal(ours, raw) || !bytes.Equal(theirs, raw) {
		t.Fatalf("the records changed: %v, %v", ourErr, theirErr)
	}
	if size := DecodedSize(h, batch); h.Compressed() && (size < len(raw) || size > len(raw)+129<<10) {
		t.Errorf("%d bytes are estimated at %d", len(raw), size)
	}
}

func TestImportKeepsOrAppliesTheCodec(t *testing.T) {
	for name, codec := range clientCodecs {
		t.Run(name, func(t *testing.T) {
			for _, size := range []int{10, 300_000} {
				raw := encodedValue(text(size))
				body, own := codec.encode(nil, raw), min(Header{Attributes: codec.id}.Codec(), Zstd)
				for to := AnyCodec; to <= Zstd; to++ {
					batch := framed(codec.id, body)
					in, err := new(Decoder).Import(nil, batch, Limits{}, to)
					switch {
					case err != nil:
						t.Fatal(err)
					case to != AnyCodec && to != own:
						wantRecords(t, in.Transcoded, to, raw)
					case in.Transcoded != nil || !bytes.Equal(batch[HeaderSize:], body):
						t.Fatalf("%d bytes were recompressed", size)
					default:
						wantRecords(t, batch, own, raw)
					}
				}
			}
		})
	}
}

func TestImportRewritesWhatKafkaClientsCannotRead(t *testing.T) {
	raw := encodedValue(text(50_000))
	halves := func(name string) []byte {
		return clientCodecs[name].encode(clientCodecs[name].encode(nil, raw[:40_000]), raw[40_000:])
	}
	legacy := streamed(func(w io.Writer) *lz4.Writer {
		z := lz4.NewWriter(w)
		_ = z.Apply(lz4.LegacyOption(true))
		return z
	})
	for _, c := range []struct {
		codec Codec
		body  []byte
	}{{Gzip, halves("gzip")}, {LZ4, halves("lz4")}, {LZ4, legacy(nil, raw)}} {
		in, err := new(Decoder).Import(nil, framed(codecAttributes[c.codec], c.body), Limits{}, AnyCodec)
		if err != nil || in.Transcoded == nil {
			t.Fatalf("codec %d was stored as sent: %v", c.codec, err)
		}
		wantRecords(t, in.Transcoded, c.codec, raw)
	}
	//lint:ignore SA1019 the test needs a block that only S2 can decode
	if _, err := new(Decoder).Import(nil, framed(codecSnappy, s2.EncodeBest(nil, raw)), Limits{}, AnyCodec); !errors.Is(err, ErrCorrupt) {
		t.Errorf("S2 as snappy: %v", err)
	}
}

func TestImportAcceptsLargeZstdWindows(t *testing.T) {
	raw := encodedValue([]byte("value"))
	frame := func(content []byte) []byte { // a window of 128 MiB and one raw block
		return append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 17 << 3, byte(len(content)<<3 | 1), 0, 0}, content...)
	}
	batch := framed(codecZstd, slices.Concat(frame(raw[:4]), frame(raw[4:])))
	if in, err := new(Decoder).Import(nil, batch, Limits{}, AnyCodec); err != nil || in.Transcoded != nil {
		t.Fatalf("got %+v, %v", in, err)
	}
	wantRecords(t, batch, Zstd, raw)
}

func TestImportLimitsTheBatchAsSentAndAsStored(t *testing.T) {
	batch := func() []byte { return framed(codecGzip, encodeGzip(nil, encodedValue(make([]byte, 100_000)))) }
	size := len(batch())
	for _, c := range []struct {
		limit int
		to    Codec
		want  error
	}{{size, AnyCodec, nil}, {size - 1, AnyCodec, topology.ErrTooLarge}, {size, Uncompressed, topology.ErrTooLarge}} {
		if _, err := new(Decoder).Import(nil, batch(), Limits{Batch: c.limit}, c.to); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestImportDecompressesAUsualBatchOnce(t *testing.T) {
	body := encodeLZ4(nil, encodedValue(append(text(150_000), make([]byte, 850_000)...)))
	attempts := 0
	_, err := new(Decoder).Import(nil, framed(codecLZ4, body), Limits{Reserve: func(int) error { attempts++; return nil }}, AnyCodec)
	if err != nil || attempts != 1 {
		t.Errorf("%d attempts for %d bytes: %v", attempts, len(body), err)
	}
}

func TestImportRenumbersRecords(t *testing.T) {
	var sent, want Builder
	sent.Reset(0)
	want.Reset(0)
	for i := range 100 {
		r := &Record{Timestamp: int64(i), Value: text(i)}
		sent.appendAt(r, 0)
		want.Append(r)
	}
	sent.SetCodec(LZ4)
	in, err := new(Decoder).Import(nil, sent.Seal(nil), Limits{}, AnyCodec)
	if err != nil {
		t.Fatal(err)
	}
	wantRecords(t, in.Transcoded, LZ4, want.records)
}

func TestRebuildKeepsTheCodec(t *testing.T) {
	for codec := Uncompressed; codec <= Zstd; codec++ {
		var b Builder
		h := Header{}.WithCodec(codec).Covering(0, 5)
		batch, _ := b.Rebuild(nil, h, []Record{{Offset: 3, Value: []byte("small")}})
		wantRecords(t, batch, codec, b.records)
		if batch, h = b.Rebuild(nil, h, nil); len(batch) != HeaderSize || h.Attributes != 0 {
			t.Errorf("codec %d: an empty batch has %d bytes and attributes %#x", codec, len(batch), h.Attributes)
		}
	}
}
