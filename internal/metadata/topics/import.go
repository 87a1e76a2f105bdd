package topics

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// CreateImport creates a topic that is closed to clients (M3). If the name is taken, it returns that
// topic unchanged, and the caller must compare its Import.
func (c *Catalogue) CreateImport(ctx context.Context, name string, partitions int, cfg topology.TopicConfig, state topology.TopicImport) (topology.Topic, error) {
	if err := c.cfg.checkNew(name, partitions, cfg); err != nil {
		return topology.Topic{}, err
	}
	res, err := c.router.do(ctx, request{Op: opCreate, Name: name, Partitions: partitions, Config: cfg, Import: state})
	return res.Topic, err
}

// UpdateImport is Update for the importer of t, which may add partitions. It fails with
// topology.ErrConflict if the state of the import has changed since t was read.
func (c *Catalogue) UpdateImport(ctx context.Context, t *topology.Topic, patch topology.TopicPatch) (topology.Topic, error) {
	res, err := c.router.do(ctx, request{Op: opUpdate, Name: t.Name, Partitions: patch.Partitions, Patch: patch, Boundaries: patch.Boundaries, ID: t.ID, Import: t.Import})
	return res.Topic, err
}

// MoveImport changes the state of the import of t. It fails with topology.ErrConflict if another
// change came first, and can be repeated. If state is that of t, it writes nothing, and its success
// proves that the state was current during the call.
func (c *Catalogue) MoveImport(ctx context.Context, t *topology.Topic, state topology.ImportState) (topology.Topic, error) {
	res, err := c.router.do(ctx, request{Op: opImport, Name: t.Name, ID: t.ID, Import: t.Import, State: state})
	return res.Topic, err
}

// FinishImport is MoveImport to topology.ImportDone, and records the margins of each partition.
func (c *Catalogue) FinishImport(ctx context.Context, t *topology.Topic, margins []topology.Margins) (topology.Topic, error) {
	return c.FinishMirror(ctx, t, margins, nil)
}

// FinishMirror is FinishImport for a link, and also records the end of each mirror partition.
func (c *Catalogue) FinishMirror(ctx context.Context, t *topology.Topic, margins []topology.Margins, ends []topology.Offset) (topology.Topic, error) {
	res, err := c.router.do(ctx, request{Op: opImport, Name: t.Name, ID: t.ID, Import: t.Import, State: topology.ImportDone, Margins: margins, Ends: ends})
	return res.Topic, err
}

// AmendImport sets the SourceID, SourceCluster, ProducerScopes and Jobs of the import of t. It fails
// like MoveImport.
func (c *Catalogue) AmendImport(ctx context.Context, t *topology.Topic, amended topology.TopicImport) (topology.Topic, error) {
	res, err := c.router.do(ctx, request{Op: opImport, Name: t.Name, ID: t.ID, Import: t.Import, State: t.Import.State, Amended: &amended})
	return res.Topic, err
}

// checkWriter rejects a client that adds partitions to a closed topic, and an outdated importer.
func (r request) checkWriter(live *topology.Topic) error {
	switch {
	case r.Import.State == "" && r.Partitions > live.Partitions:
		return live.CheckOpen()
	case r.Partitions > live.Partitions && r.Import.State != topology.ImportFollowing && r.Import.State != topology.ImportRestoring:
		return live.CheckOpen() // a promotion would miss the new partitions
	case r.Import.State != "" && (r.ID != live.ID || r.Import != live.Import || !live.Import.Closed()):
		return fmt.Errorf("%w: the import of topic %q is no longer %s", topology.ErrConflict, r.Name, r.Import.State)
	}
	return nil
}

func (w *writer) moveImport(ctx context.Context, r request) (result, error) {
	next, written := r.Import, false
	if r.State != next.State {
		next.State, next.Epoch = r.State, next.Epoch+1
	}
	if r.Amended != nil {
		next.SourceID, next.ProducerScopes = r.Amended.SourceID, r.Amended.ProducerScopes
		next.Jobs = next.Jobs || r.Amended.Jobs
		next.SourceCluster = r.Amended.SourceCluster
	}
	live, err := w.change(ctx, r.Name, func(live *topology.Topic) (*topology.Topic, error) {
		switch {
		case live == nil:
			return nil, errUnknownTopic(r.Name)
		case live.ID == r.ID && live.Import == next:
			return nil, nil
		case !r.Import.Closed():
			return nil, fmt.Errorf("%w: topic %q is not importing", topology.ErrConflict, r.Name)
		}
		if err := r.checkWriter(live); err != nil {
			return nil, err
		}
		t := *live
		t.Import, t.Updated, written = next, w.cfg.now(), true
		t.AddMargins(r.Margins)
		if r.Ends != nil {
			t.ImportEnds = &r.Ends
		}
		return &t, nil
	})
	if err != nil {
		return result{}, err
	}
	if live == nil || live.ID != r.ID || live.Import != next {
		return result{}, fmt.Errorf("%w: topic %q was changed concurrently", topology.ErrConflict, r.Name)
	}
	if written {
		w.changes.WithLabelValues("update").Inc()
		w.cfg.Logger.Info().Str("topic", r.Name).Str("source", next.Source).Str("state", string(next.State)).Msg("import changed state")
	}
	return result{entry: *live, IsNew: written}, nil
}
