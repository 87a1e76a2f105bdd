package data

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// HeaderRead describes a call of ReadHeaders.
type HeaderRead struct {
	From     topology.Offset
	MaxBytes int // the last batch of the result may exceed it
	// ClientVerifies allows batches that the store has not verified recently.
	ClientVerifies bool
	// Accept ends the result before the first batch for which it returns false.
	Accept func(recordbatch.Header) bool
}

// minHeaderStride is the average batch size below which reading batches is cheaper than a system call
// for each header.
const minHeaderStride = 8 << 10

// ReadHeaders is like Read, but returns pinnable batches without their Bytes, and computes no
// checksums. It does check each batch's offset, length and version, which the checksum does not cover
// and a Kafka client cannot verify.
//
// If the result is empty the caller must use Read, which also finds and reports any damage.
func (s *Store) ReadHeaders(id topology.LogID, r HeaderRead) []Batch {
	l := s.logs.lookup(id)
	if l == nil {
		return nil
	}
	v, err := l.viewTo(r.From, throughWatermark)
	if err != nil || v.handle == nil {
		return nil
	}
	defer s.files.Release(v.handle)
	if v.synced-v.near.pos < minPinnedRead || !v.canPin() || !l.intact() {
		return nil
	}
	limit := v.limit
	if !r.ClientVerifies {
		if limit = v.verifiedUntil(r.From); limit <= r.From {
			return nil
		}
	}
	start, _, err := v.seekUnverified(r.From)
	if err != nil || v.synced-start.pos < minPinnedRead {
		return nil
	}
	var batches []Batch
	w := v.scanner(start, nil, recordbatch.HeaderSize)
	for n, size := int64(0), 0; size <= r.MaxBytes && w.Next < limit && n <= 2+(w.Pos-start.pos)/minHeaderStride; n++ {
		h, err := w.Header(w.Pos)
		if err != nil || !w.Fits(h, w.Pos, w.Next, false) || h.Next() > limit || w.Pos+int64(h.Size()) > v.synced {
			break
		}
		if h.Next() > r.From {
			if !r.Accept(h) {
				break
			}
			batches, size = append(batches, Batch{Header: h, pos: w.Pos}), size+h.Size()
		}
		if w.Skip(h); w.Pos >= v.synced {
			break
		}
	}
	if !v.allowPins(batches) {
		return nil
	}
	return batches
}

// A log remembers which offsets large reads have verified, so that consumers that follow one another
// through a backlog share one verification.
const (
	verifiedTrust     = time.Minute
	maxVerifiedRanges = 4
)

// verifiedRange is a run of batches that were all verified at or after since.
type verifiedRange struct {
	OffsetRange
	since    time.Time
	logEnd   topology.Offset // at that time
	rewrites uint32
}

// markVerified records consecutive batches that a read has just verified.
func (v view) markVerified(batches []Batch) {
	read := OffsetRange{From: batches[0].Header.BaseOffset, To: batches[len(batches)-1].Header.Next()}
	l, now := v.log, v.log.cfg.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.verified {
		// Only a young range grows, so that all of its batches are trusted for most of verifiedTrust.
		r := &l.verified[i]
		if r.rewrites == v.rewrites && r.From <= read.From && read.From <= r.To && now.Sub(r.since) < verifiedTrust/maxVerifiedRanges {
			r.To = max(r.To, read.To)
			return
		}
	}
	if len(l.verified) == maxVerifiedRanges {
		l.verified = slices.Delete(l.verified, 0, 1)
	}
	l.verified = append(l.verified, verifiedRange{read, now, v.end, v.rewrites})
}

// verifiedUntil returns the end of the recently verified offsets from from on, or from.
func (v view) verifiedUntil(from topology.Offset) topology.Offset {
	var found verifiedRange
	now := v.log.cfg.Now()
	v.log.mu.Lock()
	for _, r := range v.log.verified { // the youngest is last
		if r.rewrites == v.rewrites && r.From <= from && from < r.To && now.Sub(r.since) < verifiedTrust {
			found = r
		}
	}
	v.log.mu.Unlock()
	if found.To <= from {
		return from
	}
	// Unless appends explain it, a later modification time means that another program wrote to the file.
	if appended := v.until == v.end && v.end > found.logEnd; !appended {
		if modified, err := vfs.AsOSFile(v.handle.File).ModTime(); err != nil || modified.After(found.since) {
			return from
		}
	}
	return min(found.To, v.limit)
}
