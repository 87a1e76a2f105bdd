package ledger

import (
	"bytes"
	"encoding/json"
	"hash/maphash"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A standby gets and stores what has changed in a queue, instead of its whole state (M13):
//
//  1. The source keeps the Snapshot that it sent last. That shares the parked blocks with the queue.
//  2. Since compares it with the current one, entry by entry. It decodes only the blocks that differ, and
//     ignores whether an entry is parked, because each cluster decides that for itself.
//  3. Advance applies the Change as a replay would, and stores it as an ordinary record.
//
// Collecting the changes as they happen would cost every job some time, and memory for each standby.

// Estimated sizes in a Snapshot, and in its encoding.
const (
	runBytes          = 160
	encodedRunBytes   = 80
	encodedMarkBytes  = 20
	encodedStateBytes = 1024 // up to which a change is always preferred
)

// Snapshot is a result of Export, from which a later Change can start. It is immutable.
type Snapshot struct {
	State
	summary summary
}

// summary reveals whether a queue has examined, gained or finished a job.
type summary struct {
	Next    topology.Offset `json:"next"`
	Entries int             `json:"entries"`
	totals
}

func (t *jobTable) summary() summary {
	return summary{t.next, len(t.entries.active) + t.entries.parked.count(), t.outcomes.totals}
}

// Snapshot returns the state for a standby.
func (t *jobTable) Snapshot() *Snapshot {
	state, _ := t.Export()
	return &Snapshot{state, t.summary()}
}

// Bytes estimates the memory that s keeps in use once the queue has changed entirely.
func (s *Snapshot) Bytes() int64 {
	size := int64(markBytes*len(s.Marks)) + s.parkedBytes()
	for i := range s.Runs {
		size += int64(runBytes + len(s.Runs[i].Reason) + s.Runs[i].Failure.Bytes())
	}
	return size
}

func (s *State) parkedBytes() (size int64) {
	for _, block := range s.Parked {
		size += int64(len(block))
	}
	return size
}

// Change turns one Snapshot of a queue into a later one. Its runs and marks overwrite those of their offsets.
type Change struct {
	Base summary `json:"base"`
	State
}

// IsEmpty reports whether c changes nothing.
func (c *Change) IsEmpty() bool {
	hasSameCounts := c.Next == c.Base.Next && c.totals == c.Base.totals
	return hasSameCounts && c.OutcomesFrom == nil && len(c.Runs)+len(c.Marks) == 0
}

// Since returns the change from base to s. It returns nil if the whole state is shorter, or if the queue has
// gone back, which no record can express.
func (s *Snapshot) Since(base *Snapshot) *Change {
	if s.Next < base.Next || s.outcomesFrom() < base.outcomesFrom() {
		return nil
	}
	c := &Change{Base: base.summary, State: State{Next: s.Next, totals: s.totals}}
	if s.outcomesFrom() > base.outcomesFrom() {
		c.OutcomesFrom = s.OutcomesFrom
	}

	outcomes, detached := splitMarks(s.Marks)
	baseOutcomes, baseDetached := splitMarks(base.Marks)
	if len(missingMarks(baseDetached, detached)) > 0 {
		return nil
	}
	c.Marks = slices.Concat(
		erasures(baseOutcomes, missingMarks(baseOutcomes, outcomes)),
		missingMarks(outcomes, baseOutcomes),
		missingMarks(detached, baseDetached),
	)

	wholeBytes := encodedStateBytes + int(s.parkedBytes()) + encodedRunBytes*len(s.Runs) + encodedMarkBytes*len(s.Marks)
	maxRuns := (wholeBytes - encodedMarkBytes*len(c.Marks)) / encodedRunBytes
	before := entryCursor{runs: base.Runs, blocks: missingBlocks(base.Parked, s.Parked)}
	after := entryCursor{runs: s.Runs, blocks: missingBlocks(s.Parked, base.Parked)}
	for changed := 0; len(c.Runs) <= maxRuns && changed <= topology.MaxQueueEntries; {
		offset := min(before.next(), after.next())
		if offset == math.MaxInt64 {
			return c
		}
		f := after.take(offset)
		if f == before.take(offset) {
			continue
		}
		c.addEntry(offset, f)
		if f.State != settled {
			changed++
		}
	}
	return nil
}

// outcomesFrom returns -1 if the queue does not record outcomes.
func (s *State) outcomesFrom() topology.Offset {
	if s.OutcomesFrom == nil {
		return -1
	}
	return *s.OutcomesFrom
}

// splitMarks divides the marks of a whole state into its two ascending sets.
func splitMarks(marks []storedMark) (outcomes, detached []storedMark) {
	first := slices.IndexFunc(marks, func(m storedMark) bool { return m.mark().kind == markDetached })
	if first < 0 {
		return marks, nil
	}
	return marks[:first], marks[first:]
}

// missingMarks returns those of some marks that others does not have. Both ascend.
func missingMarks(marks, others []storedMark) (missing []storedMark) {
	for _, m := range marks {
		for len(others) > 0 && others[0].mark().from < m.mark().from {
			others = others[1:]
		}
		if len(others) == 0 || others[0] != m {
			missing = append(missing, m)
		}
	}
	return missing
}

// erasures returns the marks that remove some of all. One suffices for each series of neighbors.
func erasures(all, removed []storedMark) []storedMark {
	var list []mark
	removedPrevious := false
	for _, stored := range all {
		removes := len(removed) > 0 && removed[0] == stored
		if removes {
			removed = removed[1:]
			if !removedPrevious {
				list = append(list, mark{from: stored.mark().from})
			}
			list[len(list)-1].to = stored.mark().to
		}
		removedPrevious = removes
	}
	return storeMarks(list)
}

// missingBlocks returns those of some blocks that others does not have.
func missingBlocks(blocks, others [][]byte) (missing [][]byte) {
	seed := maphash.MakeSeed()
	byHash := make(map[uint64][][]byte, len(others))
	for _, block := range others {
		hash := maphash.Bytes(seed, block)
		byHash[hash] = append(byHash[hash], block)
	}
	for _, block := range blocks {
		isSame := func(other []byte) bool { return bytes.Equal(block, other) }
		if !slices.ContainsFunc(byHash[maphash.Bytes(seed, block)], isSame) {
			missing = append(missing, block)
		}
	}
	return missing
}

// entryCursor reads the entries of some runs and parked blocks in the order of their offsets.
type entryCursor struct {
	runs   []run
	taken  topology.Offset // of runs[0]
	blocks [][]byte
	items  []item // the rest of the last decoded block
}

// next returns the offset of the next entry, or math.MaxInt64.
func (c *entryCursor) next() topology.Offset {
	if len(c.items) == 0 && len(c.blocks) > 0 {
		c.items = (&block{encoded: c.blocks[0]}).items()
		c.blocks = c.blocks[1:]
	}
	next := topology.Offset(math.MaxInt64)
	if len(c.items) > 0 {
		next = c.items[0].offset
	}
	if len(c.runs) > 0 {
		next = min(next, c.runs[0].Offset+c.taken)
	}
	return next
}

// take returns the entry at an offset that is not above next, or a settled one.
func (c *entryCursor) take(offset topology.Offset) (f fields) {
	switch {
	case len(c.items) > 0 && c.items[0].offset == offset:
		f = c.items[0].fields
		f.endDelivery()
		c.items = c.items[1:]
	case len(c.runs) > 0 && c.runs[0].Offset+c.taken == offset:
		f = c.runs[0].fields
		c.taken++
		if c.taken > c.runs[0].More {
			c.runs = c.runs[1:]
			c.taken = 0
		}
	}
	return f
}

// ParseChange decodes a result of Since that another cluster has sent.
func ParseChange(encoded []byte) (*Change, error) {
	c := new(Change)
	err := json.Unmarshal(encoded, c)
	if err != nil || c.Base.Next < 0 || c.Next < c.Base.Next || len(c.Parked) > 0 {
		return nil, errState
	}
	// These keep a few long runs from filling the memory.
	removable := topology.Offset(c.Base.Entries)
	changeable := topology.Offset(topology.MaxQueueEntries)
	keys := map[uint64]bool{}
	var end topology.Offset
	for _, r := range c.Runs {
		left := &changeable
		if r.fields == (fields{}) {
			left = &removable
			r.State = ready // for the check of its offsets
		}
		if r.Offset < end || !c.mayHave(r, keys) || r.More >= *left {
			return nil, errState
		}
		*left -= r.More + 1
		end = r.Offset + r.More + 1
	}
	for _, stored := range c.Marks {
		if stored[2] == int64(unmarked) {
			stored[2] = int64(markDead) // likewise
		}
		if !stored.isValid() {
			return nil, errState
		}
	}
	return c, nil
}

// Advance applies a result of ParseChange to old, which is invalid afterwards. It does nothing and returns
// false if old has moved away from the base of c.
func (m *Machine) Advance(old *Queue, c *Change) (applied bool) {
	if old.summary() != c.Base {
		return false
	}
	old.flush()
	unparked := old.state(old.entries.sorted())
	old.outcomes.addAll(&unparked)
	old.close()

	q := m.install(old.Definition, &unparked, old.entries.parked)
	q.replay.load(&c.State)
	// Any change may hide the end of a chain, so a replay must notice if it is lost.
	q.departures = old.departures
	q.departures.After++
	q.write(record{From: c.Base.Next, State: c.State})
	q.index()
	q.woken = true
	q.commit()
	return true
}
