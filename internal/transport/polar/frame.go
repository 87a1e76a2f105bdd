package polar

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// Frames of the binary protocol: docs/internals/wire.md, section 4.
const (
	frameHeaderSize = 13
	frameVersion    = 1
	flagTimestamp   = 1 // the body of a PRODUCE begins with a timestamp
	maxErrorBody    = 512
)

type opcode uint8

const (
	opStartup         opcode = 1
	opReady           opcode = 2
	opError           opcode = 3
	opProduce         opcode = 4
	opProduceResponse opcode = 5
	opHeartbeat       opcode = 6
)

// errorCode is the first byte of an ERROR body.
type errorCode uint8

const (
	codeServer         errorCode = 0 // includes malformed requests and unknown outcomes
	codeRouting        errorCode = 1 // not written
	codeLeaderNotFound errorCode = 2 // not written
)

// frameHeader is the header of a frame.
//
//	version:1 | flags:1 | stream:2 | op:1 | length:4 | crc32:4
//
// Integers are big-endian. The length is that of the body; the CRC-32 (IEEE) covers the nine bytes before it.
type frameHeader struct {
	version uint8
	flags   uint8
	stream  uint16
	op      opcode
	length  uint32
}

// errChecksum means that a header is corrupt, so even its length cannot be trusted.
var errChecksum = errors.New("frame header checksum mismatch")

// parseFrameHeader reads the header at the front of b, which has frameHeaderSize bytes or more. With errChecksum the
// header is returned as it was read.
func parseFrameHeader(b []byte) (frameHeader, error) {
	_ = b[frameHeaderSize-1]
	h := frameHeader{
		version: b[0],
		flags:   b[1],
		stream:  binary.BigEndian.Uint16(b[2:]),
		op:      opcode(b[4]),
		length:  binary.BigEndian.Uint32(b[5:]),
	}
	if crc32.ChecksumIEEE(b[:9]) != binary.BigEndian.Uint32(b[9:]) {
		return h, errChecksum
	}
	return h, nil
}

// appendFrameHeader appends the header of a frame.
func appendFrameHeader(dst []byte, h frameHeader) []byte {
	at := len(dst)
	dst = append(dst, h.version, h.flags, byte(h.stream>>8), byte(h.stream), byte(h.op),
		byte(h.length>>24), byte(h.length>>16), byte(h.length>>8), byte(h.length))
	return binary.BigEndian.AppendUint32(dst, crc32.ChecksumIEEE(dst[at:]))
}

// appendEmptyFrame appends a frame without a body, as READY and PRODUCE_RESPONSE must be.
func appendEmptyFrame(dst []byte, op opcode, stream uint16) []byte {
	return appendFrameHeader(dst, frameHeader{version: frameVersion, stream: stream, op: op})
}

// appendErrorFrame appends an ERROR. Published clients require a body of 1 to 512 bytes, so the
// text is truncated.
func appendErrorFrame(dst []byte, stream uint16, code errorCode, text string) []byte {
	text = clip(text, maxErrorBody-1)
	dst = appendFrameHeader(dst, frameHeader{version: frameVersion, stream: stream, op: opError, length: uint32(1 + len(text))})
	dst = append(dst, byte(code))
	return append(dst, text...)
}

// clip truncates s to at most n bytes at a character boundary.
func clip(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// produceBody is the parsed body of a PRODUCE. All but timestamp alias the body.
//
//	[timestamp:8] | key length:1 | key | topic length:1 | topic | (length:4 | message)...
type produceBody struct {
	timestamp int64 // ms since the epoch; only if timed
	timed     bool
	key       []byte // nil if absent
	topic     []byte
	messages  []byte
}

// parseProduce parses a PRODUCE body up to the messages, which Decode parses.
func parseProduce(flags uint8, body []byte) (produceBody, error) {
	var p produceBody
	if flags&^flagTimestamp != 0 {
		return p, core.Invalid("frame: unknown flags %#02x; only %#02x (timestamp) is supported", flags, flagTimestamp)
	}
	if flags&flagTimestamp != 0 {
		if len(body) < 8 {
			return p, core.Invalid("frame: truncated timestamp")
		}
		us := binary.BigEndian.Uint64(body)
		if us > math.MaxInt64 {
			return p, core.Invalid("timestamp %d: must be microseconds since the epoch, below 2^63", us)
		}
		p.timestamp, p.timed = int64(us/1000), true
		body = body[8:]
	}
	r := binread.BigEndian{Rest: body}
	key := r.Bytes(int(r.Uint8()))
	if r.Failed {
		return p, core.Invalid("frame: truncated key")
	}
	topic := r.Bytes(int(r.Uint8()))
	if r.Failed {
		return p, core.Invalid("frame: truncated topic")
	}
	if len(key) > 0 {
		p.key = key
	}
	p.topic, p.messages = topic, r.Rest
	if len(p.messages) == 0 {
		return p, core.Invalid("frame: no messages")
	}
	return p, nil
}

// Decode implements core.RecordSource.
func (p *produceBody) Decode(to core.RecordSink, limit int) error {
	like := recordbatch.Record{Timestamp: core.NoTimestamp, Key: p.key}
	if p.timed {
		like.Timestamp = p.timestamp
	}
	return ingest.DecodeMessages(to, p.messages, like, limit, "frame")
}

// Fingerprint implements core.RecordSource.
func (p *produceBody) Fingerprint() (int, []recordbatch.Record) {
	return 0, []recordbatch.Record{{Timestamp: p.timestamp, Key: p.key, Value: p.messages}}
}
