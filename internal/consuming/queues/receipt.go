package queues

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/core/topology"
)

// receipt identifies a delivery at any broker (Q2).
//
// Its encoding is base64url of a version (1), the topic ID (16 bytes), the partition (2), the offset
// (8), the lease id (8), and the CRC-32 of the queue's name and all of that (4). The checksum turns a
// truncated receipt, or one of another queue, into an error instead of an acknowledgement without effect.
type receipt struct {
	log topology.LogID
	ledger.Ref
}

const (
	receiptVersion = 1
	receiptBytes   = 39
)

// newLeaseID is never 0. The generator of math/rand/v2 is not predictable.
func newLeaseID() uint64 { return rand.Uint64() | 1 }

func receiptChecksum(queue string, b []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE([]byte(queue)), crc32.IEEETable, b)
}

func (r receipt) encode(queue string) string {
	b := append(append(make([]byte, 0, receiptBytes), receiptVersion), r.log.Topic[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(r.log.Partition))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Offset))
	b = binary.BigEndian.AppendUint64(b, r.Lease)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, receiptChecksum(queue, b)))
}

// parseReceipts accepts 1 to limit receipts of a queue.
func parseReceipts(queue string, texts []string, limit int) ([]receipt, error) {
	if len(texts) == 0 || len(texts) > limit {
		return nil, fmt.Errorf("%w receipts: got %d; a request takes 1 to %d", topology.ErrInvalid, len(texts), limit)
	}
	list := make([]receipt, len(texts))
	for i, text := range texts {
		b, err := base64.RawURLEncoding.DecodeString(text)
		if err != nil || len(b) != receiptBytes || b[0] != receiptVersion || binary.BigEndian.Uint32(b[35:]) != receiptChecksum(queue, b[:35]) {
			return nil, fmt.Errorf("%w receipt %.80q: must be the receipt of a record that was received from queue %.100q", topology.ErrInvalid, text, queue)
		}
		list[i] = receipt{
			topology.LogID{Topic: uuid.UUID(b[1:17]), Partition: topology.Partition(binary.BigEndian.Uint16(b[17:]))},
			ledger.Ref{Offset: topology.Offset(binary.BigEndian.Uint64(b[19:])), Lease: binary.BigEndian.Uint64(b[27:])},
		}
	}
	return list, nil
}
