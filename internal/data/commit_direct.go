package data

import "golang.org/x/sync/errgroup"

// The journal turns one fsync per log into one per commit, at the price of writing every byte
// twice. A direct commit instead syncs its segments, and journals only the locations. That is
// required if it does not fit into the journal, and cheaper if it is large for each log.

// defaultDirectBytes is the size from which a commit is direct, if its logs average a quarter of it.
const defaultDirectBytes = 512 << 10

// preferDirect reports whether the gathered commit is cheaper without the journal.
func (s *Store) preferDirect() bool {
	var total int64
	for i := range s.parts {
		total += s.parts[i].size
	}
	return total >= s.cfg.directBytes/4*int64(max(4, len(s.parts)))
}

// syncParts makes the written batches durable in their segments. After a failure they count as not
// written, since no journal record names them, and the log is repaired.
func (s *Store) syncParts() {
	errs := make([]error, len(s.parts))
	var workers errgroup.Group
	workers.SetLimit(s.cfg.workers)
	for i := range s.parts {
		if p := &s.parts[i]; p.err == nil {
			workers.Go(func() error {
				if errs[i] = p.handle.Sync(); errs[i] == nil && p.seg.fresh {
					errs[i] = s.syncDirs(p.l)
				}
				p.flushed = errs[i] == nil
				return nil
			})
		}
	}
	_ = workers.Wait()
	for i, err := range errs {
		if p := &s.parts[i]; err != nil {
			s.metrics.failures.Inc()
			s.fail(p.l, err)
			p.err = notWritten(p.l, err)
		}
	}
}
