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
// The view stores a larger entry in parts, beside an abridged copy under the entry's usual key. The
// release of level 8 reads only that copy, and cannot store a larger record of the log at all. Below
// level 9, the writer therefore abridges a record before it commits it, or rejects the change.
const (
	maxValueBytes = 120 << 10
	maxSmallBytes = maxValueBytes - 64 // of a topic, without the fields that storedEntry adds
)

// storedEntry is the value of a live topic or a tombstone in localdb.
type storedEntry struct {
	entry
	// Parts is how many values hold the whole entry, if this one is abridged.
	Parts int `json:"parts,omitempty"`
}

func partKey(id uuid.UUID, part int) []byte {
	return binary.BigEndian.AppendUint16(append([]byte(partPrefix), id[:]...), uint16(part))
}

func isSmall(t *topology.Topic) bool { return len(mustMarshal(t)) <= maxSmallBytes }

// abridge drops the import ends of t and then its oldest margins, until it is small or has none. Both
// only improve what is reported, such as lag. Its boundaries may still be too large.
func abridge(t topology.Topic) topology.Topic {
	t.ImportEnds = nil
	for t.Margins != nil && !isSmall(&t) {
		t.Margins = newerHalf(*t.Margins)
	}
	return t
}

// newerHalf limits each partition to half as many margins as the fullest one has, or returns nil if
// that leaves none.
func newerHalf(all []topology.Margins) *[]topology.Margins {
	keep := 0
	for _, m := range all {
		keep = max(keep, len(m)/2)
	}
	if keep == 0 {
		return nil
	}
	kept := make([]topology.Margins, len(all))
	for p, m := range all {
		kept[p] = m[max(0, len(m)-keep):]
	}
	return &kept
}

// checkStorable returns topology.ErrConflict if a broker that may be in the cluster cannot store t.
func (c *Config) checkStorable(t *topology.Topic) error {
	level := c.FeatureLevel()
	if level >= topology.Level9 || isSmall(t) {
		return nil
	}
	return topology.RequireLevel(level, topology.Level9, fmt.Sprintf("topic %q, with over 120 KiB of metadata,", t.Name))
}

// storable returns t, abridged if the feature level requires it.
func (c *Config) storable(t *topology.Topic) *topology.Topic {
	if c.checkStorable(t) == nil {
		return t
	}
	return new(abridge(*t))
}

// encodeEntry returns the value for the key of e, and the parts of a large entry.
func encodeEntry(e *entry) (value []byte, parts [][]byte) {
	whole := mustMarshal(e)
	if len(whole) <= maxValueBytes {
		return whole, nil
	}
	parts = slices.Collect(slices.Chunk(whole, maxValueBytes))
	stored := storedEntry{entry: entry{Topic: abridge(e.Topic), Next: e.Next}, Parts: len(parts)}
	if !isSmall(&stored.Topic) {
		stored.KeyOrder = nil
	}
	return mustMarshal(stored), parts
}

// readEntry reverses encodeEntry. The release of level 8 may have left the parts of an entry that it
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
