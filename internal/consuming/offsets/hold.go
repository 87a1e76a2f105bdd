package offsets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Hold is a commit that waits for the outcome of a transaction (H1). A group has at most one on each
// partition. It is immutable.
type Hold struct {
	Transaction string // its key
	PollID      string
	Offset      topology.Offset   // to commit, unless the group is past it
	Version     topology.Version  // of the record before Offset
	Retries     []topology.Offset // to settle
}

const (
	holdSuffix = "\x02"
	holdFormat = 4 // the first byte of an encoded hold
)

var errHold = errors.New("corrupt hold")

// appendHold appends the encoding of h as a record value (docs/internals/formats.md):
//
//	format:1 = 4 | offset:uvarint | version:uvarint | count:uvarint | retry:uvarint... | length:uvarint | transaction | poll id
func appendHold(b []byte, h *Hold) []byte {
	b = append(b, holdFormat)
	b = binary.AppendUvarint(b, uint64(h.Offset))
	b = binary.AppendUvarint(b, uint64(h.Version))
	b = binary.AppendUvarint(b, uint64(len(h.Retries)))
	for _, offset := range h.Retries {
		b = binary.AppendUvarint(b, uint64(offset))
	}
	b = binary.AppendUvarint(b, uint64(len(h.Transaction)))
	return append(append(b, h.Transaction...), h.PollID...)
}

// decodeHold is the strict inverse of appendHold. The result does not alias b.
func decodeHold(b []byte) (*Hold, error) {
	if len(b) == 0 || b[0] != holdFormat {
		return nil, fmt.Errorf("%w: expected format %d", errHold, holdFormat)
	}
	d := binread.Uvarints{Rest: b[1:]}
	h := &Hold{Offset: topology.Offset(d.Next(math.MaxInt64)), Version: topology.Version(d.Next(math.MaxUint32))}
	for range d.Next(uint64(len(b))) {
		h.Retries = append(h.Retries, topology.Offset(d.Next(math.MaxInt64)))
	}
	n := d.Next(uint64(len(b)))
	if d.Failed || n > uint64(len(d.Rest)) {
		return nil, fmt.Errorf("%w: invalid or truncated field", errHold)
	}
	h.Transaction, h.PollID = string(d.Rest[:n]), string(d.Rest[n:])
	return h, nil
}

func isHoldKey(key string) bool {
	group, ok := strings.CutSuffix(key, holdSuffix)
	return ok && isGroupKey(group)
}

// Hold returns the hold of group, durable or not, or nil. l may be nil.
func (l *Log) Hold(group string) *Hold {
	if l == nil {
		return nil
	}
	c, _ := l.LookupAux(group + holdSuffix)
	return c.hold
}

// SetHold gives group a hold. It is visible at once and durable after the next flush.
func (s *Store) SetHold(l *Log, group string, h *Hold) {
	l.set(group+holdSuffix, Change{hold: h})
	s.markDirty(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holding[GroupLog{l, group}] = struct{}{}
}

// ResolveHold removes and returns the hold of group if it belongs to the given transaction and poll.
// With commit, it also commits the held records at time now, in Unix ms. No flush sees a part of this.
func (s *Store) ResolveHold(l *Log, group, transaction, pollID string, commit bool, now int64) *Hold {
	end := s.cfg.Logs.Info(l.Source).HighWatermark
	horizon := s.cfg.Logs.Compaction(l.Source).Horizon
	defer s.markDirty(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	c, _ := l.lookupAux(group + holdSuffix)
	h := c.hold
	if h == nil || h.Transaction != transaction || h.PollID != pollID || l.retired != nil {
		return nil
	}
	l.setLocked(group+holdSuffix, Change{Deleted: true})
	if !commit {
		return h
	}
	committed, stored := l.getLocked(group)
	if !stored {
		committed.Reservation = reserve(horizon)
	}
	if h.Offset > committed.Offset {
		committed = Entry{Offset: h.Offset, Version: h.Version, Timestamp: now, Reason: ByCommit, Reservation: committed.Reservation.renewed(), End: end}
		l.setLocked(group, Change{Entry: committed})
	}
	for _, offset := range h.Retries {
		if r := l.retriesOf(group).byOffset[offset]; r != nil {
			l.setRetry(group, offset, r.settled(committed.Offset))
		}
	}
	return h
}

// dropHold deletes the hold of group, if there is one. The caller holds mu.
func (l *Log) dropHold(group string) {
	if _, ok := l.lookupAux(group + holdSuffix); ok {
		l.queue(group+holdSuffix, Change{Deleted: true})
	}
}

// watchHolds adds the holds of l, which is not yet shared, to Holds. The caller holds s.mu.
func (s *Store) watchHolds(l *Log) {
	for key := range l.aux {
		if isHoldKey(key) {
			s.holding[GroupLog{l, strings.TrimSuffix(key, holdSuffix)}] = struct{}{}
		}
	}
}

// Holds returns the holds on loaded partitions, including those that this broker no longer leads.
func (s *Store) Holds() map[GroupLog]*Hold {
	s.mu.Lock()
	defer s.mu.Unlock()
	holds := map[GroupLog]*Hold{}
	for at := range s.holding {
		if !at.Log.IsRetired() {
			if h := at.Log.Hold(at.Group); h != nil {
				holds[at] = h
				continue
			}
		}
		delete(s.holding, at)
	}
	return holds
}
