package recordbatch

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/skeinmq/skein/internal/base/crc32c"
)

// Transactional reports whether the batch belongs to a Kafka transaction. Markers do.
func (h Header) Transactional() bool { return h.Attributes&flagTransactional != 0 }

// Control reports whether the batch is a marker, which ends its producer's transaction.
func (h Header) Control() bool { return h.Attributes&flagControl != 0 }

// WithoutTransaction returns h as the header of an ordinary batch. It does not update the checksum.
func (h Header) WithoutTransaction() Header {
	h.Attributes &^= flagTransactional | flagControl
	return h
}

// ClearTransactional turns a committed batch, which is no marker, into an ordinary one in place and
// returns its header. It adjusts the checksum, so that earlier corruption is still detected.
func ClearTransactional(h Header, batch []byte) Header {
	h.CRC ^= crcChange(uint16(h.Attributes&flagTransactional), 0, h.Size())
	h.Attributes &^= flagTransactional
	binary.BigEndian.PutUint16(batch[posAttributes:], uint16(h.Attributes))
	binary.BigEndian.PutUint32(batch[posCRC:], h.CRC)
	return h
}

// The key of a marker's record is Kafka's: version 0 and the type, in two bytes each.
var (
	abortKey  = []byte{0, 0, 0, 0}
	commitKey = []byte{0, 0, 0, 1}
)

// AppendMarker appends a Kafka control batch that ends a transaction to dst. ms is its timestamp.
func AppendMarker(dst []byte, producerID int64, epoch int16, commit bool, ms int64) []byte {
	r := Record{Key: abortKey, Value: make([]byte, 6), Timestamp: ms} // version 0, coordinator epoch 0
	if commit {
		r.Key = commitKey
	}
	var b Builder
	b.Reset(ms)
	b.SetCodec(Uncompressed)
	b.SetProducer(producerID, epoch, -1)
	b.Append(&r)
	start := len(dst)
	dst = b.Seal(dst)
	batch := dst[start:]
	binary.BigEndian.PutUint16(batch[posAttributes:], flagTransactional|flagControl)
	binary.BigEndian.PutUint32(batch[posCRC:], crc32c.Checksum(batch[posAttributes:]))
	return dst
}

// IsCommit reports whether a marker commits its transaction. Errors: ErrShort, ErrCorrupt.
func IsCommit(marker []byte) (bool, error) {
	records, err := new(Decoder).Decode(marker)
	if err != nil {
		return false, err
	}
	if len(records) != 1 || !bytes.Equal(records[0].Key, commitKey) && !bytes.Equal(records[0].Key, abortKey) {
		return false, fmt.Errorf("%w: a control batch is no transaction marker", ErrCorrupt)
	}
	return bytes.Equal(records[0].Key, commitKey), nil
}
