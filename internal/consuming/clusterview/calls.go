package clusterview

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Peers reaches the other brokers.
type Peers interface {
	call.Transport
	Live() []topology.Ordinal // peers believed to be up
}

// Broadcast makes one attempt at every live peer, and waits up to PeerTimeout for the responses.
func Broadcast[Req, Resp any](ctx context.Context, v *View, c call.Call[Req, Resp], req Req) []call.Result[Resp] {
	return c.WithTimeout(v.PeerTimeout).AtEach(ctx, v.Peers.Live(), req)
}

// Notify is a Broadcast that continues if ctx is canceled, and only logs failures. Its receivers have
// another way to catch up, such as periodic gossip.
func Notify[Req, Resp any](ctx context.Context, v *View, c call.Call[Req, Resp], req Req) (responses []Resp) {
	for _, r := range Broadcast(context.WithoutCancel(ctx), v, c, req) {
		if r.Err != nil {
			v.Logger.Debug().Err(r.Err).Int("peer", int(r.Broker)).Type("call", req).Msg("failed to notify peer")
		} else {
			responses = append(responses, r.Value)
		}
	}
	return responses
}

// Outcome returns the error of a write that ran at several brokers, or nil if all succeeded. One
// unknown outcome makes the whole unknown. Otherwise a rejection takes precedence over a transient
// failure, which is unknown too if another broker succeeded.
func Outcome[T any](results []call.Result[T]) (err error) {
	succeeded := false
	for _, r := range results {
		switch {
		case r.Err == nil:
			succeeded = true
		case errors.Is(r.Err, topology.ErrOutcomeUnknown):
			return r.Err
		case err == nil || call.Retryable(err):
			err = r.Err
		}
	}
	if succeeded {
		return PartlyDone(err)
	}
	return err
}

// PartlyDone converts the transient failure of a write that has had an effect elsewhere. As it is,
// the error would say that nothing was written, and a repeated relative seek would move twice.
func PartlyDone(err error) error {
	transient := call.Retryable(err) || errors.Is(err, topology.ErrBusy) || errors.Is(err, topology.ErrDiskFull)
	if !transient || errors.Is(err, topology.ErrOutcomeUnknown) {
		return err
	}
	return fmt.Errorf("%w: %v", topology.ErrOutcomeUnknown, err)
}
