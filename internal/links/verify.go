package links

import (
	"fmt"
	"hash/crc32"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fingerprint identifies the record at one offset. It does not depend on the batch around the record,
// because a source may draw other boundaries for each fetch.
type fingerprint struct {
	found      bool
	timestamp  int64
	key, value uint32 // checksums
}

// lastOffset describes the last offset of a mirror (M6).
type lastOffset struct {
	fingerprint
	batchStart topology.Offset
}

// fingerprint decodes a batch, and returns the fingerprint of the partition's last offset in it.
func (f *fetch) fingerprint(h recordbatch.Header, batch []byte) (fp fingerprint, err error) {
	err = f.part.Decode(h, batch, func(records []recordbatch.Record) {
		f.observe(records) // an idle link must still report its schemas after a restart
		for i := range records {
			if r := &records[i]; r.Offset == f.part.Next()-1 {
				fp = fingerprint{true, r.Timestamp, crc32.ChecksumIEEE(r.Key), crc32.ChecksumIEEE(r.Value)}
			}
		}
	})
	return fp, err
}

// compare checks a batch of a verifying fetch against the mirror's last offset (M6).
func (f *fetch) compare(h recordbatch.Header, batch []byte) error {
	const logAppendTime = 0x08
	last, end := f.last, f.part.Next()
	if last == nil || h.Next() < end {
		return nil
	}
	f.last = nil
	if h.BaseOffset >= end || !last.found && (f.compacts || h.Transactional()) {
		return nil // one side has compacted the record, or the import dropped it (M4)
	}
	theirs, err := f.fingerprint(h, batch)
	if err != nil {
		return fmt.Errorf("the source's batch at offset %d: %w", h.BaseOffset, err)
	}
	if h.Attributes&logAppendTime != 0 && (h.BaseOffset != last.batchStart || h.Next() != end) {
		theirs.timestamp = last.timestamp // it belongs to the batch, which is another one
	}
	if theirs.found && theirs != last.fingerprint {
		return permanent{divergence{fmt.Errorf("the source has other records than the mirror at offset %d: it was truncated or restored", end-1)}}
	}
	return nil
}
