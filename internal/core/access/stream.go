package access

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type streams struct {
	g    *Guard
	next core.Streams
}

func (w streams) Stream(ctx context.Context, c core.Caller, r *core.StreamRequest, sink core.StreamSink) error {
	check := func() error {
		if r.Group == "" {
			return w.g.authorizeRead(c, r.Topic.Name)
		}
		return w.g.authorizeConsume(c, r.Group, r.Topic.Name)
	}
	return whilePermitted(ctx, check, func(ctx context.Context) error {
		return w.next.Stream(ctx, c, r, &pacedSink{sink, ctx, w.g, c})
	})
}

func (w streams) FetchEvents(ctx context.Context, c core.Caller, r core.EventsRequest, respond core.Responder[core.Payload]) error {
	check := func() error { return w.g.authorizeRead(c, r.Topic.Name) }
	return whilePermitted(ctx, check, func(ctx context.Context) error {
		respond, err := meterFetch(w.g, c, &r.FetchLimits, respond)
		if err != nil {
			return err
		}
		return w.next.FetchEvents(ctx, c, r, respond)
	})
}

// pacedSink slows a stream down to the caller's fetch quota.
type pacedSink struct {
	next   core.StreamSink
	ctx    context.Context
	g      *Guard
	caller core.Caller
}

// feedQuotaDivisor limits the streams of one key of feed tokens to a part of their principal's fetch
// quota. A visitor that keeps reading old records would otherwise leave none for the others.
const feedQuotaDivisor = 4

func (s *pacedSink) Record(data []byte) error {
	if s.caller.Feed != nil {
		if err := s.await(s.admitFeed, len(data)); err != nil {
			return err
		}
	}
	if err := s.await(s.admitPrincipal, len(data)); err != nil {
		return err
	}
	return s.next.Record(data)
}

func (s *pacedSink) admitPrincipal(perSecond int64, n int) time.Duration {
	return s.g.fetched.admit(s.caller, perSecond, n)
}

func (s *pacedSink) admitFeed(perSecond int64, n int) time.Duration {
	if perSecond <= 0 {
		return 0
	}
	feed := s.caller.Feed
	visitor := core.Caller{Principal: s.caller.Principal + "\x00" + feed.Topic + "\x00" + feed.Key}
	return s.g.feeds.admit(visitor, max(perSecond/feedQuotaDivisor, 1), n)
}

// await waits until admit has charged n bytes under the caller's current fetch quota.
func (s *pacedSink) await(admit func(perSecond int64, n int) time.Duration, n int) error {
	for {
		gr, err := s.g.grantsOf(s.caller)
		if err != nil {
			return err
		}
		delay := admit(gr.quota.FetchBytesPerSecond, n)
		if delay == 0 {
			return nil
		}
		if err := s.pause(delay); err != nil {
			return err
		}
	}
}

func (s *pacedSink) pause(delay time.Duration) error {
	err := s.next.Flush()
	if err == nil && delay == maxRetryAfter {
		err = s.next.Comment("throttled") // not a heartbeat, whose id would pass the record that is waiting
	}
	if err != nil {
		return err
	}
	select {
	case <-time.After(delay):
		return nil
	case <-s.caller.Draining:
		return topology.ErrShuttingDown
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

func (s *pacedSink) Open(appendID func([]byte) []byte, wrote func(int), resumed bool) error {
	return s.next.Open(appendID, wrote, resumed)
}

func (s *pacedSink) Skipped(r core.LostRange, reason string) error { return s.next.Skipped(r, reason) }
func (s *pacedSink) Flush() error                                  { return s.next.Flush() }
func (s *pacedSink) Comment(text string) error                     { return s.next.Comment(text) }
