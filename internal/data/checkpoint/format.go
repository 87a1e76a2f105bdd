package checkpoint

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/topology"
)

// Keys of the KV. Source: docs/internals/formats.md, "Notes".
const (
	keyRun        = "n/run"    // runMark of this run, or of the last one
	keyLog        = "n/l"      // + log: note
	keyStart      = "n/s"      // + log: start offset, where it is higher than the note's
	keyReboot     = "n/reboot" // an unclean restart of the machine after which the disk has no new id yet
	keyDrop       = "n/d"      // + topic: dropped, its files may not all be gone
	keyCompaction = "n/c"      // + log: Compaction
	keySwap       = "n/w"      // + log: SwapIntent
)

func logKey(prefix string, id topology.LogID) []byte {
	k := append(append(make([]byte, 0, len(prefix)+20), prefix...), id.Topic[:]...)
	return binary.BigEndian.AppendUint32(k, uint32(id.Partition))
}

func parseLogKey(prefix string, k []byte) (topology.LogID, bool) {
	k = k[len(prefix):]
	if len(k) != 20 {
		return topology.LogID{}, false
	}
	return topology.LogID{Topic: uuid.UUID(k[:16]), Partition: topology.Partition(binary.BigEndian.Uint32(k[16:]))}, true
}

func dropKey(topic uuid.UUID) []byte { return append([]byte(keyDrop), topic[:]...) }

var errCorrupt = errors.New("checkpoint is corrupt or was written by a newer version")

const logVersion = 1

// Log is what is written down of a log: its state after journal record lsn, all of it durable in the segments.
type Log struct {
	LSN           uint64
	Start         topology.Offset
	End           topology.Offset
	HighWatermark topology.Offset
	Oldest        int64
	Newest        int64
	Bytes         int64
	Segments      int32
	Last          Tail
	Roll          bool
	Truncating    bool // files may still be longer than this note says: a Truncate was under way
	Gaps          span.Gaps
	Spans         span.Table
}

// encode is the value of a note: version 1, then varints.
func (n Log) encode() []byte {
	b := make([]byte, 0, 64+8*len(n.Spans.List))
	b = append(b, logVersion)
	b = binary.AppendUvarint(b, n.LSN)
	for _, v := range []int64{int64(n.Start), int64(n.End), int64(n.HighWatermark), n.Oldest, n.Newest, n.Bytes, int64(n.Segments)} {
		b = binary.AppendVarint(b, v)
	}
	var flags uint64
	timed, holed := n.Last.MaxTime != index.NoTime, len(n.Gaps.List) > 0
	for i, set := range []bool{n.Last.Exists, n.Roll, n.Truncating, timed, holed} {
		if set {
			flags |= 1 << i
		}
	}
	b = binary.AppendUvarint(b, flags)
	for _, v := range []int64{int64(n.Last.Base), n.Last.Size, n.Last.FirstTime} {
		b = binary.AppendVarint(b, v)
	}
	if timed {
		b = binary.AppendVarint(b, n.Last.MaxTime)
	}
	b = binary.AppendUvarint(b, uint64(len(n.Spans.List)))
	for _, st := range n.Spans.List {
		b = binary.AppendUvarint(b, uint64(st.Version))
		b = binary.AppendUvarint(b, uint64(st.First))
	}
	if holed {
		b = binary.AppendUvarint(b, uint64(len(n.Gaps.List)))
		for _, g := range n.Gaps.List {
			b = binary.AppendUvarint(b, uint64(g.From))
			b = binary.AppendUvarint(b, uint64(g.To))
		}
	}
	return b
}

