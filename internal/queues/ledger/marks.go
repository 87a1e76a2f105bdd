package ledger

import (
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/core/topology"
)

// markKind is what a mark says about its jobs. The numbers are stored.
type markKind uint8

const (
	unmarked markKind = iota
	markDead
	markCanceled
	markLost        // settled without an outcome
	markRescheduled // the job has no entry yet, and is due at mark.due whatever its headers say
	markDetached    // the job has left its lane; such marks form a set of their own (lanes.go)
	markAcked       // in a queue whose unmarked jobs were replaced (latest.go)

	acked = unmarked // the outcome that needs no mark in any other queue
)

// markBytes is the memory of a mark, with the spare capacity of its slice.
const markBytes = 40

// mark applies to the offsets [from, to).
type mark struct {
	from, to topology.Offset
	kind     markKind
	due      int64 // Unix ms, for markRescheduled; for markDead the second of the death, or 0
}

// storedMark is a mark as its first offset, the number of further offsets, its kind and its due time.
// Applying it overwrites the earlier marks of those offsets.
type storedMark [4]int64

func (m mark) stored() storedMark {
	return storedMark{int64(m.from), int64(m.to - m.from - 1), int64(m.kind), m.due}
}

func (s storedMark) mark() mark {
	from := topology.Offset(s[0])
	return mark{from: from, to: from + topology.Offset(s[1]) + 1, kind: markKind(s[2]), due: s[3]}
}

func (s storedMark) isValid() bool {
	const maxOffset = 1 << 61
	validOffsets := s[0] >= 0 && s[0] < maxOffset && s[1] >= 0 && s[1] < maxOffset
	return validOffsets && s[2] > int64(unmarked) && s[2] <= int64(markAcked)
}

// continues reports whether m and the mark before it can be one.
func (m mark) continues(previous mark) bool {
	return previous.to == m.from && previous.kind == m.kind && previous.due == m.due
}

// markSet is marks in ascending order. They are disjoint, and none is of the kind unmarked.
type markSet []mark

// search returns the index of the first mark that ends after offset.
func (s markSet) search(offset topology.Offset) int {
	return sort.Search(len(s), func(i int) bool { return s[i].to > offset })
}

// at returns the mark of an offset, or one of the kind unmarked.
func (s markSet) at(offset topology.Offset) mark {
	if i := s.search(offset); i < len(s) && s[i].from <= offset {
		return s[i]
	}
	return mark{}
}

// put overwrites the offsets of m.
func (s *markSet) put(m mark) {
	// The marks [first, end) overlap m or touch it.
	first := s.search(m.from - 1)
	end := first
	for end < len(*s) && (*s)[end].from <= m.to {
		end++
	}

	replacement := make([]mark, 0, 3)
	add := func(piece mark) {
		last := len(replacement) - 1
		switch {
		case piece.from >= piece.to || piece.kind == unmarked:
		case last >= 0 && piece.continues(replacement[last]):
			replacement[last].to = piece.to
		default:
			replacement = append(replacement, piece)
		}
	}
	if first < end {
		before := (*s)[first]
		before.to = min(before.to, m.from)
		add(before)
	}
	add(m)
	if first < end {
		after := (*s)[end-1]
		after.from = max(after.from, m.to)
		add(after)
	}
	*s = slices.Replace(*s, first, end, replacement...)
	if len(*s) < cap(*s)/4 {
		*s = slices.Clone(*s) // which frees the memory that is no longer charged
	}
}

func storeMarks(marks []mark) (list []storedMark) {
	for _, m := range marks {
		list = append(list, m.stored())
	}
	return list
}
