package archive

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// ledLog is what a leader knows of one log's archive. It lasts for one generation, because another
// leader may have changed the archive in between.
type ledLog struct {
	id         topology.LogID
	generation topology.Version
	since      time.Time // when this broker began to lead it
	retainedAt time.Time // when moving the starts last did not fail; only the first loop uses it

	mu       sync.Mutex // guards the rest; never held during I/O
	settings Log
	busy     bool      // a transfer is running
	retryAt  time.Time // no transfer before, after a failure
	failures int       // consecutive
	outage   outage    // of those
	// deletions has its own outage, because the rare attempts have successful uploads between them.
	deletions outage
	// failedUploads counts the consecutive requests that have failed to store an object.
	failedUploads int

	listed   bool // listing is set
	stale    bool // the store may differ from listing
	diverged bool // A8
	listing  Listing
	partial  *partialListing // in progress, or nil
	cover    Listing         // the objects that reads use; First and Next ascend
	bytes    int64           // of the batches in cover
	base     topology.Offset
	end      topology.Offset // the archived end

	repairTo   topology.Offset     // the offsets below it were archived once (A20)
	compaction topology.Compaction // at the last step; zero unless the log is compacted and never evicted

	backlog backlog
	due     time.Time // since when an upload is due, or zero
	cleanAt time.Time // of the next search for deletable objects

	evictTo    topology.Offset // the local start that evictFor asks for
	evictFor   Limits
	confirmed  topology.Offset // the objects below it were listed when their eviction began
	horizon    topology.Offset // the tombstone horizon that compaction waits for
	buildsBase topology.Offset // the end of the base that is being uploaded, or 0

	indexes      map[Object][]block // of recently read objects
	unreadableAt time.Time          // when damage was last reported
}

// backlog estimates the unarchived part of a log without reading it at each step.
type backlog struct {
	from     topology.Offset // the archived end when it was measured
	bytes    int64
	since    time.Time // the append time of its first batch; zero if it is empty or unknown
	logBytes int64     // the size of the local copy at the last estimate
}

// partialListing is the objects up to a key. It outlasts a transfer, so that a long listing resumes.
type partialListing struct {
	objects Listing
	after   string
}

// needsBase reports whether uploading from the archived end would give a wrong archive, because
// compaction has since removed records that the objects around the hole rely on (A20).
func (l *ledLog) needsBase() bool {
	return l.end < max(l.compaction.Horizon, min(l.repairTo, l.compaction.Cleaned))
}

// hasOutgrown reports whether a compacted log's archive is so much larger than its local copy that a base
// should replace it (A10). Each object counts as a sixteenth of a full upload more than it holds. A slow log
// would otherwise add a small object every day for years, and keep the values that compaction has removed.
func (l *ledLog) hasOutgrown(localBytes, uploadBytes int64) bool {
	weight := l.bytes + int64(len(l.cover))*uploadBytes/16
	return l.settings.Compacted && weight > 2*(localBytes+uploadBytes)
}

// confirmTo returns the offset below which eviction waits for a listing. Under disk pressure that is
// everything, so that producers need not wait for another request.
func (l *ledLog) confirmTo() topology.Offset {
	if l.settings.Pressed {
		return l.end
	}
	return l.evictTo
}

// setListing replaces the listing. start is the logical start, and local the local one.
func (l *ledLog) setListing(listing Listing, start, local topology.Offset) {
	l.listed, l.listing, l.base = true, listing, 0
	for rest := listing[len(listing.of(0)):]; len(rest) > 0; {
		base := rest.of(rest[0].Base)
		if _, end := base.chain(start); end >= base[0].Base {
			l.base = base[0].Base
		}
		rest = rest[len(base):]
	}
	l.cover, l.bytes = nil, 0
	next := start
	for _, o := range slices.Concat(listing.of(cmp.Or(l.base, -1)), listing.of(0)) {
		if o.Next > next {
			l.cover, next = append(l.cover, o), o.Next
			l.bytes += l.cover.newBytes(len(l.cover) - 1)
		}
	}
	l.end = 0
	l.follow(local)
}

// follow updates the archived end for a local start. Retention may pass records that were never
// archived, and the chain of objects then begins anew.
func (l *ledLog) follow(local topology.Offset) {
	l.end = max(l.end, local)
	for i := l.search(l.end); i < len(l.cover) && l.cover[i].First <= l.end; i++ {
		l.end = l.cover[i].Next
	}
}

// search returns the index in l.cover of the first object that ends above an offset.
func (l *ledLog) search(at topology.Offset) int {
	i, _ := slices.BinarySearchFunc(l.cover, at+1, func(o Object, next topology.Offset) int { return cmp.Compare(o.Next, next) })
	return i
}

// expired returns the logical start after removing the objects that limits do not keep, or 0.
func (l *ledLog) expired(limits Limits, age func(time.Time) time.Duration) (start topology.Offset) {
	if l.diverged {
		return 0
	}
	rest := l.bytes
	if l.backlog.from == l.end {
		rest += l.backlog.bytes
	}
	for i, o := range l.cover {
		rest -= l.cover.newBytes(i)
		old := limits.Age > 0 && age(time.UnixMilli(o.MaxAppendTime)) > limits.Age
		if !old && (limits.Bytes <= 0 || rest < limits.Bytes) {
			break
		}
		start = o.Next
	}
	return start
}

// newBytes returns a lower bound of the size of the batches that object i of a cover adds to the one
// before it. Counting an overlap twice would make a size limit remove too much.
func (l Listing) newBytes(i int) int64 {
	n := l[i].Size - footerBytes - entryBytes*(l[i].Size/blockBytes+1)
	if i > 0 && l[i].First < l[i-1].Next {
		n -= l[i-1].Size
	}
	return max(n, 0)
}

// needs reports whether a log in this state, or a later one, can need an object (A7, A10).
func (s State) needs(o Object) bool {
	switch {
	case o.Next <= s.Start:
		return false
	case o.Base == 0:
		return o.Next > s.Base
	}
	return o.Base >= s.Base
}

// deletable returns the objects that are unnecessary for a log in the given state.
func (l Listing) deletable(s State) (garbage []Object) {
	for _, o := range l {
		if !s.needs(o) {
			garbage = append(garbage, o)
		}
	}
	return garbage
}

// exceededBy reports whether a local copy is clearly beyond the limits. The slack of an eighth keeps
// a start from moving at every step.
func (m Limits) exceededBy(info data.LogInfo, now time.Time) bool {
	return m.Bytes > 0 && info.Bytes-m.Bytes > m.Bytes/8 ||
		m.Age > 0 && !info.Oldest.IsZero() && now.Sub(info.Oldest)-m.Age > m.Age/8
}
