package offsets

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Export yields each group's offset and retries on the partitions that this broker leads. It fails if
// any of them cannot be loaded.
func (s *Store) Export(ctx context.Context, yield func(group string, log topology.LogID, e Entry, retries []*Retry)) error {
	for _, t := range s.topicsInUse() {
		tp := s.Topic(t)
		for p := range topology.Partition(t.Partitions) {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if !s.leads(t.Layout(), p) {
				continue
			}
			if _, err := s.Load(tp, p); err != nil {
				return err
			}
			if l := tp.Lookup(p); l != nil {
				// An offset passes a nacked record only after its retry exists, so offsets are read first.
				for group, e := range l.Entries("") {
					yield(group, l.Source, e, l.AllRetries(group))
				}
			}
		}
	}
	return nil
}

// AllRetries returns the retries of group by offset, including the settled ones.
func (l *Log) AllRetries(group string) (list []*Retry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rs := l.retriesOf(group)
	for _, offset := range rs.sorted() {
		list = append(list, rs.byOffset[offset])
	}
	return list
}
