package span

import (
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/topology"
)

// Span is the part of a log that was written at one version (docs/internals/design.md, section 1).
type Span struct {
	Version topology.Version
	First   topology.Offset
}

// Table is the table of versions by offset, ascending in both. It is a value: add makes a new one where it must, so a
// copy taken under log.mu stays valid.
type Table struct{ List []Span }

// Add notes that the log is at version v from offset from on.
func (s *Table) Add(v topology.Version, from topology.Offset) {
	if n := len(s.List); n > 0 && s.List[n-1].Version >= v {
		return
	}
	s.List = append(s.List[:len(s.List):len(s.List)], Span{v, from})
}

// At is the version of the record at offset.
func (s Table) At(offset topology.Offset) topology.Version {
	i := sort.Search(len(s.List), func(i int) bool { return s.List[i].First > offset })
	if i == 0 {
		return 0
	}
	return s.List[i-1].Version
}

// Last is the highest version.
func (s Table) Last() topology.Version {
	if len(s.List) == 0 {
		return 0
	}
	return s.List[len(s.List)-1].Version
}

// Truncate drops what begins at end or later; trim drops what ends at start or before.
func (s *Table) Truncate(end topology.Offset) {
	n := len(s.List)
	for n > 0 && s.List[n-1].First >= end {
		n--
	}
	s.List = s.List[:n:n]
}

func (s *Table) TrimBelow(start topology.Offset) {
	for len(s.List) > 1 && s.List[1].First <= start {
		s.List = s.List[1:]
	}
}

// Insert notes that the chunk [from, next) is of version v, where nothing was known of it; the log holds nothing from next up
// to held. False if that contradicts what is known.
func (s *Table) Insert(v topology.Version, from, next, held topology.Offset) bool {
	i, below := 0, topology.Version(0)
	for i < len(s.List) && s.List[i].First <= from {
		below = s.List[i].Version
		i++
	}
	rest := s.List[i:]
	switch {
	case v < below || len(rest) > 0 && (rest[0].First < next || rest[0].Version < v):
		return false
	case v == below:
		return true
	case len(rest) > 0 && held < rest[0].First, len(rest) == 0 && held < MaxOffset:
		return false // what the log holds there is of version below
	}
	if len(rest) > 0 && rest[0].Version == v {
		rest = rest[1:]
	}
	s.List = slices.Concat(s.List[:i], []Span{{v, from}}, rest)
	return true
}

// MaxOffset keeps offsets far from where they would wrap.
const MaxOffset = 1 << 62
