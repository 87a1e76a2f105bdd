package ingest

import (
	"encoding/binary"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DecodeMessages adds a record for each length-prefixed message in b, with the key, timestamp and
// headers of like. Values alias b. It rejects empty messages and records above limit. what names
// the input in errors.
//
// Both PRODUCE frames and application/vnd.polar.producer.frames bodies use this layout.
func DecodeMessages(to core.RecordSink, b []byte, like recordbatch.Record, limit int, what string) error {
	base := like.Bytes()
	for n := 1; len(b) > 0; n++ {
		if len(b) < 4 {
			return core.Invalid("%s: message %d: truncated length", what, n)
		}
		size := binary.BigEndian.Uint32(b)
		b = b[4:]
		switch {
		case size == 0:
			return core.Invalid("%s: message %d is empty", what, n)
		case uint64(size) > uint64(len(b)):
			return core.Invalid("%s: message %d declares %d bytes, but only %d remain", what, n, size, len(b))
		case base+int(size) > limit:
			return fmt.Errorf("%s: message %d: the record has %d bytes; the limit is %d (maxRecordBytes): %w", what, n, base+int(size), limit, topology.ErrTooLarge)
		}
		like.Value = b[:size:size]
		if err := to.Add(like); err != nil {
			return err
		}
		b = b[size:]
	}
	return nil
}
