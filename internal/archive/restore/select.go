package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// wanted returns the requested topics of a cut.
func (r Request) wanted(c *cut.Cut) []manifest.Topic {
	return slices.DeleteFunc(slices.Clone(c.Document.Topics), func(t manifest.Topic) bool {
		return r.Topics != nil && !slices.Contains(r.Topics, t.Name)
	})
}

// interrupted returns the cut from which a requested topic is partly restored, or nil. The newest cut
// changes with every interval, and a repeated command must not mix two (A15).
func (r Request) interrupted(ctx context.Context, store objectstore.Store, cuts []cut.Info, existing map[string]topology.Topic) (cut.Info, *cut.Cut, error) {
	unfinished := map[string]bool{}
	for _, t := range existing {
		if t.Import.State == topology.ImportRestoring {
			unfinished[t.Import.Source] = true
		}
	}
	for _, info := range slices.Backward(cuts) {
		if !unfinished[info.Key] || r.Cluster != "" && r.Cluster != info.Cluster {
			continue
		}
		own, _ := cut.OfCluster(cuts, info.Cluster)
		if meant, _ := cut.Select(own, r.At); !r.At.IsZero() && meant != info {
			continue
		}
		c, err := cut.Load(ctx, store, info.Key)
		if err != nil {
			return info, nil, err
		}
		if wanted := r.wanted(c); len(wanted) >= len(r.Topics) && slices.ContainsFunc(wanted, func(t manifest.Topic) bool {
			have := existing[cmp.Or(r.As, t.Name)].Import
			return have.Closed() && have.Source == info.Key && have.SourceID == t.ID
		}) {
			return info, c, nil
		}
	}
	return cut.Info{}, nil, nil
}

// selectCut returns the cut that the request means, or an error that lists the choices (A15).
func (r Request) selectCut(ctx context.Context, store objectstore.Store, all []cut.Info, target Target) (cut.Info, *cut.Cut, error) {
	cuts, err := cut.OfCluster(all, r.Cluster)
	if err != nil && r.Cluster == "" {
		ambiguous := fmt.Errorf("%w\nThe cluster to restore into is %q", err, target.Cluster)
		if cuts, err = r.onlyCandidate(ctx, store, all, target); cuts == nil {
			err = cmp.Or(err, ambiguous)
		}
	}
	if err != nil {
		return cut.Info{}, nil, err
	}
	return r.newest(ctx, store, cuts)
}

// onlyCandidate returns the cuts of the one cluster of several that the request can mean, or nil. A
// replacement cluster often backs up to the URL of the lost one, and these cases need no --cluster:
//
//   - The target has never backed up a topic, and the store has one other cluster.
//   - Only the target has backed up a requested topic.
//   - Only the other cluster has, and the target has already restored topics from it.
func (r Request) onlyCandidate(ctx context.Context, store objectstore.Store, all []cut.Info, target Target) ([]cut.Info, error) {
	own := slices.DeleteFunc(slices.Clone(all), func(i cut.Info) bool { return i.Cluster != target.Cluster })
	others := slices.DeleteFunc(slices.Clone(all), func(i cut.Info) bool { return i.Cluster == target.Cluster })
	var ownAny, ownWanted, othersWanted bool
	err := scan(ctx, store, own, func(_ cut.Info, c *cut.Cut, err error) (bool, error) {
		ownWanted = err != nil || len(r.wanted(c)) > 0 // a damaged cut may have any topic
		ownAny = ownAny || ownWanted || len(c.Document.Topics) > 0
		return !ownWanted, nil
	})
	if err != nil || ownWanted && r.Topics == nil {
		return nil, err
	}
	if ownWanted {
		err := scan(ctx, store, others, func(_ cut.Info, c *cut.Cut, err error) (bool, error) {
			othersWanted = err != nil || len(r.wanted(c)) > 0
			return !othersWanted, nil
		})
		if err != nil || othersWanted {
			return nil, err
		}
		return own, nil
	}
	other, _ := cut.OfCluster(others, "") // nil for several
	if other != nil && ownAny && !slices.ContainsFunc(target.Topics, func(t topology.Topic) bool {
		return strings.HasPrefix(t.Import.Source, "cuts/"+other[0].Cluster+"/")
	}) {
		return nil, nil
	}
	return other, nil
}

