package offsets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/cursor"
	"github.com/skeinmq/skein/internal/topology"
)

// Retry is a record that a consumer refused (nack) or that was sent back: it is delivered to its group once more, by
// itself, when it is due. Meanwhile the group reads past it.
type Retry struct {
	Offset     topology.Offset
	Deliveries int    // that ended with a refusal
	Due        int64  // ms since the epoch
	FailedAt   int64  // when it was refused last, ms since the epoch
	Done       bool   // dealt with, and kept so that the group reads past it until its position has passed it
	Reason     string // of the last refusal
}

// NextDelivery is which delivery of the record the next one is. One that was sent back counts from the beginning, but its first one is
// not told as such: more than one says that an item is a record by itself, apart from where the group reads on.
func (r *Retry) NextDelivery() int { return max(2, r.Deliveries+1) }

// retryFormat is the version of the encoding of a retry, its first byte. It differs from entryFormat, so that brokers of
// versions that know no retries say that they cannot read it, and pass over it.
const retryFormat = 2

// errRetry means bytes that are no retry of a version known here.
var errRetry = errors.New("corrupt retry")

// MaxDeliveries is the value at which delivery counts saturate.
const MaxDeliveries = 1 << 16

// appendRetry appends the stored form of r, the value of a record in a positions log (docs/formats.md, "Retries"):
//
//	format:1 = 2 | flags:1 | deliveries:uvarint | due:uvarint | since:uvarint | reason length:uvarint | reason
//
// Bit 0 of flags says that it is done; the others are 0. The key of the record is that of retryKey; a null value means that
// nothing waits there any more.
func appendRetry(b []byte, r *Retry) []byte {
	flags := byte(0)
	if r.Done {
		flags = 1
	}
	b = append(b, retryFormat, flags)
	b = binary.AppendUvarint(b, uint64(r.Deliveries))
	b = binary.AppendUvarint(b, uint64(r.Due))
	b = binary.AppendUvarint(b, uint64(r.FailedAt))
	b = binary.AppendUvarint(b, uint64(len(r.Reason)))
	return append(b, r.Reason...)
}

// decodeRetry is the inverse of appendRetry, but for the offset. It takes exactly what appendRetry makes and returns
// errRetry for anything else. The result does not alias b.
func decodeRetry(b []byte) (Retry, error) {
	if len(b) < 2 || b[0] != retryFormat || b[1] > 1 {
		return Retry{}, fmt.Errorf("%w: expected format %d and known flags", errRetry, retryFormat)
	}
	d := cursor.Uvarints{Rest: b[2:]}
	r := Retry{
		Done:       b[1] == 1,
		Deliveries: int(d.Next(MaxDeliveries)),
		Due:        int64(d.Next(math.MaxInt64)),
		FailedAt:   int64(d.Next(math.MaxInt64)),
	}
	n := d.Next(core.MaxNackReason)
	if d.Failed || n != uint64(len(d.Rest)) || !utf8.Valid(d.Rest) {
		return Retry{}, fmt.Errorf("%w: invalid or truncated field", errRetry)
	}
	r.Reason = string(d.Rest)
	return r, nil
}

// What the keys of records in a positions log are. Names of groups have no control characters.
//
//	group                      its position
//	group | 0x00 | offset:8    a retry of the record at that offset
//	group | 0x01               the settings of a group; only in the positions logs of the topic of topics
const (
	retrySeparator = "\x00"
	SettingsSuffix = "\x01"
)

func retryKey(group string, offset topology.Offset) string {
	return string(binary.BigEndian.AppendUint64([]byte(group+retrySeparator), uint64(offset)))
}

// parseRetryKey is the inverse of retryKey. It tells whether key is one.
func parseRetryKey(key string) (group string, offset topology.Offset, ok bool) {
	group, rest, found := strings.Cut(key, retrySeparator)
	if !found || len(rest) != 8 || rest[0]&0x80 != 0 || group == "" {
		return "", 0, false
	}
	return group, topology.Offset(binary.BigEndian.Uint64([]byte(rest))), true
}

// isGroupKey tells the key of a position from the others.
func isGroupKey(key string) bool { return !strings.ContainsAny(key, retrySeparator+SettingsSuffix) }

// retries are those of one group on one partition, by what was written or is about to be. Under Log.mu.
type retries struct {
	byOffset map[topology.Offset]*Retry      // which do not change: another one takes their place
	stuck    map[topology.Offset]stuckLetter // dead letters that could not be written; not stored
	done     int                             // that only stay to be read past
	next     int64                           // ms since the epoch: nobody has been told yet of those due from then on; noRetry when there are none
	offsets  []topology.Offset               // all of them, ascending, and never changed; nil when it is to be made anew
}

// noRetry is later than all retries are due.
const noRetry = math.MaxInt64

func (rs *retries) set(r *Retry) {
	rs.remove(r.Offset)
	rs.byOffset[r.Offset] = r
	rs.offsets = nil
	if r.Done {
		rs.done++
		return
	}
	rs.next = min(rs.next, r.Due)
}

