package consuming

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/topology"
)

// retry is a record that a consumer refused (nack) or that was sent back: it is delivered to its group once more, by
// itself, when it is due. Meanwhile the group reads past it.
type retry struct {
	offset     topology.Offset
	deliveries int    // that ended with a refusal
	due        int64  // ms since the epoch
	since      int64  // when it was refused last, ms since the epoch
	done       bool   // dealt with, and kept so that the group reads past it until its position has passed it
	reason     string // of the last refusal
}

// number is which delivery of the record the next one is. One that was sent back counts from the beginning, but its first one is
// not told as such: more than one says that an item is a record by itself, apart from where the group reads on.
func (r *retry) number() int { return max(2, r.deliveries+1) }

// retryFormat is the version of the encoding of a retry, its first byte. It differs from positionFormat, so that brokers of
// versions that know no retries say that they cannot read it, and pass over it.
const retryFormat = 2

// errRetry means bytes that are no retry of a version known here.
var errRetry = errors.New("corrupt retry")

// Bounds of what a consumer may say.
const (
	maxReason     = 1024    // bytes
	maxDeliveries = 1 << 16 // that are counted
)

// appendRetry appends the stored form of r, the value of a record in a positions log (docs/formats.md, "Retries"):
//
//	format:1 = 2 | flags:1 | deliveries:uvarint | due:uvarint | since:uvarint | reason length:uvarint | reason
//
// Bit 0 of flags says that it is done; the others are 0. The key of the record is that of retryKey; a null value means that
// nothing waits there any more.
func appendRetry(b []byte, r *retry) []byte {
	flags := byte(0)
	if r.done {
		flags = 1
	}
	b = append(b, retryFormat, flags)
	b = binary.AppendUvarint(b, uint64(r.deliveries))
	b = binary.AppendUvarint(b, uint64(r.due))
	b = binary.AppendUvarint(b, uint64(r.since))
	b = binary.AppendUvarint(b, uint64(len(r.reason)))
	return append(b, r.reason...)
}

// decodeRetry is the inverse of appendRetry, but for the offset. It takes exactly what appendRetry makes and returns
// errRetry for anything else. The result does not alias b.
func decodeRetry(b []byte) (retry, error) {
	if len(b) < 2 || b[0] != retryFormat || b[1] > 1 {
		return retry{}, fmt.Errorf("%w: expected format %d and known flags", errRetry, retryFormat)
	}
	d := varints{b: b[2:]}
	r := retry{
		done:       b[1] == 1,
		deliveries: int(d.next(maxDeliveries)),
		due:        int64(d.next(math.MaxInt64)),
		since:      int64(d.next(math.MaxInt64)),
	}
	n := d.next(maxReason)
	if d.bad || n != uint64(len(d.b)) || !utf8.Valid(d.b) {
		return retry{}, fmt.Errorf("%w: invalid or truncated field", errRetry)
	}
	r.reason = string(d.b)
	return r, nil
}

// What the keys of records in a positions log are. Names of groups have no control characters.
//
//	group                      its position
//	group | 0x00 | offset:8    a retry of the record at that offset
//	group | 0x01               the settings of a group; only in the positions logs of the topic of topics
const (
	retryMark    = "\x00"
	settingsMark = "\x01"
)

func retryKey(group string, offset topology.Offset) string {
	return string(binary.BigEndian.AppendUint64([]byte(group+retryMark), uint64(offset)))
}

// parseRetryKey is the inverse of retryKey. It tells whether key is one.
func parseRetryKey(key string) (group string, offset topology.Offset, ok bool) {
	group, rest, found := strings.Cut(key, retryMark)
	if !found || len(rest) != 8 || rest[0]&0x80 != 0 || group == "" {
		return "", 0, false
	}
	return group, topology.Offset(binary.BigEndian.Uint64([]byte(rest))), true
}

// isGroupKey tells the key of a position from the others.
func isGroupKey(key string) bool { return !strings.ContainsAny(key, retryMark+settingsMark) }

