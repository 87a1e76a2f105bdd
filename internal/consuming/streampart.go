package consuming

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// FetchEvents implements core.Streams.
func (s *Service) FetchEvents(ctx context.Context, c core.Caller, r core.EventsRequest, respond core.Responder[core.Payload]) error {
	ctx = core.WithCaller(ctx, c)
	r.Clamp(core.FetchLimits{Wait: streamWait, MaxBytes: streamBatch})
	t := &r.Topic
	wake, stop := s.reader.WatchTopic(t.ID)
	defer stop()
	over := time.NewTimer(r.Wait)
	defer over.Stop()
	for {
		b, err := s.readPart(ctx, t, r.Encoding, r.Partitions, r.MaxBytes, int(s.turns.Add(1)))
		if b != nil {
			defer b.Release()
			s.metrics.answered(respond(new(b.Payload())))
			return nil
		}
		if err != nil {
			return fmt.Errorf("stream of %s: %w", t.Name, err)
		}
		select {
		case <-wake:
			continue
		case <-over.C:
		case <-core.CallerFrom(ctx).Draining:
		case <-ctx.Done():
		}
		s.metrics.answered(respond(&core.Payload{}))
		return nil
	}
}

// readPart reads about maxBytes of items from places, starting with a different partition each turn.
// The buffer is nil if there are no items; otherwise the caller must release it, even after an error.
func (s *Service) readPart(ctx context.Context, t *topology.Topic, e core.Encoding, places []core.PartitionPosition, maxBytes, turn int) (b *fetch.Response, err error) {
	var ready []core.PartitionPosition
	for i := range places {
		p := places[(i+turn)%len(places)]
		info := s.cfg.Logs.Info(t.Log(p.Partition))
		if p.Next < info.HighWatermark || p.Next > info.End && s.leads(*t, p.Partition) && s.holdsLease(t, p.Partition) {
			ready = append(ready, p)
		}
	}
	if len(ready) == 0 {
		return nil, nil
	}
	return s.reader.ReadEvents(ctx, t, e, ready, maxBytes)
}

// holdsLease tells whether what this broker knows of p is all there is.
func (s *Service) holdsLease(t *topology.Topic, p topology.Partition) bool {
	_, err := s.serve(t.PartitionToken(p))
	return err == nil
}
