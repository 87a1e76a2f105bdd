package topics

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// An entry has margins, import ends and boundaries for each partition, so that of a wide topic can
// take 3 MB. A value of localdb holds 120 KiB.
//
// The view stores a larger entry in parts. The entry's usual key then holds a copy without those lists.
const maxValueBytes = 120 << 10

// storedEntry is the value of a live topic or a tombstone in localdb.
type storedEntry struct {
	entry
	// Parts is how many values hold the whole entry, if this one is abridged.
	Parts int `json:"parts,omitempty"`
}

func partKey(id uuid.UUID, part int) []byte {
	return binary.BigEndian.AppendUint16(append([]byte(partPrefix), id[:]...), uint16(part))
}

// encodeEntry returns the value for the key of e, and the parts of a large entry.
func encodeEntry(e *entry) (value []byte, parts [][]byte) {
	whole := mustMarshal(e)
	if len(whole) <= maxValueBytes {
		return whole, nil
	}
	parts = slices.Collect(slices.Chunk(whole, maxValueBytes))
	stored := storedEntry{entry: entry{Topic: e.Topic, Next: e.Next}, Parts: len(parts)}
	stored.Margins = nil
	stored.ImportEnds = nil
	stored.KeyOrder = nil
	return mustMarshal(stored), parts
}

// readEntry reverses encodeEntry. Release 0.9.0 may have left the parts of an entry that it
// has rewritten, so only Parts says whether they count.
func readEntry(kv KV, value []byte) (*entry, error) {
	var stored storedEntry
	if err := json.Unmarshal(value, &stored); err != nil {
		return nil, fmt.Errorf("%w topic metadata record: %w", topology.ErrInvalid, err)
	}
	if stored.Parts == 0 {
		return &stored.entry, stored.check()
	}
	var whole []byte
	for i := range stored.Parts {
		part, err := kv.Get(partKey(stored.ID, i))
		if err != nil {
			return nil, err
		}
		whole = append(whole, part...)
	}
	return decodeEntry(whole)
}

// partKeysOf returns the keys of the stored parts of some topics, which may be nil.
func partKeysOf(kv KV, entries ...*entry) (keys [][]byte, _ error) {
	for _, e := range entries {
		for i := 0; e != nil; i++ {
			key := partKey(e.ID, i)
			part, err := kv.Get(key)
			if err != nil {
				return nil, err
			}
			if part == nil {
				break
			}
			keys = append(keys, key)
		}
	}
	return keys, nil
}
