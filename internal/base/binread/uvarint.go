package binread

import "encoding/binary"

// Uvarints reads unsigned varints in their shortest encoding from the front of Rest. After the
// first invalid one, Failed is set and all reads return zero.
type Uvarints struct {
	Rest   []byte
	Failed bool
}

// Next reads a number that must not exceed limit.
func (u *Uvarints) Next(limit uint64) uint64 {
	v, n := binary.Uvarint(u.Rest)
	if u.Failed || n <= 0 || v > limit || n > 1 && u.Rest[n-1] == 0 {
		u.Failed = true
		return 0
	}
	u.Rest = u.Rest[n:]
	return v
}

// Text reads a length-prefixed string of at most limit bytes.
func (u *Uvarints) Text(limit uint64) string {
	n := u.Next(limit)
	if n > uint64(len(u.Rest)) {
		u.Failed = true
		return ""
	}
	text := string(u.Rest[:n])
	u.Rest = u.Rest[n:]
	return text
}
