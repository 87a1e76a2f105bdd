package topics

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Retirement is the only change of a topic's name (M14, T10):
//
//  1. The new name belongs to the same partition of the log as the old one. One record thus frees the
//     old name and takes the new one, and all records of an ID stay in one order.
//  2. A topic is renamed once. Of two entries with one ID and two names, the retired one is newer.
//  3. A view can learn of the name's next topic before it learns of the retirement. It therefore never
//     infers the deletion of a mirror, and a snapshot repeats the retired topics before the others.
//
// Copying the records to a new topic would need none of this, but would hold up the name's next topic
// for as long as the copy takes, and need the disk space twice.

// Retire renames t, which must be in the state topology.ImportRetiring, and returns the result. It
// fails like MoveImport, and can be repeated.
func (c *Catalogue) Retire(ctx context.Context, t *topology.Topic) (topology.Topic, error) {
	res, err := c.router.do(ctx, request{Op: opRetire, Name: t.Name, ID: t.ID, Import: t.Import})
	return res.Topic, err
}

// IsRetired reports whether an ID is that of a retired topic.
func (c *Catalogue) IsRetired(id uuid.UUID) bool {
	e := c.index.liveByID(id)
	return e != nil && e.Import.IsRetired()
}

func (w *writer) retire(ctx context.Context, r request) (result, error) {
	written := false
	_, err := w.change(ctx, r.Name, func(live *topology.Topic) (*topology.Topic, error) {
		isExpected := live != nil && live.ID == r.ID && live.Import.State == topology.ImportRetiring
		if !isExpected {
			return nil, nil
		}
		written = true
		return new(live.Retired(w.freeRetiredName(live), w.cfg.now())), nil
	})
	if err != nil {
		return result{}, err
	}
	retired := w.index.liveByID(r.ID)
	if retired == nil || !retired.Import.IsRetired() {
		return result{}, fmt.Errorf("%w: topic %q is not retiring", topology.ErrConflict, r.Name)
	}
	if written {
		w.changes.WithLabelValues("update").Inc()
		w.cfg.Logger.Info().Str("topic", r.Name).Str("name", retired.Name).Stringer("id", r.ID).Msg("topic retired")
	}
	return result{entry: *retired, IsNew: written}, nil
}

// freeRetiredName returns an unused name in the partition of t's name. About one in twelve qualifies.
func (w *writer) freeRetiredName(t *topology.Topic) string {
	for suffix := binary.BigEndian.Uint32(t.ID[:]); ; suffix++ {
		name := topology.RetiredName(t.Name, suffix)
		if partitionID(name) == partitionID(t.Name) && w.index.live(name) == nil {
			return name
		}
	}
}

// renamingDelta returns the change that e makes if the view has its ID under another name, and reports
// whether that is so.
func (x *index) renamingDelta(e *entry) (delta, bool) {
	known := x.liveByID(e.ID)
	switch {
	case known == nil || known.ID != e.ID || known.Name == e.Name:
		return delta{}, false
	case e.State == topology.TopicDeleted:
		return delta{removed: known, tombstone: e}, true
	case e.Import.IsRetired() && x.live(e.Name) == nil:
		return delta{live: e, renamed: known}, true
	}
	return delta{}, true
}

// mayBeRetired reports whether a topic that has lost its name may still exist under another one.
func mayBeRetired(e *entry) bool {
	return e.Import.Closed() && e.Import.State != topology.ImportRestoring
}
