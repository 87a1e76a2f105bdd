package consuming

import (
	"cmp"
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
)

// fetch runs a repeatable request for records at a peer, within the budget for proxied responses.
// request returns the size of its response. The caller must release the reservation.
//
// A long poll cannot hold memory while it waits, and an unread response would be buffered outside
// the budget. A response that does not fit is therefore discarded, and requested again once its
// size is reserved. limits is adjusted before each attempt.
func (s *Service) fetch(ctx context.Context, limits *core.FetchLimits, request func(ctx context.Context, reserve func(int) error) (int, error)) (held *fetch.Reservation, err error) {
	maxBytes := limits.MaxBytes
	queueErr := s.proxyMemory.Run(ctx, func(mem *fetch.Reservation) bool {
		if mem.Held() > 0 {
			limits.Wait = 0
		}
		limits.MaxBytes = s.proxyMemory.ResponseBytes(maxBytes)
		ctx, cancel := context.WithTimeout(ctx, limits.Wait+forwardGrace)
		defer cancel()
		var size int
		size, err = request(ctx, func(size int) error {
			if !mem.Grow(size, size > fetch.SmallResponse) {
				return fetch.ErrNoMemory
			}
			return nil
		})
		if err != nil {
			mem.Release()
			return !errors.Is(err, fetch.ErrNoMemory)
		}
		mem.Resize(size)
		held = mem
		return true
	})
	return held, cmp.Or(queueErr, err)
}

// release frees the memory reserved for a response of fetch.
func (a *relayed) release() { a.mem.Release() }
