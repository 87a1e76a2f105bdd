package client

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"
)

// deposedCheck is how often a pending commit or nack checks whether its broker is still a leader.
const deposedCheck = 250 * time.Millisecond

// sendFor sends a commit or nack to the broker that delivered the records, directly if possible. It
// retries transient failures until the given time. A deposed broker may be dead or silent, so it
// gets a single attempt through a server.
func (k *Consumer) sendFor(ctx context.Context, g *giver, until time.Time, c *call) (*answer, error) {
	c.within = commitTime
	leading, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := time.AfterFunc(deposedCheck, func() {
		if k.awaitDeposed(leading, g.ordinal) {
			g.deposed.Store(true)
			cancel()
		}
	})
	defer watch.Stop()
	var b backoff
	for !g.deposed.Load() {
		to, _ := g.src.target(leading) // anySeed after an error
		a, err := k.c.send(leading, to, c)
		if !errors.Is(err, ErrUnavailable) || isStatus(err, http.StatusMisdirectedRequest) || time.Now().After(until) {
			return a, err
		}
		k.c.refresh()
		if _ = b.wait(leading, err); ctx.Err() != nil {
			return nil, err
		}
		if leading.Err() != nil {
			break
		}
	}
	return k.c.send(ctx, anySeed, c)
}

// awaitDeposed refreshes the metadata until it shows that other brokers lead all subscribed
// partitions. It returns false if ctx ends first.
func (k *Consumer) awaitDeposed(ctx context.Context, ordinal int32) bool {
	for ordinal >= 0 && ctx.Err() == nil {
		err := k.c.lookUp().wait(ctx)
		var leaders []int32
		for _, name := range k.cfg.Topics {
			if _, t := k.c.leader(name, 0); t != nil {
				leaders = append(leaders, t.leaders...)
			}
		}
		if err == nil && len(leaders) > 0 && !slices.Contains(leaders, ordinal) && !slices.Contains(leaders, -1) {
			return true
		}
		_ = pause(ctx, deposedCheck)
	}
	return false
}
