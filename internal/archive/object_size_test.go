package archive

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// Batches just below the size of a block, as Kafka's clients send by default, make blocks of two.
func TestObjectEndsWithTheBatchThatReachesItsSize(t *testing.T) {
	for _, size := range []int{1000, blockBytes - 1000, blockBytes, 5 * blockBytes} {
		var batch recordbatch.Builder
		batch.Reset(1)
		batch.Append(&recordbatch.Record{Timestamp: 1, Value: []byte("v")})
		h, _ := recordbatch.ParseHeader(batch.Seal(nil))
		h.Length += int32(size - h.Size())
		var b builder
		for all := make([]byte, 0, 2*maxBlocks*blockBytes); !b.full(); {
			b.buf = all[:len(b.buf)+size]
			b.added(h, 1)
		}
		if len(b.buf) >= maxBlocks*blockBytes+size || len(b.blocks) > maxBlocks {
			t.Errorf("batches of %d bytes make an object of %d bytes in %d blocks", size, len(b.buf), len(b.blocks))
		}
	}
}
