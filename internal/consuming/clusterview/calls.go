package clusterview

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Peers sends calls to other brokers. Call preserves the errors of package topology for errors.Is.
// After any other error the outcome is unknown.
type Peers interface {
	Live() []topology.Ordinal // peers believed to be up
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Handler serves a call from a peer.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Decoded adapts a handler that takes a Decoded JSON request.
func Decoded[T any](fn func(context.Context, topology.Ordinal, T) ([]byte, error)) Handler {
	return func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
		var request T
		if err := json.Unmarshal(body, &request); err != nil {
			return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
		}
		return fn(ctx, from, request)
	}
}

// Sender sends one kind of message to a peer.
type Sender func(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)

// Sender returns the sender of a named call.
func (v *View) Sender(name string) Sender {
	return func(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
		return v.Peers.Call(ctx, to, name, body)
	}
}

// Broadcast calls all live peers concurrently and passes their responses to take, one at a time.
func (v *View) Broadcast(ctx context.Context, send Sender, request any, take func(peer topology.Ordinal, reply []byte, err error)) {
	Multicast(ctx, v.Peers.Live(), send, request, take)
}

// Multicast is like Broadcast, but calls only the given peers.
func Multicast(ctx context.Context, peers []topology.Ordinal, send Sender, request any, take func(peer topology.Ordinal, reply []byte, err error)) {
	body, err := json.Marshal(request)
	if err != nil {
		panic(fmt.Sprintf("clusterview: %T is not JSON: %v", request, err)) // plain structs
	}
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	for _, peer := range peers {
		wg.Go(func() {
			reply, err := send(ctx, peer, body)
			mu.Lock()
			defer mu.Unlock()
			take(peer, reply, err)
		})
	}
	wg.Wait()
}

// NotifyAll broadcasts request and waits briefly for the responses, even if ctx is canceled. Periodic
// gossip makes up for lost messages.
func (v *View) NotifyAll(ctx context.Context, send Sender, request any, onResponse func([]byte)) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.PeerTimeout)
	defer cancel()
	v.Broadcast(ctx, send, request, func(peer topology.Ordinal, response []byte, err error) {
		if err != nil {
			v.Logger.Debug().Err(err).Int("peer", int(peer)).Type("call", request).Msg("failed to notify peer")
		} else if onResponse != nil {
			onResponse(response)
		}
	})
}

// retryDelay is the pause between the attempts of Retry.
const retryDelay = 50 * time.Millisecond

// Retry calls fn until it succeeds or fails for good, for up to RetryTimeout. Once an attempt has
// an unknown outcome, so does every failure.
func (v *View) Retry(ctx context.Context, fn func() error) error {
	for until, inDoubt := time.Now().Add(v.RetryTimeout), false; ; {
		err := fn()
		if err == nil || !IsRetryable(err) || !time.Now().Before(until) || !wait.Sleep(ctx, retryDelay) {
			if inDoubt && err != nil && !call.Unknown(err) {
				err = fmt.Errorf("%w: an attempt was not confirmed, and the last one failed: %v", topology.ErrOutcomeUnknown, err)
			}
			return err
		}
		inDoubt = inDoubt || call.Unknown(err)
	}
}

// IsRetryable reports whether an idempotent operation should be retried after err. That includes
// unknown outcomes.
func IsRetryable(err error) bool {
	for _, final := range []error{topology.ErrInvalid, topology.ErrConflict, topology.ErrUnknownTopic, topology.ErrUnknownGroup} {
		if errors.Is(err, final) {
			return false
		}
	}
	return true
}