// decodeLog reads the value of a note. errNote if it is none.
func decodeLog(b []byte) (Log, error) {
	if len(b) == 0 || b[0] != logVersion {
		return Log{}, errCorrupt
	}
	r := varints{b: b[1:]}
	n := Log{LSN: r.unsigned()}
	n.Start, n.End, n.HighWatermark = topology.Offset(r.signed()), topology.Offset(r.signed()), topology.Offset(r.signed())
	n.Oldest, n.Newest, n.Bytes, n.Segments = r.signed(), r.signed(), r.signed(), int32(r.signed())
	flags := r.unsigned()
	n.Last.Exists, n.Roll, n.Truncating = flags&1 != 0, flags&2 != 0, flags&4 != 0
	n.Last.Base, n.Last.Size, n.Last.FirstTime = topology.Offset(r.signed()), r.signed(), r.signed()
	n.Last.MaxTime = index.NoTime
	if flags&8 != 0 {
		n.Last.MaxTime = r.signed()
	}
	count := r.unsigned()
	if r.bad || count > uint64(len(r.b)) {
		return Log{}, errCorrupt
	}
	list := make([]span.Span, count)
	for i := range list {
		list[i] = span.Span{Version: topology.Version(r.unsigned()), First: topology.Offset(r.unsigned())}
	}
	n.Spans.List = list
	if flags&16 != 0 && !r.gaps(&n) {
		return Log{}, errCorrupt
	}
	if r.bad || len(r.b) > 0 || n.Start < 0 || n.End < n.Start || n.Last.Size < 0 {
		return Log{}, errCorrupt
	}
	return n, nil
}

// gaps reads the gaps of a note, which lie within it, ascending and apart. False if they do not.
func (r *varints) gaps(n *Log) bool {
	count := r.unsigned()
	if count == 0 || count > uint64(len(r.b)) {
		return false
	}
	at := n.Start - 1
	for range count {
		g := span.Range{From: topology.Offset(r.unsigned()), To: topology.Offset(r.unsigned())}
		if g.From <= at || g.To <= g.From || g.To > n.End {
			return false
		}
		n.Gaps.List = append(n.Gaps.List, g)
		at = g.To
	}
	return true
}

// varints reads numbers from b; bad says that it ended early.
type varints struct {
	b   []byte
	bad bool
}

func (r *varints) unsigned() uint64 {
	v, n := binary.Uvarint(r.b)
	return v * uint64(r.take(n))
}

func (r *varints) signed() int64 {
	v, n := binary.Varint(r.b)
	return v * int64(r.take(n))
}

// take consumes n bytes and answers 1, or 0 when there was no number.
func (r *varints) take(n int) int {
	if n <= 0 {
		r.bad, r.b = true, nil
		return 0
	}
	r.b = r.b[n:]
	return 1
}

// Run is written at the start of a run, at each checkpoint, and once more at a clean end.
type Run struct {
	LSN   uint64 // journal records up to here are in the notes
	Skip  uint64 // a record whose flush failed and whose round was cut off: not to be replayed; 0 none
	Flush byte   // the flush policy of the run
	Clean bool
	Boot  string
}

const (
	runVersion = 1
	runSize    = 19 // without the boot id
)

// encode is the value of a mark: version:1 | flush:1 | clean:1 | lsn:8 | skip:8 | boot id.
func (m Run) encode() []byte {
	b := []byte{runVersion, m.Flush, 0}
	if m.Clean {
		b[2] = 1
	}
	b = binary.BigEndian.AppendUint64(b, m.LSN)
	b = binary.BigEndian.AppendUint64(b, m.Skip)
	return append(b, m.Boot...)
}

func decodeRun(b []byte) (Run, error) {
	if len(b) < runSize || b[0] != runVersion {
		return Run{}, fmt.Errorf("previous run marker: %w", errCorrupt)
	}
	return Run{
		Flush: b[1], Clean: b[2] == 1, LSN: binary.BigEndian.Uint64(b[3:]), Skip: binary.BigEndian.Uint64(b[11:]), Boot: string(b[19:]),
	}, nil
}

// Tail is the last segment of a log as of its last committed chunk.
type Tail struct {
	Base      topology.Offset
	Size      int64
	FirstTime int64 // append time of its first chunk, ms
	MaxTime   int64 // no chunk of it was appended later, ms; noTime when not known
	Exists    bool  // false: the log has no segment
}

// Compaction is the durable compaction state of a log. Its fields are its stored layout.
type Compaction struct {
	topology.Compaction
	Aging      topology.Offset // Cleaned at AgingSince; the next candidate for Horizon
	AgingSince int64           // ms since the epoch
	Fills      int64           // counts fills, which invalidate a pass in progress
}

// SwapIntent says that a file of Size bytes replaces the segments in [Base, Until). Its fields are
// its stored layout.
type SwapIntent struct {
	Base, Until topology.Offset
	Size        int64
}
