package topology

import (
	"cmp"
	"math/bits"

	"github.com/skeinmq/skein/internal/core/token"
)

// Layout maps a topic's partitions to tokens. It is fixed when the topic is created, so adding
// partitions never moves a log to another range. It fits in 16 bits, and 0 means unknown.
//
// A layout is one of:
//
//   - A base of 1 or 3·2^k. The first base partitions start the equal parts of the ring, in order.
//     A topic without a FixedLayout has its initial partition count as its base; that is why the
//     JSON fields that hold a layout are named "partitions".
//   - A rotation (see RotatedLayout).
//
// All other partitions take consecutive slots. Slots 0 to 2 are the thirds of the ring, and later
// slots halve the widest gaps, so any run of slots is spread evenly.
type Layout int

const firstRotated Layout = 1 << 14

// RotatedLayout returns the layout that puts partition 0 in the given slot, modulo token.MaxSize.
func RotatedLayout(slot int) Layout { return firstRotated + Layout(slot%token.MaxSize) }

// Valid reports whether l is a base or a rotation.
func (l Layout) Valid() bool {
	return token.ValidSize(int(l)) || l >= firstRotated && l < firstRotated+token.MaxSize
}

// Places reports whether l is valid and has a token for p. The topic may have fewer partitions.
func (l Layout) Places(p Partition) bool { return l.Valid() && p >= 0 && p < token.MaxSize }

// Token returns the token of p. The leader of the range that contains it leads the partition.
func (l Layout) Token(p Partition) token.Token {
	slot := int(p)
	if l >= firstRotated {
		slot = (slot + int(l-firstRotated)) % token.MaxSize
	} else if slot < int(l) {
		return token.At(int(l), slot)
	}
	const third = token.MaxSize / 3 // 2^12
	return token.At(token.MaxSize, slot%3*third+int(bits.Reverse16(uint16(slot/3))>>4))
}

// PollToken returns the token that identifies p in poll responses. It ignores the rotation of a
// topic created with 1 or 3·2^k partitions, because clients compute those tokens (docs/internals/wire.md 6.2).
func (t *Topic) PollToken(p Partition) token.Token {
	if base := cmp.Or(t.InitialPartitions, t.Partitions); token.ValidSize(base) {
		return Layout(base).Token(p)
	}
	return t.PartitionToken(p)
}
