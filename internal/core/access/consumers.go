package access

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// Subscriptions looks up registered consumers.
type Subscriptions interface {
	// Subscription returns the group and topics of a consumer without keeping it alive. It returns
	// core.ErrNotRegistered unless the caller's principal registered the consumer.
	Subscription(ctx context.Context, c core.Caller, consumer core.Consumer) (group string, topics []string, err error)
}

// consumers wraps core.Groups and core.Offsets. A consumer may register again between a check and
// its operation. That is safe: Join was checked too, and the service verifies the owner again.
type consumers struct {
	g       *Guard
	groups  core.Groups
	offsets core.Offsets
	subs    Subscriptions
}

// subscription rejects a caller without any ACL on groups first, because looking up an unknown
// consumer queries all peers.
func (w consumers) subscription(ctx context.Context, c core.Caller, consumer core.Consumer) (string, []string, error) {
	gr, err := w.g.grantsOf(c)
	if err != nil {
		return "", nil, err
	}
	if !gr.superuser && !gr.covers(core.ResourceGroup) {
		return "", nil, w.g.deny(c, core.OpRead, "the group of consumer", consumer.ID)
	}
	return w.subs.Subscription(ctx, c, consumer)
}

func (w consumers) authorize(ctx context.Context, c core.Caller, consumer core.Consumer) error {
	group, topics, err := w.subscription(ctx, c, consumer)
	if err != nil {
		return err
	}
	return w.g.authorizeConsume(c, group, topics...)
}

func (w consumers) Join(ctx context.Context, c core.Caller, r core.JoinRequest) (bool, error) {
	if err := w.g.authorizeConsume(c, cmp.Or(r.Group, core.DefaultGroup), r.Topics...); err != nil {
		return false, err
	}
	return w.groups.Join(ctx, c, r)
}

func (w consumers) Poll(ctx context.Context, c core.Caller, r core.PollRequest, respond core.Responder[core.PollResult]) error {
	group, topics, err := w.subscription(ctx, c, r.Consumer)
	if err != nil {
		return err
	}
	check := func() error { return w.g.authorizeConsume(c, group, topics...) }
	return whilePermitted(ctx, check, func(ctx context.Context) error {
		respond, err := meterFetch(w.g, c, &r.FetchLimits, respond)
		if err != nil {
			_, gone := w.groups.Heartbeat(ctx, c, r.Consumer) // throttling must not cause a rebalance
			return cmp.Or(gone, err)
		}
		return w.groups.Poll(ctx, c, r, respond)
	})
}

func (w consumers) Heartbeat(ctx context.Context, c core.Caller, consumer core.Consumer) (uint64, error) {
	if err := w.authorize(ctx, c, consumer); err != nil {
		return 0, err
	}
	return w.groups.Heartbeat(ctx, c, consumer)
}

// Touch looks the consumer up first, so that a plain health check is not audited as a denial. A
// lookup by connection queries no peers.
func (w consumers) Touch(ctx context.Context, c core.Caller) {
	group, topics, err := w.subs.Subscription(ctx, c, core.Consumer{})
	if err == nil && w.g.authorizeConsume(c, group, topics...) == nil {
		w.groups.Touch(ctx, c)
	}
}

func (w consumers) Leave(ctx context.Context, c core.Caller, consumer core.Consumer, commit bool, last core.Ack) (core.AckResult, error) {
	if err := w.authorize(ctx, c, consumer); err != nil {
		return "", err
	}
	return w.groups.Leave(ctx, c, consumer, commit, last)
}

func (w consumers) Commit(ctx context.Context, c core.Caller, r core.CommitRequest) ([]string, error) {
	if err := w.authorize(ctx, c, r.Consumer); err != nil {
		return nil, err
	}
	return w.offsets.Commit(ctx, c, r)
}

func (w consumers) Nack(ctx context.Context, c core.Caller, consumer core.Consumer, r core.NackRequest) error {
	if err := w.authorize(ctx, c, consumer); err != nil {
		return err
	}
	return w.offsets.Nack(ctx, c, consumer, r)
}
