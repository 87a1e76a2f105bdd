package recordbatch

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/skeinmq/skein/internal/base/crc32c"
)

// A batch that the leader built has the append time as its base timestamp. One that came whole, from a client or another
// broker, has the clock of who made it there, and all timestamps of its records hang on it. Its leader stamps it: the
// append time takes the place of the highest timestamp, which the records tell too, and an attribute says so. The batch
// carries its append time from there wherever it goes (docs/internals/adr/0002-append-time.md).

// AppendTime is when the leader appended the batch, ms since the epoch by its clock.
func (h Header) AppendTime() int64 {
	if h.Attributes&FlagStamped != 0 {
		return h.MaxTimestamp
	}
	return h.BaseTimestamp
}

// SetAppendTime stamps a batch with its append time in ms, unless it already has one that is within
// slack ms.
func SetAppendTime(batch []byte, ms, slack int64) {
	pos := posBaseTimestamp
	if binary.BigEndian.Uint16(batch[posAttributes:])&FlagStamped != 0 {
		pos = posMaxTimestamp
	}
	if at := int64(binary.BigEndian.Uint64(batch[pos:])); at < ms-slack || at > ms+slack {
		stamp(batch, ms, FlagStamped)
	}
}

// SetLogAppendTime stamps a batch, and makes the append time the timestamp of all its records.
func SetLogAppendTime(batch []byte, ms int64) { stamp(batch, ms, FlagStamped|flagLogAppendTime) }

// stamp adjusts the checksum instead of recomputing it, so that earlier corruption is still detected.
func stamp(batch []byte, ms int64, flags uint16) {
	attributes := binary.BigEndian.Uint16(batch[posAttributes:])
	highest := binary.BigEndian.Uint64(batch[posMaxTimestamp:])
	crc := binary.BigEndian.Uint32(batch[posCRC:])
	crc ^= crcChange(flags&^attributes, highest^uint64(ms), len(batch))
	binary.BigEndian.PutUint16(batch[posAttributes:], attributes|flags)
	binary.BigEndian.PutUint64(batch[posMaxTimestamp:], uint64(ms))
	binary.BigEndian.PutUint32(batch[posCRC:], crc)
}

// Digest returns a checksum that stamping does not change: that of the batch without the stamp's
// attributes and with 0 as the highest timestamp.
func (h Header) Digest() uint32 {
	return h.CRC ^ crcChange(uint16(h.Attributes)&(FlagStamped|flagLogAppendTime), uint64(h.MaxTimestamp), h.Size())
}

// endStamp is where the last byte that a stamp changes ends.
const endStamp = posMaxTimestamp + 8

// crcChange is what to add to the checksum of a batch of size bytes when these bits of attributes and highest timestamp
// are turned over.
func crcChange(attributes uint16, highest uint64, size int) uint32 {
	var d [endStamp - posAttributes]byte
	binary.BigEndian.PutUint16(d[:], attributes)
	binary.BigEndian.PutUint64(d[posMaxTimestamp-posAttributes:], highest)
	// A checksum without its first and last step is linear: that of the difference of two batches is the difference of
	// theirs. What lies behind the stamp is no different, and n bytes of zeros multiply by x^8n.
	p := ^crc32c.Update(^uint32(0), d[:])
	n := uint32(size - endStamp)
	for k := 0; n != 0; k, n = k+1, n>>1 {
		if n&1 != 0 {
			p = multiply(powers[k], p)
		}
	}
	return p
}

// powers[k] is x^(8·2^k) modulo the polynomial of CRC-32C, for lengths up to MaxSize.
var powers = func() (t [27]uint32) {
	p := uint32(1) << (31 - 8) // the highest bit is x^0
	for k := range t {
		t[k] = p
		p = multiply(p, p)
	}
	return t
}()

// multiply multiplies polynomials modulo that of CRC-32C, bits reversed as in the checksum.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
