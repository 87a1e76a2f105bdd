package data

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/journal"
)

// JournalFileStart is where the records of a journal file begin.
const JournalFileStart = journal.FileStart

// OpenFiles is the number of segment files that are open.
func (s *Store) OpenFiles() int { return s.files.Len() }

// RefreshReserve looks at the disk.
func (s *Store) RefreshReserve() { s.reserve.Refresh() }

// IndexFile returns the bytes of an index file with entries {offset, position, time}.
func IndexFile(base int64, entries [][3]int64) []byte {
	b := binary.BigEndian.AppendUint64([]byte("SKIX\x00\x00\x00\x01"), uint64(base))
	for _, e := range entries {
		entry, _ := binary.Append(nil, binary.BigEndian, e)
		b = binary.BigEndian.AppendUint32(append(b, entry...), crc32.Checksum(entry, crc32.MakeTable(crc32.Castagnoli)))
	}
	return b
}

// SerialFlush lets checkpoints flush one segment after the other, in an order that a seed replays.
func SerialFlush(cfg *Config) { *cfg = cfg.Sequential() }

// ParallelCommits undoes SerialFlush for commits.
func ParallelCommits(cfg *Config) { cfg.commitWorkers = commitWorkers }

// JournalSpace returns the size of the largest journal record that needs no checkpoint.
func (s *Store) JournalSpace() int64 { return s.writes.journal.Available() }

// SpillEarly makes compaction sort on disk even for small logs.
func SpillEarly(cfg *Config) { cfg.sortEntries = 40 }

// DirectFrom sets the size from which commits bypass the journal.
func DirectFrom(cfg *Config, bytes int64) { cfg.directBytes = bytes }

// Fill is FillFrom for a log that is not compacted.
func (s *Store) Fill(id topology.LogID, batches [][]byte) error {
	return s.FillFrom(id, batches, topology.Compaction{}, false)
}