// scan visits the cuts, newest first, until visit returns false or an error. It skips those that have
// expired since the listing. For a damaged cut, visit gets the error.
func scan(ctx context.Context, store objectstore.Store, cuts []cut.Info, visit func(cut.Info, *cut.Cut, error) (bool, error)) error {
	for n := 1; len(cuts) > 0; n = min(2*n, parallelism) { // most scans end at the first cut
		batch := cuts[max(0, len(cuts)-n):]
		cuts = cuts[:len(cuts)-len(batch)]
		loaded, errs := make([]*cut.Cut, len(batch)), make([]error, len(batch))
		var loads sync.WaitGroup
		for i, info := range batch {
			loads.Go(func() { loaded[i], errs[i] = cut.Load(ctx, store, info.Key) })
		}
		loads.Wait()
		for i, err := range slices.Backward(errs) {
			if err == nil || errors.Is(err, cut.ErrDamaged) {
				if more, err := visit(batch[i], loaded[i], err); !more || err != nil {
					return err
				}
			} else if !errors.Is(err, objectstore.ErrNotFound) {
				return err
			}
		}
	}
	return nil
}

// newest returns the newest consistent cut up to r.At that has all requested topics. For a deleted
// topic, that is the last one before the deletion.
//
// A producer often creates a deleted topic again. If the history has several topics of a requested
// name, only an r.At at which the topics existed chooses between them.
func (r Request) newest(ctx context.Context, store objectstore.Store, cuts []cut.Info) (info cut.Info, found *cut.Cut, _ error) {
	first, err := cut.Select(cuts, r.At)
	if err != nil {
		return first, nil, err
	}
	cuts = slices.DeleteFunc(slices.Clone(cuts), func(i cut.Info) bool { return !i.Consistent || i.Time.After(first.Time) })
	seen, choices := map[string]bool{}, map[string][]string{} // by id, and by name
	err = scan(ctx, store, cuts, func(i cut.Info, c *cut.Cut, err error) (bool, error) {
		if err != nil && found == nil {
			return false, fmt.Errorf("%w\nUse --at with a time before %s", err, cut.FormatTime(i.Time))
		} else if err != nil {
			return true, nil // it is no choice
		}
		wanted := r.wanted(c)
		for _, t := range wanted {
			if !seen[t.ID] && r.Topics != nil {
				seen[t.ID] = true
				choices[t.Name] = append(choices[t.Name], fmt.Sprintf("\n  --at %s for the one with %d offsets", cut.FormatTime(i.Time), offsetsOf(c, t)))
			}
		}
		if found != nil || len(wanted) < len(r.Topics) {
			return true, nil
		}
		info, found = i, c
		if r.Topics == nil || i == first && !r.At.IsZero() {
			return false, nil
		}
		// An id never returns, so topics that the oldest cut has too are the only ones in between.
		oldest, err := cut.Load(ctx, store, cuts[0].Key)
		return err != nil || !slices.EqualFunc(r.wanted(oldest), wanted, func(a, b manifest.Topic) bool { return a.ID == b.ID }), nil
	})
	if err != nil {
		return info, nil, err
	}
	for _, name := range r.Topics {
		if len(choices[name]) > 1 {
			return info, nil, fmt.Errorf("the backups have %d topics named %s, which was deleted and created again. Choose one; the newest is first:%s",
				len(choices[name]), name, strings.Join(choices[name], ""))
		}
	}
	if found == nil && r.Topics == nil {
		return info, nil, cut.ErrExpired
	} else if found == nil {
		return info, nil, fmt.Errorf("%w: no consistent cut up to %s has topic %s", topology.ErrNotFound, cut.FormatTime(first.Time), strings.Join(r.Topics, " and "))
	}
	return info, found, nil
}

// offsetsOf returns how many offsets of a topic a cut retains, without margins.
func offsetsOf(c *cut.Cut, t manifest.Topic) (n int64) {
	id, _ := uuid.Parse(t.ID) // the plan reports an invalid one
	source := topology.Topic{Margins: t.Margins}
	for p := range topology.Partition(t.Partitions) {
		l := c.Log(topology.LogID{Topic: id, Partition: p})
		n += source.MarginsOf(p).Count(l.Start, l.End)
	}
	return n
}
