package txnstate

import (
	"encoding/binary"
	"errors"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Checkpoint is the transaction state of a log at End (docs/internals/formats.md).
type Checkpoint struct {
	From, End topology.Offset
	Visible   topology.Offset   // see core.TxnBounds
	Open      []Open            // at End, oldest first
	Aborted   []core.AbortedTxn // with markers in [From, End), by Last
}

// Stable returns the offset below which all transactions had ended at End.
func (c *Checkpoint) Stable() topology.Offset { return stableOffset(c.Open, c.End) }

const checkpointFormat = 1

type checkpointHeader struct {
	Format             uint8
	From, End, Visible topology.Offset
	Open, Aborted      uint32
}

// Encode returns the stored form of c.
func (c *Checkpoint) Encode() (b []byte) {
	header := checkpointHeader{checkpointFormat, c.From, c.End, c.Visible, uint32(len(c.Open)), uint32(len(c.Aborted))}
	for _, part := range []any{header, c.Open, c.Aborted} {
		b, _ = binary.Append(b, binary.BigEndian, part) // all fields have a fixed size
	}
	return b
}

// DecodeCheckpoint is the inverse of Encode.
func DecodeCheckpoint(b []byte) (Checkpoint, error) {
	var h checkpointHeader
	n, err := binary.Decode(b, binary.BigEndian, &h)
	openBytes, abortedBytes := int64(h.Open)*int64(binary.Size(Open{})), int64(h.Aborted)*int64(binary.Size(core.AbortedTxn{}))
	if err != nil || h.Format != checkpointFormat || int64(len(b)-n) != openBytes+abortedBytes {
		return Checkpoint{}, errors.New("malformed transaction checkpoint")
	}
	c := Checkpoint{From: h.From, End: h.End, Visible: h.Visible, Open: make([]Open, h.Open), Aborted: make([]core.AbortedTxn, h.Aborted)}
	if _, err = binary.Decode(b[n:], binary.BigEndian, c.Open); err == nil {
		_, err = binary.Decode(b[n+int(openBytes):], binary.BigEndian, c.Aborted)
	}
	return c, err
}