func (rs *retries) remove(offset topology.Offset) {
	old := rs.byOffset[offset]
	if old == nil {
		return
	}
	delete(rs.byOffset, offset)
	delete(rs.stuck, offset)
	rs.offsets = nil
	if old.Done {
		rs.done--
	}
}

func (rs *retries) waiting() int { return len(rs.byOffset) - rs.done }

// sorted are the offsets that normal reading leaves out.
func (rs *retries) sorted() []topology.Offset {
	if rs.offsets == nil && len(rs.byOffset) > 0 {
		rs.offsets = make([]topology.Offset, 0, len(rs.byOffset))
		for o := range rs.byOffset {
			rs.offsets = append(rs.offsets, o)
		}
		slices.Sort(rs.offsets)
	}
	return rs.offsets
}

// markNotified notes that those who deliver know of all that is due now.
func (rs *retries) markNotified(now int64) {
	rs.next = noRetry
	for _, r := range rs.byOffset {
		if !r.Done && r.Due > now {
			rs.next = min(rs.next, r.Due)
		}
	}
}

// Retry is what waits of group at offset; nil when nothing does.
func (l *Log) Retry(group string, offset topology.Offset) *Retry {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rs := l.retries[group]; rs != nil {
		return rs.byOffset[offset]
	}
	return nil
}

// PendingRetries counts the records of group that wait to be delivered again, dead letters on their way included.
func (l *Log) PendingRetries(group string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rs := l.retries[group]; rs != nil {
		return rs.waiting()
	}
	return 0
}

// Due lists the retries of group that are due, in the order of their offsets, and all offsets that normal reading leaves out.
func (l *Log) Due(group string, now int64) (due []*Retry, excluded []topology.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rs := l.retries[group]
	if rs == nil {
		return nil, nil
	}
	excluded = rs.sorted()
	if rs.waiting() == 0 {
		return nil, excluded
	}
	for _, o := range excluded {
		if r := rs.byOffset[o]; !r.Done && r.Due <= now {
			due = append(due, r)
		}
	}
	return due, excluded
}

// setRetry puts r, or nothing, in the place of what waits at its offset. The caller holds mu.
func (l *Log) setRetry(group string, offset topology.Offset, r *Retry) {
	if l.pending == nil {
		l.pending = map[string]Change{}
	}
	l.pending[retryKey(group, offset)] = Change{retry: r, Deleted: r == nil}
	l.seq++
	l.indexRetry(group, offset, r)
}

// indexRetry is setRetry for what is in the log already. The caller holds mu, or is the only one to know l.
func (l *Log) indexRetry(group string, offset topology.Offset, r *Retry) {
	rs := l.retries[group]
	switch {
	case r != nil && rs == nil:
		if l.retries == nil {
			l.retries = map[string]*retries{}
		}
		rs = &retries{byOffset: map[topology.Offset]*Retry{}, stuck: map[topology.Offset]stuckLetter{}, next: noRetry}
		l.retries[group] = rs
		fallthrough
	case r != nil:
		rs.set(r)
	case rs != nil:
		if rs.remove(offset); len(rs.byOffset) == 0 {
			delete(l.retries, group)
		}
	}
}

// SetSuspects marks the records of group below end for redelivery in probes of the given size.
func (l *Log) SetSuspects(group string, end topology.Offset, probeSize int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.suspects[group] = suspectRange{end, probeSize}
}

// ProbeSize returns the size passed to SetSuspects, or 0 once the group has passed the suspects.
func (l *Log) ProbeSize(group string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.suspects[group].probeSize
}

// RetryEntries counts the retries of group, those done included.
func (l *Log) RetryEntries(group string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rs := l.retries[group]; rs != nil {
		return len(rs.byOffset)
	}
	return 0
}

// SetRetry puts r, or nothing, in the place of what waits of group at an offset of l, in memory at once and in the log at the
// next flush.
func (s *Store) SetRetry(l *Log, group string, offset topology.Offset, r *Retry) {
	l.mu.Lock()
	gone := l.retired != nil
	if !gone {
		l.setRetry(group, offset, r)
	}
	l.mu.Unlock()
	if gone {
		return
	}
	s.markDirty(l)
	if r != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.watch(l)
	}
}

// SettleRetry ends r: nothing waits any more. Where the group has not passed its offset yet, it stays to be read past.
func (s *Store) SettleRetry(l *Log, group string, r *Retry) {
	if p, ok := l.Get(group); ok && r.Offset < p.Offset {
		s.SetRetry(l, group, r.Offset, nil)
		return
	}
	done := *r
	done.Done, done.Reason = true, ""
	s.SetRetry(l, group, r.Offset, &done)
}

// suspectRange covers a partition's records from the committed offset up to end.
type suspectRange struct {
	end       topology.Offset
	probeSize int
}
