package recordbatch

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/pierrec/lz4/v4"
)

// Codec is the compression of a batch's records.
type Codec uint8

// Gzip, Snappy, LZ4 and Zstd were chosen by a Kafka producer or by the topic, so Kafka consumers
// are expected to have them.
const (
	AnyCodec Codec = iota // no codec is required
	Uncompressed
	Gzip
	Snappy
	LZ4
	Zstd
	// NativeZstd is zstd that a broker or a native client chose. A Kafka consumer may lack it.
	NativeZstd
)

var codecAttributes = [...]int16{
	AnyCodec: -1, Uncompressed: codecNone, Gzip: codecGzip, Snappy: codecSnappy, LZ4: codecLZ4,
	Zstd: codecZstd | flagChosenZstd, NativeZstd: codecZstd,
}

// CodecNamed returns the codec of a value of compression.type, or AnyCodec for "producer".
func CodecNamed(name string) Codec {
	names := [...]string{Uncompressed: "uncompressed", Gzip: "gzip", Snappy: "snappy", LZ4: "lz4", Zstd: "zstd"}
	return Codec(max(0, slices.Index(names[:], name)))
}

// Codec returns the codec of the batch, or AnyCodec if it is unknown.
func (h Header) Codec() Codec {
	return Codec(max(0, slices.Index(codecAttributes[:], h.Attributes&codecBits)))
}

// WithCodec returns h with the attributes of c, which is not AnyCodec.
func (h Header) WithCodec(c Codec) Header {
	h.Attributes = h.Attributes&^codecBits | codecAttributes[c]
	return h
}

// Native reports whether Skein's own clients, in all releases, accept the batch's codec.
func (h Header) Native() bool {
	bits := h.Attributes & codecBits
	return bits == codecNone || bits == codecZstd
}

// CodecSet is a set of codecs.
type CodecSet uint8

// With returns s with c added.
func (s CodecSet) With(c Codec) CodecSet { return s | 1<<c }

// Has reports whether c is in s.
func (s CodecSet) Has(c Codec) bool { return s&(1<<c) != 0 }

// Recode appends to dst a copy of batch in another codec, and returns its header. The batch must
// have passed Check, which returned h, because the copy gets a new checksum. Errors: ErrCorrupt.
func (d *Decoder) Recode(dst []byte, h Header, batch []byte, to Codec) ([]byte, Header, error) {
	out, body := h.WithCodec(to), batch[HeaderSize:]
	if out.Attributes&codecMask == h.Attributes&codecMask {
		dst, out = appendBatch(dst, out, Uncompressed, body)
		return dst, out, nil
	}
	raw, err := d.unpack(h, body)
	if err == nil {
		dst, out = appendBatch(dst, out, to, raw)
	}
	return dst, out, err
}

// appendBatch appends h and the records, compressed with c. It sets the length and the checksum.
func appendBatch(dst []byte, h Header, c Codec, records []byte) ([]byte, Header) {
	start := len(dst)
	dst = c.encode(append(dst, make([]byte, HeaderSize)...), records)
	return dst, h.complete(dst[start:])
}

// encode appends src to dst in the framing that Kafka's Java client writes.
func (c Codec) encode(dst, src []byte) []byte {
	switch c {
	case Gzip:
		return encodeGzip(dst, src)
	case Snappy:
		return encodeSnappy(dst, src)
	case LZ4:
		return encodeLZ4(dst, src)
	case Zstd, NativeZstd:
		return compress(dst, src)
	}
	return append(dst, src...)
}

var (
	gzipWriters = newStack(func() *gzip.Writer {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
		return w
	})
	lz4Writers = newStack(func() *lz4.Writer {
		w := lz4.NewWriter(nil)
		_ = w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)) // the options are valid
		return w
	})
)

func encodeGzip(dst, src []byte) []byte {
	w, out := gzipWriters.take(), bytes.NewBuffer(dst)
	defer gzipWriters.give(w)
	w.Reset(out)
	_, _ = w.Write(src) // writes to a buffer cannot fail
	_ = w.Close()
	dst, *out = out.Bytes(), bytes.Buffer{} // the idle writer must not pin dst
	return dst
}

func encodeLZ4(dst, src []byte) []byte {
	w, out := lz4Writers.take(), bytes.NewBuffer(dst)
	defer lz4Writers.give(w)
	w.Reset(out)
	_, _ = w.Write(src)
	_ = w.Close()
	dst, *out = out.Bytes(), bytes.Buffer{}
	return dst
}

func encodeSnappy(dst, src []byte) []byte {
	dst = append(dst, xerialMagic+"\x00\x00\x00\x01\x00\x00\x00\x01"...)
	for block := range slices.Chunk(src, 32<<10) {
		at, most := len(dst), s2.MaxEncodedLen(len(block))
		dst = slices.Grow(dst, 4+most)
		n := len(s2.EncodeSnappy(dst[at+4:at+4+most], block))
		dst = binary.BigEndian.AppendUint32(dst, uint32(n))[:at+4+n]
	}
	return dst
}
