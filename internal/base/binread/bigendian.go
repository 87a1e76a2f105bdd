// Package binread reads fields from the front of a byte slice. Failures are sticky, so a decoder
// checks once at the end.
package binread

import "encoding/binary"

// BigEndian reads fixed-width fields from Rest. After a read past the end, Failed is set and all
// reads return zero.
type BigEndian struct {
	Rest   []byte
	Failed bool
}

// Bytes reads n bytes, which alias the input.
func (c *BigEndian) Bytes(n int) []byte {
	if n < 0 || n > len(c.Rest) {
		c.Rest, c.Failed = nil, true
		return nil
	}
	b := c.Rest[:n:n]
	c.Rest = c.Rest[n:]
	return b
}

// Uint8 reads one byte.
func (c *BigEndian) Uint8() uint8 {
	if b := c.Bytes(1); b != nil {
		return b[0]
	}
	return 0
}

// Uint16 reads two bytes.
func (c *BigEndian) Uint16() uint16 {
	if b := c.Bytes(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

// Uint32 reads four bytes.
func (c *BigEndian) Uint32() uint32 {
	if b := c.Bytes(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// Uint64 reads eight bytes.
func (c *BigEndian) Uint64() uint64 {
	if b := c.Bytes(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// Count reads a 32-bit number of items, each of at least minSize bytes. It fails if Rest is too
// short for them, so the result is safe to allocate from.
func (c *BigEndian) Count(minSize int) int {
	n := c.Uint32()
	if uint64(n)*uint64(minSize) > uint64(len(c.Rest)) {
		c.Rest, c.Failed = nil, true
		return 0
	}
	return int(n)
}
