package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ErrMissing means that a successful listing has no object for an offset.
var ErrMissing = errors.New("no archived object holds the offset")

// A Listing is the objects of one log, ordered by Base and then by First. They may overlap, because
// a deposed leader can finish an upload and a response can be lost (A2). It is immutable.
type Listing []Object

// State is the extent of a log's archive.
type State struct {
	Start topology.Offset // the logical start (A3)
	End   topology.Offset // the archived end (A2), at least Start
	Base  topology.Offset // the end of the newest complete base (A10), or 0
}

// Cut is what the oldest retained backup needs of the archive (A7). Later ones need no lower offsets.
type Cut struct {
	Time time.Time
	Logs map[topology.LogID]State // End is that of the log
	// Last is nil unless this broker takes no cuts, which stops those of the cluster. It is then the
	// newest cut, or empty without one. No backup needs what was written after it.
	Last *Cut
}

// isAfterLast reports whether an object is too new for any backup.
func (c Cut) isAfterLast(log topology.LogID, o Object) bool {
	if c.Last == nil {
		return false
	}
	last := c.Last.Logs[log]
	return o.First >= last.End || o.Base > last.Base
}

// needsTopic reports whether a backup may have a topic that was deleted at the given time.
func (c Cut) needsTopic(topic uuid.UUID, deleted time.Time) bool {
	if c.Last != nil && deleted.After(c.Last.Time) {
		return c.Last.has(topic)
	}
	return !deleted.Before(c.Time) || c.has(topic)
}

func (c Cut) has(topic uuid.UUID) bool {
	for log := range c.Logs {
		if log.Topic == topic {
			return true
		}
	}
	return false
}

// List returns the objects of a log. It ignores keys that no broker wrote.
func List(ctx context.Context, store objectstore.Store, log topology.LogID) (Listing, error) {
	stored, err := store.List(ctx, LogPrefix(log))
	if err != nil {
		return nil, err
	}
	return ParseListing(log, stored), nil
}

// ParseListing returns the objects of a log among the keys under its LogPrefix.
func ParseListing(log topology.LogID, stored []objectstore.Object) Listing {
	l, prefix := make(Listing, 0, len(stored)), LogPrefix(log)
	for _, s := range stored {
		if o, ok := parseName(strings.TrimPrefix(s.Key, prefix)); ok {
			o.Size = s.Size
			l = append(l, o)
		}
	}
	slices.SortFunc(l, compareObjects)
	return l
}

func compareObjects(a, b Object) int {
	return cmp.Or(cmp.Compare(a.Base, b.Base), cmp.Compare(a.First, b.First), cmp.Compare(a.Next, b.Next))
}

// of returns the objects of a base, or the ordinary ones for 0.
func (l Listing) of(base topology.Offset) Listing {
	byBase := func(o Object, base topology.Offset) int { return cmp.Compare(o.Base, base) }
	from, _ := slices.BinarySearchFunc(l, base, byBase)
	to, _ := slices.BinarySearchFunc(l, base+1, byBase)
	return l[from:to]
}

// chain returns the fewest objects that cover the offsets from one on without a hole, and their end.
// The objects of l have the same Base.
func (l Listing) chain(from topology.Offset) (chain Listing, end topology.Offset) {
	end = from
	for i := 0; i < len(l) && l[i].First <= end; {
		best := l[i]
		for ; i < len(l) && l[i].First <= end; i++ {
			if l[i].Next > best.Next {
				best = l[i]
			}
		}
		if best.Next > end {
			chain, end = append(chain, best), best.Next
		}
	}
	return chain, end
}

// end returns the highest offset that the objects reach, with or without holes.
func (l Listing) end() (end topology.Offset) {
	for _, o := range l {
		end = max(end, o.Next)
	}
	return end
}

// End returns the archived end of a log with the given start: the first offset from there on that
// no ordinary object holds.
func (l Listing) End(start topology.Offset) topology.Offset {
	_, end := l.of(0).chain(start)
	return end
}

// Missing returns the first and the last of the offsets in [from, to) that no object holds. Below a
// base other than 0, only the objects of that base count.
func (l Listing) Missing(base, from, to topology.Offset) (first, last topology.Offset, found bool) {
	for _, part := range []struct{ base, to topology.Offset }{{base, min(base, to)}, {0, to}} {
		for objects := l.of(part.base); from < part.to; {
			o := Object{First: part.to}
			if len(objects) > 0 {
				o, objects = objects[0], objects[1:]
			}
			if o.First > from {
				if !found {
					first = from
				}
				last, found = min(o.First, part.to)-1, true
			}
			from = max(from, min(max(o.First, o.Next), part.to))
		}
	}
	return first, last, found
}
