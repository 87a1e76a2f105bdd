package dedup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// A snapshot is due after snapshotInterval bytes of log, or snapshotRatio times the size of the
	// previous one if that is more. A log without a snapshot thus fits into tailBytes.
	snapshotInterval = tailBytes / 2
	snapshotRatio    = 64
	// keySnapshotRatio is lower, because a scan for keys also decompresses the log.
	keySnapshotRatio = 32
	// maxSnapshotBatches keeps a snapshot below 3 MiB.
	maxSnapshotBatches = 1 << 16
	snapshotFormat     = 1
)

// producerSnapshot is the producer state of a log below End. The fields of snapshotHeader and
// loggedBatch, in order, are its stored format (docs/internals/formats.md).
type producerSnapshot struct {
	snapshotHeader
	batches []loggedBatch // in offset order
}

type snapshotHeader struct {
	Format     uint8
	End        topology.Offset
	BlindBelow topology.Offset // see producerTable
}

// loggedBatch is a batch with a producer ID that is in the log.
type loggedBatch struct {
	ProducerID int64
	Epoch      int16
	Sequence   int32
	Records    int32
	Digest     uint32
	Base       topology.Offset
	Version    topology.Version
	AppendTime int64
	Committed  bool // known to be on a quorum
}

func (s *producerSnapshot) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, s.snapshotHeader) // all fields have a fixed size
	b, _ = binary.Append(b, binary.BigEndian, s.batches)
	return b
}

func decodeSnapshot(b []byte) (s producerSnapshot, err error) {
	n, err := binary.Decode(b, binary.BigEndian, &s.snapshotHeader)
	size := binary.Size(loggedBatch{})
	if err != nil || s.Format != snapshotFormat || (len(b)-n)%size != 0 {
		return producerSnapshot{}, errors.New("malformed producer snapshot")
	}
	s.batches = make([]loggedBatch, (len(b)-n)/size)
	_, err = binary.Decode(b[n:], binary.BigEndian, s.batches)
	return s, err
}

// Committed reports that a log, which this broker leads in gen, is on a quorum up to end. If a
// snapshot is due and nothing follows end, it saves one in the background. A snapshot therefore
// describes only committed batches, and stays valid in every later generation.
//
// It returns true if a snapshot waits for later batches. The caller must then let the log commit all
// its batches before it appends more.
func (p *Sequences) Committed(log topology.LogID, gen topology.Version, end topology.Offset) (snapshotWaits bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.tables[log]
	if t == nil || t.saving {
		return false
	}
	if due := t.savedEnd < t.neededEnd || t.unsaved >= max(snapshotInterval, t.saveAfter); !due || !p.ensureLoaded(log, t, gen) {
		return false
	}
	if t.to != end {
		return true
	}
	s, covered := p.capture(t), t.unsaved
	t.saving = p.start(func(ctx context.Context) {
		slices.SortFunc(s.batches, func(a, b loggedBatch) int { return cmp.Compare(a.Base, b.Base) })
		var b []byte
		keys, err := p.snapshotKeys(ctx, log, gen, end)
		if err == nil {
			b = s.encode()
			err = p.logs.SaveSnapshot(ctx, log, b, keys)
		}
		if err != nil {
			p.log.WithLevel(p.retries.Fail()).Err(err).Stringer("log", log).Msg("cannot save producer state")
			covered = snapshotInterval / 16 // try again soon
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		t.saving = false
		t.unsaved -= covered
		t.saveAfter = int64(max(snapshotRatio*len(b), keySnapshotRatio*len(keys)))
		if t.neededEnd = 0; err == nil {
			t.savedEnd = s.End
		}
	})
	return false
}

// snapshotKeys encodes the idempotency keys for a snapshot that ends at end. It fails if the previous
// snapshot cannot be read, because that may be the only copy of keys whose records have been deleted.
func (p *Sequences) snapshotKeys(ctx context.Context, log topology.LogID, gen topology.Version, end topology.Offset) (keys []byte, _ error) {
	if p.Keys == nil {
		return nil, nil
	}
	_, previous, err := p.logs.LatestSnapshot(ctx, log)
	if err != nil {
		return nil, err
	}
	for _, d := range p.Keys() {
		keys = d.appendSnapshot(keys, log, gen, end, previous)
	}
	return keys, nil
}

// Save returns the end of a stored snapshot of a log that this broker leads in gen, or 0. If that is
// below want, it makes another one due. The log is on a quorum up to committed.
func (p *Sequences) Save(log topology.LogID, gen topology.Version, want, committed topology.Offset) topology.Offset {
	p.mu.Lock()
	t := p.table(log)
	saved := t.savedEnd
	if saved < want && p.ensureLoaded(log, t, gen) {
		t.neededEnd = want
	}
	p.mu.Unlock()
	p.Committed(log, gen, committed) // an idle log has no other commit
	return saved
}

// capture copies the stored batches of the unexpired producers. It takes every producer's last
// batch, then the one before, and so on, so that the size limit drops the least useful ones. p.mu
// must be held.
func (p *Sequences) capture(t *producerTable) producerSnapshot {
	s := producerSnapshot{snapshotHeader: snapshotHeader{Format: snapshotFormat, End: t.to, BlindBelow: t.blindBelow}}
	var live []*producer
	for _, pr := range t.producers {
		// pr.seen would not do, because loading a snapshot renews it.
		oldest := time.Now().Add(-p.kind(pr.id).age).UnixMilli()
		if slices.ContainsFunc(pr.batches, func(b StoredBatch) bool { return b.AppendTime >= oldest }) {
			live = append(live, pr)
		}
	}
	for depth := 1; len(live) > 0; depth++ {
		for _, pr := range live {
			if len(s.batches) == maxSnapshotBatches {
				return s
			}
			if b := &pr.batches[len(pr.batches)-depth]; b.stored {
				s.batches = append(s.batches, loggedBatch{pr.id, pr.epoch, b.seq, b.records, b.digest, b.Base, b.Version, b.AppendTime, true})
			}
		}
		live = slices.DeleteFunc(live, func(pr *producer) bool { return len(pr.batches) == depth })
	}
	return s
}
