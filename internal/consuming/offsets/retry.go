package offsets

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Retry schedules one record for redelivery after a nack or a redeliver request. Normal reads skip
// the record, and it is delivered separately when due.
type Retry struct {
	Offset     topology.Offset
	Deliveries int    // failed deliveries so far
	Due        int64  // ms since the epoch
	FailedAt   int64  // time of the last failure, ms since the epoch
	Done       bool   // settled; kept so that reads skip it until the committed offset passes it
	Reason     string // of the last failure

	// A record can be given up early, which raises Deliveries to the group's limit. These fields then
	// describe it in its dead letter. They are not stored, so a later leader reports Deliveries.
	Attempts int
	Failure  *topology.Failure
}

// NextDelivery returns the delivery count to report. It is at least 2, even after a redeliver
// request reset the count, because clients recognize an out-of-order record by a count above 1.
func (r *Retry) NextDelivery() int { return max(2, r.Deliveries+1) }

// isRequested reports whether r is a redelivery on request that has not failed or been settled yet. Every
// other retry has a failed delivery or a reason.
func (r *Retry) isRequested() bool { return r.Deliveries == 0 && r.Reason == "" && !r.Done }

// retryFormat is the first byte of an encoded retry. It differs from entryFormat so that brokers
// without retry support log and skip the record.
const retryFormat = 2

// errRetry means that a retry is malformed or has an unknown format.
var errRetry = errors.New("corrupt retry")

// MaxDeliveries is the value at which delivery counts saturate.
const MaxDeliveries = 1 << 16

// appendRetry appends the encoding of r as a record value (docs/internals/formats.md):
//
//	format:1 = 2 | flags:1 | deliveries:uvarint | due:uvarint | since:uvarint | reason length:uvarint | reason
//
// Bit 0 of flags is Done; the others are 0. The record key is retryKey. A null value deletes the
// retry.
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

// decodeRetry is the strict inverse of appendRetry: any other input yields errRetry. It leaves
// Offset unset. The result does not alias b.
func decodeRetry(b []byte) (Retry, error) {
	if len(b) < 2 || b[0] != retryFormat || b[1] > 1 {
		return Retry{}, fmt.Errorf("%w: expected format %d and known flags", errRetry, retryFormat)
	}
	d := binread.Uvarints{Rest: b[2:]}
	r := Retry{
		Done:       b[1] == 1,
		Deliveries: int(d.Next(MaxDeliveries)),
		Due:        int64(d.Next(math.MaxInt64)),
		FailedAt:   int64(d.Next(math.MaxInt64)),
	}
	r.Reason = d.Text(core.MaxNackReason)
	if d.Failed || len(d.Rest) > 0 || !utf8.ValidString(r.Reason) {
		return Retry{}, fmt.Errorf("%w: invalid or truncated field", errRetry)
	}
	return r, nil
}

// Record keys in an offsets log. Group names contain no control characters.
//
//	group                      its committed offset
//	group | 0x00 | offset:8    a retry of the record at that offset
//	group | 0x01               the settings of a group; only in the metadata topic's offsets logs
//	group | 0x02               its hold
const (
	retrySeparator = "\x00"
	SettingsSuffix = "\x01"
)

func retryKey(group string, offset topology.Offset) string {
	return string(binary.BigEndian.AppendUint64([]byte(group+retrySeparator), uint64(offset)))
}

// parseRetryKey is the inverse of retryKey.
func parseRetryKey(key string) (group string, offset topology.Offset, ok bool) {
	group, rest, found := strings.Cut(key, retrySeparator)
	if !found || len(rest) != 8 || rest[0]&0x80 != 0 || group == "" {
		return "", 0, false
	}
	return group, topology.Offset(binary.BigEndian.Uint64([]byte(rest))), true
}

// isGroupKey reports whether key is that of a committed offset.
func isGroupKey(key string) bool {
	return !strings.ContainsAny(key, retrySeparator+SettingsSuffix+holdSuffix)
}

// retries indexes a group's retries on one partition, including unwritten ones. Log.mu guards it.
type retries struct {
	byOffset map[topology.Offset]*Retry      // values are immutable
	stuck    map[topology.Offset]stuckLetter // dead letters that could not be written; not stored
	done     int                             // entries with Done set
	next     int64                           // earliest unannounced due time, Unix ms, or noRetry
	offsets  []topology.Offset               // immutable sorted keys; nil when invalidated
}

// noRetry is later than any due time.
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

// sorted returns the offsets that normal reads skip, in ascending order.
func (rs *retries) sorted() []topology.Offset {
	if rs.offsets == nil && len(rs.byOffset) > 0 {
		rs.offsets = slices.AppendSeq(make([]topology.Offset, 0, len(rs.byOffset)), maps.Keys(rs.byOffset))
		slices.Sort(rs.offsets)
	}
	return rs.offsets
}

// markNotified records that all retries due by now have been announced.
func (rs *retries) markNotified(now int64) {
	rs.next = noRetry
	for _, r := range rs.byOffset {
		if !r.Done && r.Due > now {
			rs.next = min(rs.next, r.Due)
		}
	}
}

// noRetries stands for the retries of a group that has none. It is never modified.
var noRetries retries

// retriesOf returns the retries of group for reading. The caller holds mu.
func (l *Log) retriesOf(group string) *retries { return cmp.Or(l.retries[group], &noRetries) }

// Retry returns the retry of group at offset, or nil.
func (l *Log) Retry(group string, offset topology.Offset) *Retry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.retriesOf(group).byOffset[offset]
}

// PendingRetries counts the unsettled retries of group, including unwritten dead letters.
func (l *Log) PendingRetries(group string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.retriesOf(group).waiting()
}

// Due returns the due retries of group in offset order, and all offsets that normal reads skip.
func (l *Log) Due(group string, now int64) (due []*Retry, excluded []topology.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rs := l.retriesOf(group)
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

// setRetry replaces the retry at offset, or deletes it if r is nil. The caller holds mu.
func (l *Log) setRetry(group string, offset topology.Offset, r *Retry) {
	l.queue(retryKey(group, offset), Change{retry: r, Deleted: r == nil})
	l.seq++
	l.indexRetry(group, offset, r)
}

// indexRetry updates the index without queuing a write. The caller holds mu, or l is not yet
// shared.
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
	return len(l.retriesOf(group).byOffset)
}

// SetRetry replaces the retry of group at offset, or deletes it if r is nil. The change is visible
// at once and durable after the next flush.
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

// SettleRetry deletes r, or marks it done if the committed offset has not passed it yet.
func (s *Store) SettleRetry(l *Log, group string, r *Retry) {
	p, _ := l.Get(group)
	s.SetRetry(l, group, r.Offset, r.settled(p.Offset))
}

// settled returns what replaces r when it is settled: nil if the committed offset has passed it.
func (r *Retry) settled(committed topology.Offset) *Retry {
	if r.Offset < committed {
		return nil
	}
	done := *r
	done.Done, done.Reason, done.Failure = true, "", nil
	return &done
}

// suspectRange covers a partition's records from the committed offset up to end.
type suspectRange struct {
	end       topology.Offset
	probeSize int
}
