package dedup

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The window of a busy log holds gigabytes, and its keys lie within compressed records. Each producer
// snapshot therefore also lists the keys that the leader remembers, and a load scans only what follows.

// A log may have more keys than fit into a snapshot. Shared keys are then not saved, and a load scans their
// whole window. Of ordinary keys the newest are saved, and a load also scans a bounded tail of the log for
// the others. Scanning their window would stop the writes of the busiest partitions after each failover.

const (
	// maxSnapshotKeys keeps a keySnapshot below 4 MiB.
	maxSnapshotKeys = 1 << 16
	// keyTailBytes is about as much as may follow a full snapshot, so the tail adds nothing to the longest load.
	keyTailBytes = keySnapshotRatio * 4 << 20
)

// The values of keySnapshotHeader.Kind.
const (
	ordinaryKeys = 1
	sharedKeys   = 2
)

// keySnapshot has the remembered keys of the requests that begin below End. The fields of
// keySnapshotHeader and savedKey, in order, are its stored format (docs/internals/formats.md).
type keySnapshot struct {
	keySnapshotHeader
	keys []savedKey // in offset order
}

type keySnapshotHeader struct {
	Kind    uint8
	Version topology.Version // the generation that saved it
	End     topology.Offset
	Count   uint32
}

type savedKey struct {
	Key, Request Digest
	Owner        uint32
	Base         topology.Offset
	Records      int32
	Version      topology.Version
	Time         int64
}

func (s keySnapshot) appendTo(b []byte) []byte {
	s.Count = uint32(len(s.keys))
	b, _ = binary.Append(b, binary.BigEndian, s.keySnapshotHeader) // all fields have a fixed size
	b, _ = binary.Append(b, binary.BigEndian, s.keys)
	return b
}

// findKeySnapshot decodes the snapshot of one kind from a list of them.
func findKeySnapshot(b []byte, kind uint8) (s keySnapshot, ok bool) {
	for {
		n, err := binary.Decode(b, binary.BigEndian, &s.keySnapshotHeader)
		size := int64(s.Count) * int64(binary.Size(savedKey{}))
		if err != nil || size > int64(len(b)-n) {
			return keySnapshot{}, false
		}
		if s.Kind == kind {
			s.keys = make([]savedKey, s.Count)
			_, err = binary.Decode(b[n:], binary.BigEndian, s.keys)
			return s, err == nil
		}
		b = b[n+int(size):]
	}
}

func (d *Keys) kind() uint8 {
	if d.budget != nil {
		return sharedKeys
	}
	return ordinaryKeys
}

// appendSnapshot appends a snapshot of a log that this broker leads in gen, and that is committed up to
// end. If the keys are not in memory, it repeats the previous snapshot until those have expired.
func (d *Keys) appendSnapshot(b []byte, log topology.LogID, gen topology.Version, end topology.Offset, previous []byte) []byte {
	s, ok := d.capture(log, gen, end)
	if !ok {
		s, _ = findKeySnapshot(previous, d.kind())
	}
	oldest := d.oldest()
	s.keys = slices.DeleteFunc(s.keys, func(k savedKey) bool { return k.Time < oldest })
	if len(s.keys) == 0 {
		return b
	}
	slices.SortFunc(s.keys, func(a, b savedKey) int { return cmp.Compare(a.Base, b.Base) })
	return s.appendTo(b)
}

// capture copies the keys of a log, in any order, if they are loaded for gen.
func (d *Keys) capture(log topology.LogID, gen topology.Version, end topology.Offset) (s keySnapshot, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.tables[log]
	if t == nil || !t.loaded || t.version != gen {
		return s, false
	}
	entries, ok := t.index.toSave(maxSnapshotKeys)
	if !ok {
		return s, false
	}
	for _, claim := range t.pending {
		end = min(end, claim.floor) // its records may be committed before it is resolved
	}
	s.keySnapshotHeader = keySnapshotHeader{Kind: d.kind(), Version: gen, End: end}
	s.keys = make([]savedKey, 0, min(t.index.len(), maxSnapshotKeys))
	for key, e := range entries {
		if e.Base < end {
			s.keys = append(s.keys, savedKey{key, e.request, e.owner, e.Base, int32(e.records), e.Version, e.Time})
		}
	}
	return s, true
}

// useSnapshot lets a scan begin after the latest snapshot of a log that ends at end, if that is valid.
// The snapshot may have keys whose records retention has deleted.
func (d *Keys) useSnapshot(ctx context.Context, log topology.LogID, scan *keyScan, end topology.Offset) error {
	_, saved, err := d.cfg.Logs.LatestSnapshot(ctx, log)
	if err != nil {
		return err
	}
	s, ok := findKeySnapshot(saved, d.kind())
	if !ok {
		return nil
	}
	// Recovery from a lost majority can leave a log shorter than its snapshot, and then reuse the offsets.
	for _, span := range d.cfg.Logs.Spans(log) {
		if span.Version > s.Version {
			end = min(end, span.First)
		}
	}
	if s.End > end {
		return nil
	}
	for _, k := range s.keys {
		if _, lost := d.cfg.Logs.Lost(log, k.Base); lost {
			continue // a retry must store the records again
		}
		entry := Entry{request: k.Request, owner: k.Owner, Base: k.Base, records: int(k.Records), Version: k.Version, Time: k.Time}
		scan.saved = append(scan.saved, foundKey{k.Key, entry})
	}
	scan.next = max(scan.next, d.scanStart(ctx, log, s, end))
	return nil
}

// scanStart returns the offset from which a log that ends at end must be read, in addition to its snapshot.
func (d *Keys) scanStart(ctx context.Context, log topology.LogID, s keySnapshot, end topology.Offset) topology.Offset {
	// A list that was cut to the limit may have lost further keys, which had expired or lay beyond its end.
	mayOmitKeys := s.Kind == ordinaryKeys && len(s.keys) > maxSnapshotKeys/2
	if !mayOmitKeys {
		return s.End
	}
	tail, err := tailStart(ctx, d.cfg.Logs, log, d.cfg.Logs.Info(log).Start, end, keyTailBytes)
	if err != nil {
		return s.End // writes do not wait for the oldest keys
	}
	return min(s.End, tail)
}