// retries are those of one group on one partition, by what was written or is about to be. Under positionLog.mu.
type retries struct {
	byOffset map[topology.Offset]*retry      // which do not change: another one takes their place
	stuck    map[topology.Offset]stuckLetter // dead letters that could not be written; not stored
	done     int                             // that only stay to be read past
	next     int64                           // ms since the epoch: nobody has been told yet of those due from then on; noRetry when there are none
	offsets  []topology.Offset               // all of them, ascending, and never changed; nil when it is to be made anew
}

// noRetry is later than all retries are due.
const noRetry = math.MaxInt64

func (rs *retries) set(r *retry) {
	rs.remove(r.offset)
	rs.byOffset[r.offset] = r
	rs.offsets = nil
	if r.done {
		rs.done++
		return
	}
	rs.next = min(rs.next, r.due)
}

func (rs *retries) remove(offset topology.Offset) {
	old := rs.byOffset[offset]
	if old == nil {
		return
	}
	delete(rs.byOffset, offset)
	delete(rs.stuck, offset)
	rs.offsets = nil
	if old.done {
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

// told notes that those who deliver know of all that is due now.
func (rs *retries) told(now int64) {
	rs.next = noRetry
	for _, r := range rs.byOffset {
		if !r.done && r.due > now {
			rs.next = min(rs.next, r.due)
		}
	}
}

// within is the part of ascending offsets that lies in [from, to).
func within(offsets []topology.Offset, from, to topology.Offset) []topology.Offset {
	i, _ := slices.BinarySearch(offsets, from)
	j, _ := slices.BinarySearch(offsets, to)
	return offsets[i:max(i, j)]
}

func contains(offsets []topology.Offset, at topology.Offset) bool {
	_, ok := slices.BinarySearch(offsets, at)
	return ok
}

// retry is what waits of group at offset; nil when nothing does.
func (l *positionLog) retry(group string, offset topology.Offset) *retry {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rs := l.retries[group]; rs != nil {
		return rs.byOffset[offset]
	}
	return nil
}

// waiting counts the records of group that wait to be delivered again, dead letters on their way included.
func (l *positionLog) waiting(group string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rs := l.retries[group]; rs != nil {
		return rs.waiting()
	}
	return 0
}

// due lists the retries of group that are due, in the order of their offsets, and all offsets that normal reading leaves out.
func (l *positionLog) due(group string, now int64) (due []*retry, excluded []topology.Offset) {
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
		if r := rs.byOffset[o]; !r.done && r.due <= now {
			due = append(due, r)
		}
	}
	return due, excluded
}

// setRetry puts r, or nothing, in the place of what waits at its offset. The caller holds mu.
func (l *positionLog) setRetry(group string, offset topology.Offset, r *retry) {
	if l.pending == nil {
		l.pending = map[string]change{}
	}
	l.pending[retryKey(group, offset)] = change{retry: r, gone: r == nil}
	l.seq++
	l.takeRetry(group, offset, r)
}

// takeRetry is setRetry for what is in the log already. The caller holds mu, or is the only one to know l.
func (l *positionLog) takeRetry(group string, offset topology.Offset, r *retry) {
	rs := l.retries[group]
	switch {
	case r != nil && rs == nil:
		if l.retries == nil {
			l.retries = map[string]*retries{}
		}
		rs = &retries{byOffset: map[topology.Offset]*retry{}, stuck: map[topology.Offset]stuckLetter{}, next: noRetry}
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

// passed drops the settled retries and the suspects that a new committed offset has passed. A seek
// or the group's deletion drops all of them. The caller holds mu.
func (l *positionLog) passed(group string, c *change) {
	rs := l.retries[group]
	all := c.gone || c.reason == bySeek
	if all || c.offset >= l.suspects[group].end {
		delete(l.suspects, group)
	}
	if rs == nil || !all && rs.done == 0 {
		return
	}
	for _, o := range rs.sorted() {
		if all || rs.byOffset[o].done && o < c.offset {
			l.setRetry(group, o, nil)
		}
	}
}
