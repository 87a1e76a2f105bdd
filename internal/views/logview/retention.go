package logview

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	expiryTimeout      = 2 * time.Second // for one peer; the next pass asks again
	concurrentExpiries = 16              // logs
)

// RetentionConfig holds what Retention needs beyond the Sources.
type RetentionConfig struct {
	Calls *call.Set
	// Incomplete lists the logs that this broker leads without having all of their records.
	Incomplete func() []topology.LogID
	Policy     func(topic uuid.UUID) (data.Policy, bool)
	Logger     zerolog.Logger
}

// Retention applies age and size limits to the logs whose leader lacks records (P21). The store
// applies them to every local copy, but cannot judge a gap. This loop is separate from the store's, so
// that a slow peer delays no other log.
type Retention struct {
	src    *Sources
	cfg    RetentionConfig
	expiry call.Call[data.ExpiryQuery, data.Expiry]
}

// NewRetention returns the value for src.Retention, and adds its call to cfg.Calls.
func NewRetention(src *Sources, cfg RetentionConfig) *Retention {
	serve := func(_ context.Context, q data.ExpiryQuery) (data.Expiry, error) { return src.Store.Expiry(q) }
	expiry := call.New(cfg.Calls, "logs/expiry", serve).WithTimeout(expiryTimeout)
	return &Retention{src: src, cfg: cfg, expiry: expiry}
}

// Run applies the limits until ctx ends.
func (r *Retention) Run(ctx context.Context) error {
	for wait.Sleep(ctx, data.RetainInterval) {
		var logs errgroup.Group
		logs.SetLimit(concurrentExpiries)
		for _, log := range r.cfg.Incomplete() {
			logs.Go(func() error { return r.retain(ctx, log) })
		}
		err := logs.Wait()
		if err != nil && ctx.Err() == nil {
			r.cfg.Logger.Warn().Err(err).Msg("retention failed to inspect a log that is being copied")
		}
	}
	return nil
}

func (r *Retention) retain(ctx context.Context, log topology.LogID) error {
	p, _ := r.cfg.Policy(log.Topic)
	if p.RetentionAge <= 0 && p.RetentionBytes <= 0 {
		return nil
	}
	expired, _, err := r.src.Led().Expired(ctx, log, p)
	if err != nil {
		return fmt.Errorf("%s: %w", log, err)
	}
	latest, _ := r.cfg.Policy(log.Topic) // a limit may have been raised while peers were asked
	if expired.To > expired.From && latest == p {
		r.src.Store.RetainFrom(log, expired.To)
	}
	return nil
}

// Expired returns the offsets from the log's local start that are outside the limits of p, including
// those that this broker lacks. Unless exact is set, more may have expired.
func (l Led) Expired(ctx context.Context, log topology.LogID, p data.Policy) (_ data.OffsetRange, exact bool, _ error) {
	info := l.src.Consumed().Info(log)
	committed := data.OffsetRange{From: info.Start, To: info.HighWatermark}
	start, exact, err := anycopy.Expiry(ctx, skipsDamage{l}, log, committed, p)
	return data.OffsetRange{From: info.Start, To: start}, exact, err
}

// RemoteExpiries implements anycopy.ExpiringCopies.
func (l Led) RemoteExpiries(ctx context.Context, q data.ExpiryQuery) iter.Seq[data.Expiry] {
	return func(yield func(data.Expiry) bool) {
		layout := l.src.Topics.Layout(q.Log.Topic)
		if layout == 0 {
			return
		}
		for _, peer := range l.src.Remote().liveHolders(layout.Token(q.Log.Partition)) {
			result, err := l.src.Retention.expiry.At(ctx, peer, q)
			if errors.Is(err, context.DeadlineExceeded) {
				l.src.slowPeer.Store(&peer)
			}
			if err == nil && !yield(result) {
				return
			}
		}
	}
}
